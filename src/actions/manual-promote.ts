import { AgentError } from '../common/error.js';
import { limits } from '../common/limits.js';
import type { ResourcePaths } from '../common/paths.js';
import { cloneIdOf, vmResources } from '../pacemaker/resources.js';
import { cib } from '../pacemaker/tools.js';
import { supervisorStatus } from '../supervisor/client/client.js';

/**
 * A promote waits until the primary is demoted or fenced. Pacemaker arranges that, but `pcs resource debug-promote` does not.
 * @throws AgentError refused: a primary replicates to this node
 */
export async function refuseIfPrimaryConnected({
  resource,
  supervisor_socket,
}: ResourcePaths): Promise<void> {
  // The promote request reports a supervisor that does not answer.
  const status = await supervisorStatus(supervisor_socket, limits.status_ms).catch(() => undefined);
  const { engine, node } = status?.details ?? {};
  if (engine?.state !== 'in-sync' || !engine.peer.connected) return;
  throw new AgentError(
    'refused',
    `${engine.peer.node ?? 'another node'} runs the guest of ${resource}: to move it, run: pcs resource move ${await findClone(resource)} ${node ?? 'NODE'} --promoted`,
  );
}

/** Returns a placeholder if the cluster does not answer or lacks the resource. */
async function findClone(resource: string): Promise<string> {
  const cluster = await cib().catch(() => undefined);
  const found = cluster && vmResources(cluster).find(({ id }) => id === resource);
  return cluster && found ? cloneIdOf(cluster, found) : 'CLONE';
}
