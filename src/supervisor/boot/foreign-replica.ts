import { disksOfMachine, keyDisks } from '../../ownership/disk-keys.js';
import { findConflict } from '../../ownership/find-owner.js';
import { readSpec } from '../../state/launch.js';
import type { SupervisorParts } from '../cluster/parts.js';

/**
 * Whether a resync would overwrite a disk of another VM. The engine needs no permit for a blank disk or a device store.
 * @throws AgentError if the cluster does not answer
 */
export async function hasForeignReplica({ launch, paths }: SupervisorParts): Promise<boolean> {
  const { machine } = await readSpec(paths);
  const disks = machine.disks.filter(({ marks }) => marks !== null);
  if (disks.length === 0) return false;
  const keyed = await keyDisks(disksOfMachine({ ...machine, disks }), launch.node);
  return (await findConflict({ ...launch, env: process.env }, keyed)) !== undefined;
}
