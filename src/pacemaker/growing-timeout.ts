// Timeouts for the cluster calls on which a decision depends. A fixed timeout would block that decision for as long as
// the cluster is slow. A long one would delay a failover whenever a request is lost.
import { monotonic } from '../common/clock.js';
import { AgentError } from '../common/error.js';

/** A cluster tool did not answer in time. */
export class ToolTimeoutError extends AgentError {}

export interface TimeoutRange {
  readonly min_ms: number;
  readonly max_ms: number;
}

/** Allows each call twice the time that the previous one took. After a timeout, the limit therefore doubles. */
export class GrowingTimeout {
  #last_ms = 0;

  async run<Result>(
    { min_ms, max_ms }: TimeoutRange,
    call: (timeout_ms: number) => Promise<Result>,
  ): Promise<Result> {
    const timeout_ms = Math.max(Math.min(Math.ceil(2 * this.#last_ms), max_ms), min_ms);
    const began = monotonic();
    try {
      const result = await call(timeout_ms);
      this.#last_ms = monotonic() - began;
      return result;
    } catch (error) {
      // A concurrent call with a longer limit may have shown that more time is needed.
      if (error instanceof ToolTimeoutError) this.#last_ms = Math.max(this.#last_ms, timeout_ms);
      throw error;
    }
  }
}
