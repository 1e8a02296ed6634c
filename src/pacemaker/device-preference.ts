// Makes the quorum device prefer this node when it must choose between two halves of the cluster. The device prefers the
// half with more passing heuristics, and corosync-qdevice reads those from the local node's runtime configuration.
// All VMs of a node share one heuristic. A file in its run directory marks each VM that needs it.
import { existsSync } from 'node:fs';
import { readdir, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { limits } from '../common/limits.js';
import { NODE_ATTRIBUTES } from '../common/node-attributes.js';
import { parseCmap } from './corosync-links.js';
import { sharedQuery } from './shared-query.js';
import { corosyncMap, queryAttributes, tool } from './tools.js';

export const HEURISTICS = 'quorum.device.heuristics.';
export const PREFERENCE_KEY = `${HEURISTICS}exec_kemari`;
const MODE_KEY = `${HEURISTICS}mode`;

/** The private node attribute that tells the other nodes of the heuristic. */
const ATTRIBUTE = NODE_ATTRIBUTES.tie_break.name;

const markerIn = (run_dir: string): string => join(run_dir, 'prefers-node');

const cmapctl = (...args: string[]): Promise<string> =>
  tool('corosync-cmapctl', args, limits.record_bytes, limits.cluster_tool_max_ms);

/** Pacemaker may be stopped, and the heuristic matters more than the attribute. */
const publish = (...change: string[]): Promise<unknown> =>
  tool('attrd_updater', ['-p', '-n', ATTRIBUTE, ...change]).catch(() => undefined);

/**
 * In the mode `sync`, corosync-qdevice runs the heuristic at each membership change and when it connects. All VMs write
 * the same values, so any write that begins after this call serves it.
 */
async function setHeuristic(): Promise<void> {
  const run = async (): Promise<string> => {
    await Promise.all([
      publish('-U', 'true'),
      cmapctl('-s', PREFERENCE_KEY, 'str', '/bin/true'),
      cmapctl('-s', MODE_KEY, 'str', 'sync'),
    ]);
    return '';
  };
  await sharedQuery({
    command: ['corosync-cmapctl', PREFERENCE_KEY],
    timeout_ms: limits.cluster_tool_max_ms,
    run,
  });
}

async function hasHeuristic(): Promise<boolean> {
  return parseCmap(await corosyncMap()).has(PREFERENCE_KEY);
}

/** The nodes that have the heuristic. A lost node stays listed until Corosync has detected the loss. */
export async function preferredNodes(): Promise<string[]> {
  return [...(await queryAttributes(ATTRIBUTE)).keys()];
}

/** Whether this VM has asked for the preference. */
export function wantsPreference(run_dir: string): boolean {
  return existsSync(markerIn(run_dir));
}

/**
 * A reload of corosync.conf removes the heuristic, and a restart of Pacemaker removes the attribute.
 * @throws AgentError if Corosync does not answer
 */
export async function hasPreference(run_dir: string, node: string): Promise<boolean> {
  return wantsPreference(run_dir) && (await hasHeuristic()) && (await preferredNodes()).includes(node);
}

/** @throws AgentError if Corosync does not answer */
export async function preferNode(run_dir: string): Promise<void> {
  await writeFile(markerIn(run_dir), '');
  await setHeuristic();
}

/** Removes the heuristic, unless another VM needs it. @throws AgentError if Corosync does not answer */
export async function withdrawPreference(run_dir: string): Promise<void> {
  const root = dirname(run_dir);
  const isNeeded = async () => (await readdir(root)).some((name) => wantsPreference(join(root, name)));
  await rm(markerIn(run_dir), { force: true });
  if (await isNeeded()) return;
  await publish('-D');
  if (await hasHeuristic()) await cmapctl('-d', PREFERENCE_KEY, MODE_KEY);
  // Another VM may have set the heuristic between the check and the deletion.
  if (await isNeeded()) await setHeuristic();
}
