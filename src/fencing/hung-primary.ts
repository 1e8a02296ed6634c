// When a supervisor may end its hung primary. Pure.
//
//   Primary                                          Secondary
//   1. finds its engine stuck
//   2. publishes a hang report ────────────────────► waits until its link has been silent for the threshold
//                                                    checks its engine, its QEMU, the cluster and the scheduler
//   3. receives the offer ◄───────────────────────── publishes the same value as its takeover offer
//   4. finds its engine still stuck, and kills it
//
// Each report has a new nonce and expires soon. An offer therefore shows that the replica was able to take over a moment ago. An
// attribute that the secondary sets by itself would not show that, because it outlives a hung supervisor or engine.
//
// The kill is a crash to the rest of the protocol, so no proof changes. `native/tests/cluster_model/hung_primary.rs` has the model.
import type { EngineStatus } from '../engine/messages.js';
import type { Evidence } from './evidence.js';
import { failoverProspect } from './promotion/clearance.js';

export interface HangReport {
  readonly generation: number;
  readonly threshold_ms: number;
  readonly nonce: string;
}

export function formatHangReport({ generation, threshold_ms, nonce }: HangReport): string {
  return `${generation}:${threshold_ms}:${nonce}`;
}

/** @returns undefined if the attribute is missing or malformed */
export function parseHangReport(text = ''): HangReport | undefined {
  const [, generation, threshold_ms, nonce] = /^([1-9]\d{0,14}):([1-9]\d{0,4}):([\w-]+)$/.exec(text) ?? [];
  if (nonce === undefined) return undefined;
  return { generation: Number(generation), threshold_ms: Number(threshold_ms), nonce };
}

export interface PrimaryEvidence {
  /** The last status, which may predate the hang. */
  readonly engine: Pick<EngineStatus, 'state' | 'generation' | 'peer'>;
  /** The generation in state.json. */
  readonly durable_generation: number;
  /** Pacemaker has promoted this instance. Until then, it would not promote the former primary's replica. */
  readonly is_promoted: boolean;
  /** A fencing step or protect=false may be outdating the replica. */
  readonly may_outdate: boolean;
}

/** Whether the primary has a replica, and has taken no step to continue without it. */
export function reliesOnReplica(evidence: PrimaryEvidence): boolean {
  const { engine, durable_generation, is_promoted, may_outdate } = evidence;
  const isProtected = engine.state === 'protected' && engine.peer.connected && !engine.peer.silent;
  return isProtected && engine.generation === durable_generation && is_promoted && !may_outdate;
}

/** Whether the replica is of the reported generation, and has not heard its primary for the threshold. */
export function confirmsHang(
  { state, generation, peer }: Pick<EngineStatus, 'state' | 'generation' | 'peer'>,
  report: HangReport,
): boolean {
  return state === 'in-sync' && generation === report.generation && peer.silence_ms >= report.threshold_ms;
}

export interface TakeoverEvidence {
  readonly fencing: Evidence;
  /** The host has everything that the guest needs. */
  readonly is_host_ready: boolean;
  /** The state of compare mode's follower, if there is one. */
  readonly follower: string | undefined;
  /** Without the primary's score, the scheduler promotes this instance, and no other action has to precede that. */
  readonly is_scheduled: boolean;
  /** The promotion would wait for a running action, because of failover_while_busy=false. */
  readonly awaits_pacemaker: boolean;
}

/** Returns why the replica could not take over if its primary were killed now. */
export function whyNoTakeover(evidence: TakeoverEvidence, resource: string): string | undefined {
  const { fencing, follower } = evidence;
  if (!fencing.durable.writable) return 'state.json cannot be written';
  if (!evidence.is_host_ready) return 'this node lacks something that the guest needs';
  // No request shows whether a follower still works, and the replica alone does not cover its matches.
  if (follower === 'ahead' || follower === 'failed') return 'a failover may depend on the follower';
  if (!failoverProspect(withDeadPrimary(fencing), resource).is_promotable)
    return 'the cluster state does not permit a promotion';
  if (!evidence.is_scheduled) return 'Pacemaker would not promote this node at once';
  return evidence.awaits_pacemaker ? 'Pacemaker is busy, and failover_while_busy=false is set' : undefined;
}

/** The evidence after the primary has reported its guest as dead. */
function withDeadPrimary(evidence: Evidence): Evidence {
  const { holder = '', others } = evidence;
  const primary = others.get(holder);
  if (!primary) return evidence;
  return {
    ...evidence,
    others: new Map([...others, [holder, { ...primary, runs: false }]]),
    dead_guests: new Map([[holder, primary.generation]]),
  };
}
