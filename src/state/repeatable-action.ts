// Tells the supervisor that its demote request comes from an action that Pacemaker can repeat. The CIB cannot tell that: if a
// new DC repeats a running demote, the result of the first action overwrites the record of the second.
//
// The record names the action's process, so it ends with the action.
import { readFile, writeFile } from 'node:fs/promises';
import * as v from 'valibot';
import type { ResourcePaths } from '../common/paths.js';
import { identify, isAlive } from '../common/process-identity.js';

const actionRecord = v.object({
  action: v.picklist(['demote', 'stop']),
  pid: v.number(),
  start_time: v.number(),
});

export type RepeatableAction = v.InferOutput<typeof actionRecord>['action'];

const fileOf = ({ run_dir }: ResourcePaths): string => `${run_dir}/action.json`;

export async function recordRepeatableAction(paths: ResourcePaths, action: RepeatableAction): Promise<void> {
  await writeFile(fileOf(paths), JSON.stringify({ action, ...identify(process.pid) }), { mode: 0o600 });
}

/** Returns undefined if no such action is running. */
export async function readRepeatableAction(paths: ResourcePaths): Promise<RepeatableAction | undefined> {
  try {
    const record = v.parse(actionRecord, JSON.parse(await readFile(fileOf(paths), 'utf8')));
    return isAlive(record) ? record.action : undefined;
  } catch {
    return undefined;
  }
}
