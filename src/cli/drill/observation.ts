// Follows the surviving engine of a VM through a drill. All times come from the clock of that engine's node. Pure.
import * as v from 'valibot';
import { runsGuest, type EngineStatus } from '../../engine/messages.js';

export const observation = v.object({
  /** From the last message of the failed node until the guest's output flows again. */
  gap_ms: v.nullable(v.number()),
  /** From that message until the engine has a new replica. */
  unprotected_ms: v.nullable(v.number()),
  /** Why the guest did not keep running. */
  loss: v.nullable(v.string()),
});
export type Observation = v.InferOutput<typeof observation>;

export const NOTHING_OBSERVED: Observation = { gap_ms: null, unprotected_ms: null, loss: null };

export type Sample = Pick<
  EngineStatus,
  'role' | 'state' | 'generation' | 'crash' | 'promotion_us' | 'totals' | 'peer'
>;

export interface Watch extends Observation {
  /** The engine before the fault. */
  readonly first: Sample;
  /** The monotonic time of the last message on the sync link of `first`. */
  readonly heard_at_ms: number;
}

/** Whether the engine is one half of a protected pair with `peer`, and hears from it. */
export function isPairedWith({ state, peer }: Sample, node: string): boolean {
  return ['protected', 'in-sync'].includes(state) && peer.connected && !peer.silent && peer.node === node;
}

export function beginWatch(first: Sample, now_ms: number): Watch {
  return { ...NOTHING_OBSERVED, first, heard_at_ms: now_ms - first.peer.silence_ms };
}

/** Later events, such as a move back to a preferred node, do not belong to the drill. */
export function isOver({ loss, unprotected_ms }: Observation): boolean {
  return loss !== null || unprotected_ms !== null;
}

export function advance(watch: Watch, engine: Sample, now_ms: number): Watch {
  if (isOver(watch)) return watch;
  const { first } = watch;
  const isSameLink = watch.gap_ms === null && engine.peer.connections === first.peer.connections;
  const heard_at_ms = isSameLink ? now_ms - engine.peer.silence_ms : watch.heard_at_ms;
  const elapsed_ms = now_ms - heard_at_ms;
  // Both a promotion and a primary that gives up its replica start a new generation.
  const hasResumed =
    engine.generation > first.generation && runsGuest(engine.state) && engine.state !== 'frozen';
  return {
    first,
    heard_at_ms,
    gap_ms: watch.gap_ms ?? (hasResumed ? elapsed_ms : null),
    unprotected_ms: hasResumed && engine.state === 'protected' ? elapsed_ms : null,
    loss: lossOf(first, engine),
  };
}

function lossOf(first: Sample, engine: Sample): string | null {
  if (engine.state === 'ended') return 'the guest powered off';
  if (engine.crash !== null || engine.totals.crashes > first.totals.crashes)
    return 'the guest panicked or its watchdog expired';
  if (engine.state === 'empty' || engine.state === 'receiving') return 'the copy of the guest was discarded';
  const wasBooted = first.role === 'secondary' && engine.role === 'primary' && engine.promotion_us === null;
  return wasBooted ? 'the guest was booted from its disks' : null;
}
