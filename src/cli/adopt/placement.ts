// Asks Pacemaker's scheduler whether it would run the new resource. Only a copy of the CIB changes.
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { limits } from '../../common/limits.js';
import { localAction } from '../../fencing/scheduled-steps.js';
import { simulate } from '../../pacemaker/simulate.js';
import { tool } from '../../pacemaker/tools.js';
import { commandLine } from './step.js';

export interface NewResource {
  readonly resource: string;
  /** The arguments of the pcs command that creates it. */
  readonly creation: readonly string[];
  readonly replaces_virtual_domain: boolean;
  /** The node that must boot the guest. */
  readonly node: string;
  readonly peers: readonly string[];
}

/** Any positive score makes a node the scheduler's choice, because no other node has one. */
const PROMOTION_SCORE = '1000';

/** @returns the obstacle with its remedy, or nothing. @throws AgentError if pcs would refuse the resource */
export async function whyNotPlaced(wanted: NewResource): Promise<string[]> {
  const { resource, creation, node, peers } = wanted;
  const folder = await mkdtemp(join(tmpdir(), 'kemari-adopt-'));
  const file = join(folder, 'cib.xml');
  const run = (name: string, ...args: readonly string[]) =>
    tool(name, args, limits.cib_bytes, limits.tune_step_ms);
  try {
    await writeFile(file, await run('cibadmin', '--query'));
    if (wanted.replaces_virtual_domain) await run('pcs', '-f', file, 'resource', 'delete', resource);
    await run('pcs', '-f', file, ...creation);
    const edit = (...words: readonly string[]) => run('env', `CIB_file=${file}`, ...words);
    // Pacemaker will have forgotten the former resource, and the agent will have set its score.
    await edit('cibadmin', '--delete-all', '--force', '--xpath', `//lrm_resource[@id='${resource}']`);
    await edit(
      'crm_attribute',
      `--node=${node}`,
      '--lifetime=reboot',
      `--name=master-${resource}`,
      `--update=${PROMOTION_SCORE}`,
    );
    const simulation = await simulate(limits.whole_cib_ms, undefined, file);
    const boots = localAction(simulation, { resource, node }, 'promote');
    if (boots && peers.some((peer) => localAction(simulation, { resource, node: peer }, 'start'))) return [];
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
  const pattern = `regexp%^${resource.replaceAll('.', '[.]')}-clone$`;
  const allow = commandLine(
    'pcs',
    'constraint',
    'location',
    pattern,
    'prefers',
    ...[node, ...peers].map((one) => `${one}=0`),
  );
  return [
    `Pacemaker would not run the guest on ${node} and its replica on another node: check pcs property, pcs resource defaults and the constraints that have a resource pattern. With symmetric-cluster=false, first run: ${allow}`,
  ];
}
