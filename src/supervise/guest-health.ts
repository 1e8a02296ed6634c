import type { Logger } from 'pino';
import { monotonic } from '../common/clock.js';
import type { EngineEvent, EngineStatus } from '../engine/messages.js';
import { OutputFlow, type Flow } from './decide-sickness.js';
import { endSickGuest, type EndOfGuest } from './end-sick-guest.js';
import type { EngineSession } from './engine-session.js';

/**
 * Tracks the results of guest health checks. An unhealthy guest is not switched over, because its replica has the
 * same memory. A demote discards both copies, and Pacemaker boots the guest again.
 */
export class GuestHealth {
  readonly #log: Logger;
  readonly #flow = new OutputFlow();
  #sick: string | undefined;

  constructor(log: Logger) {
    this.#log = log;
  }

  /** Must be called for every observed engine state. */
  see({ state }: Pick<EngineStatus, 'state'> | Extract<EngineEvent, { event: 'state' }>): void {
    this.#flow.see(state, monotonic());
  }

  /** The health fields of the status reply. */
  view(engine: EngineStatus | undefined): { readonly sick: string | null; readonly flow: Flow } {
    const flow = {
      flowing_ms: this.#flow.flowingMs(monotonic()),
      braked: (engine?.sync_progress?.brake_percent ?? 0) > 0,
      generation: engine?.generation ?? 0,
    };
    return { sick: this.#sick ?? null, flow };
  }

  /** Records the result of a health check: the failure reason, or null if it passed. */
  note(sick: string | null): void {
    if (sick === (this.#sick ?? null)) return;
    this.#sick = sick ?? undefined;
    if (sick === null) this.#log.info('the guest is healthy again');
    else
      this.#log.error(
        { sick },
        'the guest is unhealthy: the next demote will stop it instead of switching over',
      );
  }

  /** Clears the result when the guest is replaced or leaves this node. */
  forget(): void {
    this.#sick = undefined;
  }

  /**
   * Stops the guest if it is unhealthy.
   * @returns the engine status if both copies have ended
   */
  async endIfSick(
    session: EngineSession,
    engine: EngineStatus,
    until: EndOfGuest,
  ): Promise<EngineStatus | undefined> {
    if (this.#sick === undefined || engine.state === 'ended') return undefined;
    this.#log.warn(
      { sick: this.#sick },
      'stopping the unhealthy guest without a switchover: its replica has the same fault',
    );
    return await endSickGuest(session, this.#log, until);
  }
}
