import { AgentError } from '../../common/error.js';
import type { SoloProof } from '../../fencing/decide.js';
import { PROOFS } from '../../fencing/explain.js';
import { hasQuorum } from '../../pacemaker/tools.js';
import type { EngineSession } from '../process/engine-session.js';
import type { SupervisorParts } from '../cluster/parts.js';

/** The parameters for running unprotected. */
export interface UnprotectedParameters {
  readonly generation: number;
  /** The engine's connection count when the proof was collected. Undefined for an outdate notice. */
  readonly connections: number | undefined;
  readonly proof: SoloProof;
}

/**
 * Persists the new generation and tells the engine to run unprotected. The write can be slow, so quorum is checked
 * again in between. A witness's grant needs no quorum.
 * @throws AgentError refused: the proof no longer applies; unavailable: quorum was lost
 */
export async function runUnprotected(
  session: EngineSession,
  { stateStore, log }: Pick<SupervisorParts, 'stateStore' | 'log'>,
  { generation, connections, proof }: UnprotectedParameters,
): Promise<void> {
  const { state, peer } = await session.status();
  const isProven = connections === undefined || peer.connections === connections;
  const waits = state === 'frozen' || state === 'protected';
  const isResponsive = peer.connected && !peer.silent;
  if (!waits || isResponsive || !isProven)
    throw new AgentError('refused', 'the guest is no longer waiting for the peer');
  const obstacle = async () =>
    proof === 'witness' || (await hasQuorum()) ? undefined : 'quorum was lost while writing state.json';
  const begun = { generation, sync: 'solo' } as const;
  await stateStore.beginGeneration(begun, () => session.enterSolo(generation, connections), obstacle);
  log.warn(
    { generation, proof, evidence: PROOFS[proof] },
    `running unprotected, without the replica on ${peer.node ?? 'the other node'}`,
  );
}
