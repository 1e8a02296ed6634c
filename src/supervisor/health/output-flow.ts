import type { EngineState, EngineStatus } from '../../engine/messages.js';
import type { Tuning } from '../../common/tuning.js';
import { limits } from '../../common/limits.js';

/** A sample of the guest's output state. */
export interface Flow {
  /** How long output has flowed without suspension or a long delay. Null if it is suspended or the guest does not run here. */
  readonly flowing_ms: number | null;
  /** Auto-converge is throttling the guest. */
  readonly braked: boolean;
  readonly generation: number;
}

const FLOWING: readonly EngineState[] = ['solo', 'syncing', 'protected'];

/** The part of the engine's status that shows delayed output. */
export type OutputSample = Pick<
  EngineStatus,
  | 'paused_for'
  | 'held_packets'
  | 'released_packets'
  | 'checkpoints'
  | 'ack_wait_ms'
  | 'disks_wait_ms'
  | 'disks_refuse'
  | 'totals'
> & { readonly tuning: Pick<Tuning, 'sync_mode' | 'interval_ms' | 'latency_budget_ms'> };

/** Tracks how long output has flowed. The caller must report every engine state, and a sample about once a second. */
export class OutputFlow {
  #since: number | undefined;
  #totals: OutputSample['totals'] | undefined;
  /** The engine's progress counters while the guest or its packets wait, and when they were first seen. */
  #wait: { readonly progress: string; readonly since: number } | undefined;

  see(state: EngineState, now: number): void {
    this.#since = FLOWING.includes(state) ? (this.#since ?? now) : undefined;
  }

  /** Restarts the flow time if the sync link or a disk delays the guest. */
  sample(sample: OutputSample, now: number): void {
    const { sync_mode, interval_ms, latency_budget_ms } = sample.tuning;
    const limit_ms = limits.output_delay_ms + (sync_mode === 'interval' ? interval_ms : latency_budget_ms);
    // A packet can wait for two acks: that of the checkpoint in flight, and that of its own.
    const link_ms = 2 * sample.ack_wait_ms;
    const delay_ms = Math.max(link_ms, this.#currentWaitMs(sample, now), this.#recentDelayMs(sample));
    const isDiskStalled = sample.disks_refuse || sample.disks_wait_ms >= limits.disk_stall_ms;
    if (this.#since !== undefined && (delay_ms >= limit_ms || isDiskStalled)) this.#since = now;
  }

  /** How long the guest or its packets have waited without a checkpoint or a release. */
  #currentWaitMs(
    { paused_for, held_packets, released_packets, checkpoints }: OutputSample,
    now: number,
  ): number {
    const progress = `${checkpoints} ${released_packets}`;
    if (paused_for === null && held_packets === 0) this.#wait = undefined;
    else if (this.#wait?.progress !== progress) this.#wait = { progress, since: now };
    return now - (this.#wait?.since ?? now);
  }

  /** The mean delay of the releases since the previous sample. */
  #recentDelayMs({ totals }: OutputSample): number {
    const before = this.#totals;
    this.#totals = totals;
    if (!before || totals.releases <= before.releases) return 0;
    return (totals.output_delay_us - before.output_delay_us) / (totals.releases - before.releases) / 1000;
  }

  flowingMs(now: number): number | null {
    return this.#since === undefined ? null : now - this.#since;
  }
}

/** Whether a health check can reach the guest. That requires flowing output and no throttling. Pure. */
export function canCheckGuest(flow: Flow): boolean {
  return flow.flowing_ms !== null && !flow.braked;
}

/**
 * Whether a failed health check counts against the guest. It does not if output was suspended or delayed during the
 * check. Such a guest may be healthy, and may be the only copy. Pure.
 */
export function isGuestFailure(before: Flow, after: Flow, tookMs: number): boolean {
  return (
    canCheckGuest(before) &&
    canCheckGuest(after) &&
    before.generation === after.generation &&
    (after.flowing_ms ?? 0) >= tookMs + limits.flow_settle_ms
  );
}
