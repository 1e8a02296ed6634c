import { offeredScore } from './model/score-attribute.js';
import type { EngineStatus } from '../engine/messages.js';
import type { AgentError } from '../common/error.js';
import type { StatusReply } from './client/status-reply.js';
import type { MonitorVerdict, Phase } from './health/decide-monitor.js';
import type { DatedCondition } from './model/condition.js';
import type { PublisherParts } from './cluster/publisher.js';
import type { ResourceState } from './instance/resource-state.js';

export interface StatusInputs {
  readonly phase: Phase;
  readonly engine: EngineStatus | undefined;
  readonly verdict: MonitorVerdict;
  readonly failure: AgentError | undefined;
  readonly condition: DatedCondition | undefined;
  readonly restart_due: boolean;
  readonly witness: StatusReply['witness'];
}

/** Builds the status reply for `kemari status` and monitor. `read-status.ts` parses it. */
export function describe(
  { launch, stateStore, attributes }: PublisherParts,
  { publisher, health, replica }: Pick<ResourceState, 'publisher' | 'health' | 'replica'>,
  { phase, engine, verdict, failure = stateStore.failure, condition, restart_due, witness }: StatusInputs,
): StatusReply {
  // A health check needs the output delay as of this reply.
  if (engine) health.see(engine);
  return {
    phase,
    resource: launch.resource,
    node: launch.node,
    peers: launch.peers,
    monitor: {
      code: verdict.code,
      recurring: verdict.recurring,
      first: verdict.first ?? verdict.code,
      reason: verdict.reason ?? null,
    },
    failure: failure ? { code: failure.code, message: failure.message } : null,
    condition: condition ?? null,
    ...health.view(engine),
    promotion_score: offeredScore(attributes.of.score.wanted),
    host_trouble: publisher.hostWarning,
    ...(engine?.state === 'in-sync' && { readiness: replica.readiness }),
    ...(replica.warning !== undefined && { replica_warning: replica.warning }),
    frozen_since_ms: publisher.frozenSince,
    durable: stateStore.durable ?? null,
    peer_disks: publisher.peerStatesForStatus,
    engine: engine ?? null,
    restart_due,
    ...(witness && { witness }),
  };
}
