import type { Logger } from 'pino';
import { monotonic } from '../../common/clock.js';
import type { EngineEvent, EngineStatus } from '../../engine/messages.js';
import { OutputFlow, type Flow } from './output-flow.js';
import { stopUnhealthyGuest, type ShutdownPlan } from './stop-unhealthy-guest.js';
import type { EngineSession } from '../process/engine-session.js';

/**
 * Tracks the results of guest health checks. An unhealthy guest is not switched over, because its replica has the
 * same memory. A demote discards both copies, and Pacemaker boots the guest again.
 */
export class GuestHealth {
  readonly #log: Logger;
  readonly #flow = new OutputFlow();
  #failure: string | undefined;

  constructor(log: Logger) {
    this.#log = log;
  }

  /** Must be called for every observed engine state. */
  see(seen: EngineStatus | Extract<EngineEvent, { event: 'state' }>): void {
    this.#flow.see(seen.state, monotonic());
    if (!('event' in seen)) this.#flow.sample(seen, monotonic());
  }

  /** The health fields of the status reply. */
  view(engine: EngineStatus | undefined): { readonly sick: string | null; readonly flow: Flow } {
    const flow = {
      flowing_ms: this.#flow.flowingMs(monotonic()),
      braked: (engine?.sync_progress?.brake_percent ?? 0) > 0,
      generation: engine?.generation ?? 0,
    };
    return { sick: this.#failure ?? null, flow };
  }

  /** Records the result of a health check: the failure reason, or null if it passed. */
  note(sick: string | null): void {
    if (sick === (this.#failure ?? null)) return;
    this.#failure = sick ?? undefined;
    if (sick === null) this.#log.info('the guest is healthy again');
    else
      this.#log.error(
        { sick },
        'the guest is unhealthy: the next demote will stop it instead of switching over',
      );
  }

  /** Clears the result when the guest is replaced or leaves this node. */
  forget(): void {
    this.#failure = undefined;
  }

  /**
   * Stops the guest if it is unhealthy.
   * @returns the engine status if both copies have ended
   */
  async stopIfUnhealthy(
    session: EngineSession,
    engine: EngineStatus,
    until: ShutdownPlan,
  ): Promise<EngineStatus | undefined> {
    if (this.#failure === undefined || engine.state === 'ended') return undefined;
    this.#log.warn(
      { sick: this.#failure },
      'stopping the unhealthy guest without a switchover: its replica has the same fault',
    );
    return await stopUnhealthyGuest(session, this.#log, until);
  }
}
