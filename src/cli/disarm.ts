import { resourceOfArgument, wasStarted } from '../actions/context.js';
import { noRunDirError } from '../actions/orphans.js';
import { limits } from '../common/limits.js';
import { pathsOf, type Environment } from '../common/paths.js';
import { writeAll } from '../common/write-all.js';
import { requireRoot } from '../disks/configured-vm.js';
import { askSupervisor } from '../supervisor/client/client.js';

/** `kemari disarm` */
export async function disarm(resource: string, force: boolean, env: Environment): Promise<number> {
  requireRoot('disarm');
  const paths = pathsOf(resourceOfArgument(resource, env), env);
  if (!wasStarted(paths)) throw await noRunDirError(paths);
  const answer = await askSupervisor(
    paths.supervisor_socket,
    { command: 'disarm', force },
    limits.monitor_ms,
  );
  const text = answer['was_bound']
    ? `${paths.resource} no longer needs the witness on this node. It continues once the other node is fenced.`
    : `${paths.resource} does not need a witness on this node. Nothing was changed.`;
  writeAll(1, `${text}\n`);
  return 0;
}
