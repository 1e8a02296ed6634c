// Enables the failover journal, and reads what a node's disk holds of it. Reading also works while the node is off.
import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import type { Lab } from '../lab.js';
import { startPcsd } from '../pcsd.js';
import { loadThresholdApplied } from '../throttle.js';
import { setUpWitnesses } from './witness.js';

export async function tuneWithJournal({ lab }: { readonly lab: Lab }): Promise<void> {
  await setUpWitnesses(lab);
  await startPcsd(lab);
  await lab.node('n1').run(['kemari', 'tune', '--apply', '--failover-journal']);
  await loadThresholdApplied(lab);
}

export const journalPath = (resource: string) => `/var/lib/kemari/${resource}/failover.journal`;

export const hasJournal = (lab: Lab, node: string, resource: string): boolean =>
  existsSync(lab.onDisk(node, journalPath(resource)));

/** Whether the node's state.json says that it has a journal. */
export async function recordsJournal(lab: Lab, node: string, resource: string): Promise<boolean> {
  const state = await readFile(lab.onDisk(node, `/var/lib/kemari/${resource}/state.json`), 'utf8');
  return 'journal' in (JSON.parse(state) as object);
}
