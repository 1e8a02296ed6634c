import type { EngineState } from '../../engine/messages.js';
import { limits } from '../../common/limits.js';

/** A sample of the guest's output state. */
export interface Flow {
  /** How long output has flowed without suspension. Null if it is suspended or the guest does not run here. */
  readonly flowing_ms: number | null;
  /** Auto-converge is throttling the guest. */
  readonly braked: boolean;
  readonly generation: number;
}

const FLOWING: readonly EngineState[] = ['solo', 'syncing', 'protected'];

/** Tracks how long output has flowed. The caller must report every engine state. */
export class OutputFlow {
  #since: number | undefined;

  see(state: EngineState, now: number): void {
    this.#since = FLOWING.includes(state) ? (this.#since ?? now) : undefined;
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
 * Whether a failed health check counts against the guest. It does not if output was suspended during the check. Such
 * a guest may be healthy, and may be the only copy. Pure.
 */
export function isGuestFailure(before: Flow, after: Flow, tookMs: number): boolean {
  return (
    canCheckGuest(before) &&
    canCheckGuest(after) &&
    before.generation === after.generation &&
    (after.flowing_ms ?? 0) >= tookMs + limits.flow_settle_ms
  );
}
