import { resourceOfArgument, wasStarted } from '../actions/context.js';
import { noRunDirError } from '../actions/orphans.js';
import { AgentError } from '../common/error.js';
import { limits } from '../common/limits.js';
import { pathsOf, type Environment, type ResourcePaths } from '../common/paths.js';
import { writeAll } from '../common/write-all.js';
import { requireRoot } from '../disks/configured-vm.js';
import { isBound } from '../fencing/arming.js';
import { readArming } from '../state/arming-record.js';
import { readLaunch } from '../state/launch.js';
import { askSupervisor } from '../supervisor/client/client.js';
import { whyNotDisarm } from '../supervisor/witness/decide-disarm.js';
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
  // A supervisor of release 0.4.0 does not check for shared disks.
  const [own, { shared_disks }] = await Promise.all([readArming(paths.run_dir), readLaunch(paths.launch)]);
  const force = given.force && shared_disks.length === 0;
  const refusal = own && isBound(own) && whyNotDisarm({ resource, own, shared_disks, force, granted: null });
  if (refusal) throw new AgentError('refused', refusal);
  const answer = await askSupervisor(
    paths.supervisor_socket,
    { command: 'disarm', force },
    limits.monitor_ms,
  );
  const text = answer['was_bound']
    ? `${resource} no longer needs the witness on this node. It continues once the other node is fenced.`
    : `${resource} does not need a witness on this node. Nothing was changed.`;
  writeAll(1, `${text}\n`);
  return 0;
}

async function discardReplica({ supervisor_socket, resource }: ResourcePaths): Promise<void> {
  try {
    await askSupervisor(supervisor_socket, { command: 'discard-replica' }, limits.action_ms);
  } catch (error) {
    // A supervisor of release 0.4.0 closes the connection after an unknown request.
    if (!(error instanceof AgentError) || !['protocol', 'not-running'].includes(error.code)) throw error;
    const message = `the supervisor is too old or has failed: run pcs resource disable ${resource} --wait, kemari force-boot ${resource}, and pcs resource enable ${resource}`;
    throw new AgentError('refused', message, { cause: error });
  }
}
