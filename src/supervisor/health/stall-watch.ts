import { bounded } from '../../common/bounded.js';
import { monotonic } from '../../common/clock.js';
import { limits } from '../../common/limits.js';
import { threadsOf, type Thread } from '../../common/process-identity.js';
import type { EngineStatus } from '../../engine/messages.js';
import { childrenOf } from '../../state/process-record.js';
import type { EngineSession } from '../process/engine-session.js';
import { isAnyAtWork, isNearStall, stallOf, type Stall } from './decide-stall.js';

type Session = Pick<EngineSession, 'engine' | 'status'>;

export interface StallFinding {
  /** The last answer. */
  readonly engine: EngineStatus | undefined;
  /** The next check should follow soon. */
  readonly is_suspect: boolean;
  /** A stall during which no thread is at work. */
  readonly hang: Stall | undefined;
}

/** The threads are read one after the other, so a single check can miss work that passes between them. */
const QUIET_CHECKS = 2;

/** Checks whether a primary hangs. No check waits long for the engine, and none uses the supervisor's queue. */
export class StallWatch {
  #engine: EngineStatus | undefined;
  #request: Promise<void> | undefined;
  /** The monotonic time of the first request after the last answer. */
  #askedAt: number | undefined;
  #threads: readonly Thread[] = [];
  #quietChecks = 0;

  /** Never throws. */
  async check(session: Session): Promise<StallFinding> {
    const wait_ms = this.#request ? limits.poll_ms : limits.hang_poll_ms;
    this.#askedAt ??= monotonic();
    this.#request ??= this.#ask(session);
    await bounded('the status request', this.#request, wait_ms).catch(() => undefined);
    const engine = this.#engine;
    const unanswered_ms = this.#unanswered_ms;
    const stall = engine && stallOf(engine, unanswered_ms);
    const earlier = this.#threads;
    this.#threads = stall ? await suspectedThreads(session, stall) : [];
    const isQuiet = stall !== undefined && !isAnyAtWork(this.#threads, earlier);
    this.#quietChecks = isQuiet ? this.#quietChecks + 1 : 0;
    return {
      engine,
      is_suspect: stall !== undefined || unanswered_ms !== undefined || isNearStall(engine),
      hang: this.#quietChecks >= QUIET_CHECKS ? stall : undefined,
    };
  }

  get #unanswered_ms(): number | undefined {
    return this.#askedAt === undefined ? undefined : monotonic() - this.#askedAt;
  }

  /** The regular refresh reports a failed request. */
  async #ask(session: Session): Promise<void> {
    const engine = await session.status().catch(() => undefined);
    this.#request = undefined;
    if (!engine) return;
    this.#engine = engine;
    this.#askedAt = undefined;
  }
}

/** The engine's control thread needs no other process. Its data thread may wait for QEMU or for any other child. */
async function suspectedThreads({ engine }: Session, stall: Stall): Promise<Thread[]> {
  if (stall === 'engine') return threadsOf(engine);
  // A respawned supervisor is a child of the engine. The control thread is at work for this check.
  const children = (await childrenOf(engine.pid)).filter(({ pid }) => pid !== process.pid);
  return [...threadsOf(engine).filter(({ name }) => name !== 'control'), ...children.flatMap(threadsOf)];
}
