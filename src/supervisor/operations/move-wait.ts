// The wait of a guest for the replica that it needs to move. It lasts across the demotes that `postponed-demote.ts` repeats.
// Only a sync in progress begins the wait. After that, the guest also waits through the loss of its sync link or its target.
import { existsSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { monotonic } from '../../common/clock.js';
import { messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import { setMarker } from '../../common/marker-file.js';
import {
  decideWaitingDemote,
  heldActions,
  NO_ACTIONS,
  type HeldActions,
  type WaitStep,
} from '../../fencing/waiting-demote.js';
import { pendingActions } from '../../pacemaker/pending-actions.js';
import { controllerState, JOINING } from '../../pacemaker/report-failure.js';
import { simulate } from '../../pacemaker/simulate.js';
import type { InstanceParts } from '../fencing/instance-parts.js';

interface Decision {
  readonly step: WaitStep;
  readonly held: HeldActions;
}

export class MoveWait {
  readonly #parts: InstanceParts;
  /** Lets a later supervisor continue the wait. */
  readonly #marker: string;
  /** No time ends the wait, because a maintenance can delay the next demote for hours. */
  #hasBegun: boolean;
  #overdue: readonly string[] = [];

  constructor(parts: InstanceParts) {
    this.#parts = parts;
    this.#marker = `${parts.paths.run_dir}/waits-to-move`;
    this.#hasBegun = existsSync(this.#marker);
    parts.store.on('refreshed', ({ state }) => {
      if (state === 'protected') this.forget();
    });
  }

  #setBegun(hasBegun: boolean): void {
    if (hasBegun !== this.#hasBegun) setMarker(this.#marker, hasBegun);
    this.#hasBegun = hasBegun;
  }

  forget(): void {
    this.#setBegun(false);
    this.#overdue = [];
  }

  /**
   * Waits until the demote must end, or until the monotonic time `end`.
   * @returns the actions that the demote has held up, or undefined if the wait is over
   * @throws AgentError if the engine does not answer
   */
  async wait(end: number, query_ms: number): Promise<HeldActions | undefined> {
    // A new DC has repeated the demote, or the stop has overtaken the maintenance.
    if (this.#parts.store.model.move_wait === 'postponed') return NO_ACTIONS;
    // Most syncs are short, and a postponement makes `pcs node standby --wait` return before the move.
    const early_ms = this.#hasBegun ? limits.postpone_poll_ms : limits.postpone_grace_ms;
    const early_until = monotonic() + early_ms;
    const pause_ms = Math.min(limits.postpone_poll_ms, query_ms);
    for (;;) {
      const { step, held } = await this.#decide(query_ms, monotonic() < early_until);
      if (step === 'demote') return undefined;
      const isOver = step !== 'wait' || monotonic() + pause_ms >= end;
      this.#overdue = held.gated.filter((action) => isOver || this.#overdue.includes(action));
      if (step === 'stay') this.forget();
      if (isOver) return held;
      await sleep(pause_ms);
    }
  }

  /** The second check of a postponement. @throws AgentError if the engine does not answer */
  async isStillWaiting(query_ms: number): Promise<boolean> {
    return (await this.#decide(query_ms, true)).step !== 'demote';
  }

  /** A scheduler that does not answer is no reason to end the guest. */
  async #decide(timeout_ms: number, is_early: boolean): Promise<Decision> {
    const { launch, store, log } = this.#parts;
    const { state } = await this.#parts.state.requireSession().status();
    const has_begun = this.#hasBegun;
    const isPostponed = store.model.move_wait === 'postponed';
    const isInterrupted = (state === 'solo' || state === 'frozen') && (has_begun || isPostponed);
    if ((state !== 'syncing' && !isInterrupted) || store.isIn('stop'))
      return { step: 'demote', held: NO_ACTIONS };
    store.update({ move_wait: store.model.move_wait ?? 'in-demote' });
    if (state === 'syncing' && !isPostponed) this.#setBegun(true);
    try {
      const [next, pending] = await Promise.all([
        simulate(timeout_ms, `${launch.resource}_demote_0@${launch.node}`),
        pendingActions(),
      ]);
      const held = heldActions(next, launch, pending);
      // A node that runs only Corosync is pending too.
      const is_joining =
        next.outcome.nodes.some((node) => node.pending) && (await controllerState()) === JOINING;
      const evidence = { held, overdue: this.#overdue, has_begun, is_joining, is_early };
      return { step: decideWaitingDemote(next, launch, evidence), held };
    } catch (error) {
      log.warn(`failed to ask the scheduler whether the guest must still move: ${messageOf(error)}`);
      return { step: 'wait', held: NO_ACTIONS };
    }
  }
}
