import { offeredScore } from './model/score-attribute.js';
import type { EngineStatus } from '../engine/messages.js';
import type { StatusReply } from './client/status-reply.js';
import type { MonitorVerdict } from './health/decide-monitor.js';
import type { DatedCondition } from './model/condition.js';
import type { SupervisorParts } from './cluster/parts.js';
import type { ResourceState } from './instance/resource-state.js';

export interface StatusInputs {
  readonly engine: EngineStatus | undefined;
  readonly verdict: MonitorVerdict;
  readonly condition: DatedCondition | undefined;
  readonly restart_due: boolean;
  readonly witness: StatusReply['witness'];
}

/** Builds the status reply for `kemari status` and monitor. `read-status.ts` parses it. */
export function describe(
  { launch, stateStore, store, attributes }: SupervisorParts,
  { bootWatch, health, replica }: ResourceState,
  { engine, verdict, condition, restart_due, witness }: StatusInputs,
): StatusReply {
  const { phase, has_initial_score, failure = stateStore.failure, host_warning, observation } = store.model;
  // A health check needs the output delay as of this reply.
  if (engine) health.see(engine);
  return {
    phase: phase === 'running' && !has_initial_score ? 'starting' : phase,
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
    promotion_score: offeredScore(attributes.wanted('score')),
    host_trouble: host_warning ?? replica.problem ?? null,
    ...(engine?.state === 'in-sync' && { readiness: replica.readiness }),
    ...(replica.warning !== undefined && { replica_warning: replica.warning }),
    frozen_since_ms: observation?.frozen_since ?? null,
    durable: stateStore.durable ?? null,
    peer_disks: Object.fromEntries([...bootWatch.peers].map(([node, disk]) => [node, disk ?? null])),
    engine: engine ?? null,
    restart_due,
    ...(witness && { witness }),
  };
}
