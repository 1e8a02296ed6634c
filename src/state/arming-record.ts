// witness.json in the run directory: this instance's ticket. It binds a copy in memory, so it need not survive a reboot.
import { rename, rm, writeFile } from 'node:fs/promises';
import * as v from 'valibot';
import { armingState } from './witness-attribute.js';
import { readRecord } from './read-record.js';

const arming = v.object({
  ...armingState.entries,
  side: v.picklist(['primary', 'secondary']),
  /** The engine's connection count when this node took the ticket. */
  connections: v.number(),
  /** The witness's address and key. They stay in use after a change of the configuration, until the release. */
  endpoint: v.object({ address: v.string(), port: v.number() }),
  secret: v.string(),
  /** The witness's clock in an earlier reply, and the local monotonic time after that reply had arrived. */
  contact: v.object({ clock_ms: v.number(), at: v.number() }),
});
export type Arming = v.InferOutput<typeof arming>;

const pathIn = (run_dir: string): string => `${run_dir}/witness.json`;

export async function readArming(run_dir: string): Promise<Arming | undefined> {
  return await readRecord(pathIn(run_dir), arming);
}

/** @param record undefined deletes the file */
export async function writeArming(run_dir: string, record: Arming | undefined): Promise<void> {
  const path = pathIn(run_dir);
  if (record) await writeFile(`${path}.new`, `${JSON.stringify(record)}\n`, { mode: 0o600 });
  await (record ? rename(`${path}.new`, path) : rm(path, { force: true }));
}
