import { resourceOfArgument, wasStarted } from '../actions/context.js';
import { noRunDirError } from '../actions/orphans.js';
import { limits } from '../common/limits.js';
import { pathsOf, type Environment, type ResourcePaths } from '../common/paths.js';
import { writeAll } from '../common/write-all.js';
import { requireRoot } from '../disks/configured-vm.js';
import { askSupervisor } from '../supervisor/client/client.js';
import { forceBootCommand } from './force-boot.js';

export interface DisarmOptions {
  readonly resource: string;
  readonly force: boolean;
  readonly cold_boot: boolean;
}

/** `kemari disarm` */
export async function disarm(given: DisarmOptions, env: Environment): Promise<number> {
  requireRoot('disarm');
  const paths = pathsOf(resourceOfArgument(given.resource, env), env);
  const { resource } = paths;
  if (!wasStarted(paths)) throw await noRunDirError(paths);
  if (given.cold_boot)
    return await forceBootCommand(
      { resource, dry_run: false, json: false, discardReplica: () => discardReplica(paths) },
      env,
    );
  const answer = await askSupervisor(
    paths.supervisor_socket,
    { command: 'disarm', force: given.force },
    limits.monitor_ms,
  );
  const text = answer['was_bound']
    ? `${resource} no longer needs the witness on this node. It continues once the other node is fenced.`
    : `${resource} does not need a witness on this node. Nothing was changed.`;
  writeAll(1, `${text}\n`);
  return 0;
}

async function discardReplica({ supervisor_socket }: ResourcePaths): Promise<void> {
  await askSupervisor(supervisor_socket, { command: 'discard-replica' }, limits.action_ms);
}
