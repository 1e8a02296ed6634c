import { monotonic } from '../common/clock.js';
import { limits } from '../common/limits.js';
import type { ShutdownMode } from '../engine/power-off.js';
import type { LocalEngine } from './local-engine.js';
import type { Mailbox } from './mailbox.js';
import type { PublisherParts } from './publisher.js';
import { askEarly, shutDownGuest, type ShutdownParts } from './shut-down-guest.js';
import { stopEngine } from './stop-engine.js';

/** The supervisor's part. */
export interface Stoppable {
  /** The guest may be asked to power itself off. */
  isRunning(): boolean;
  /** Its turn has come. @returns whether the engine had been lost before */
  begin(): boolean;
  readonly hasLeft: ShutdownParts['hasLeft'];
  /** It is over: the cluster hears nothing of this node any more. */
  end(): Promise<void>;
}

/** The end of the resource on this node, behind whatever holds the supervisor's mailbox. */
export class Stopper {
  readonly #parts: PublisherParts;
  readonly #mailbox: Mailbox;
  readonly #local: LocalEngine;
  readonly #node: Stoppable;
  #stopped: Promise<void> | undefined;
  #isWanted = false;

  constructor(parts: PublisherParts, mailbox: Mailbox, local: LocalEngine, node: Stoppable) {
    this.#parts = parts;
    this.#mailbox = mailbox;
    this.#local = local;
    this.#node = node;
  }

  /** Somebody wants the end, now or soon: nothing else is begun. */
  get isWanted(): boolean {
    return this.#isWanted;
  }

  /**
   * Stops the guest and the engine, with SIGKILL as the fallback. A guest whose only copy is here gets `shutdownMs`
   * to shut down. State write errors and cluster errors never fail the stop. Concurrent callers share one result.
   */
  stop(shutdownMs: number, mode: ShutdownMode): Promise<void> {
    this.#stopped ??= this.#stop(shutdownMs, mode).catch((error: unknown) => {
      this.#stopped = undefined;
      throw error;
    });
    return this.#stopped;
  }

  #stop(shutdownMs: number, mode: ShutdownMode): Promise<void> {
    const deadline = monotonic() + shutdownMs;
    // Do not abandon a command that an earlier stop has sent.
    if (!this.#isWanted) this.#local.session?.abandonCommand();
    this.#isWanted = true;
    this.#local.session?.expectEnd();
    // A hung state write blocks the queue. Request the shutdown anyway, to avoid a forced power-off.
    let asked = Promise.resolve(false);
    const early = setTimeout(() => {
      const { session } = this.#local;
      if (this.#node.isRunning() && session && shutdownMs > 0)
        asked = askEarly(session, this.#parts.log, mode);
    }, limits.patience_ms);
    return this.#mailbox.run(async () => {
      clearTimeout(early);
      const isAsked = await asked;
      const wasLost = this.#node.begin();
      const { session } = this.#local;
      if (session) {
        if (shutdownMs > 0 && !wasLost) {
          const { hasLeft } = this.#node;
          await shutDownGuest(session, { ...this.#parts, hasLeft }, deadline, isAsked, mode);
        }
        const { survivors, in_order } = await stopEngine(session, this.#parts, this.#local);
        if (in_order) this.#local.noteAnswered();
        // Once all processes are dead, clear the flag so that a later monitor does not report a failed primary.
        if (survivors.length === 0) this.#local.notePromoted(false);
        await this.#local.record();
      }
      await this.#node.end();
      this.#parts.log.info('stopped');
    });
  }
}
