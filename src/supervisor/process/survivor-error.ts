import { AgentError } from '../../common/error.js';
import type { ProcessIdentity } from '../../common/process-identity.js';

/** A failure of stop and demote that must not be hidden: the guest may still run here. */
export function survivorError(resource: string, survivors: readonly ProcessIdentity[]): AgentError {
  const pids = survivors.map(({ pid }) => pid).join(', ');
  return new AgentError(
    'survivor',
    `processes ${pids} of ${resource} outlived SIGKILL (blocked in the kernel?): the node must be fenced`,
  );
}

/**
 * Fails a stop or demote while writes may be pending. An NBD server or network file system completes them when the
 * storage recovers, which could overwrite the new primary's data. Only fencing this node cancels them.
 */
export function lateWritesError(resource: string): AgentError {
  return new AgentError(
    'survivor',
    `the disks of ${resource} hung when it was killed, and writes may be pending: the node must be fenced`,
  );
}
