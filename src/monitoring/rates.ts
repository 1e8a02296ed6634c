// Derives recent rates and means from the engine's cumulative counters.
import type { EngineStatus } from '../engine/messages.js';

export interface Sample {
  /** Monotonic time. */
  readonly at_ms: number;
  readonly engine: Pick<
    EngineStatus,
    'engine_id' | 'checkpoints' | 'checkpoint_pages' | 'checkpoint_bytes' | 'totals' | 'sync_progress'
  >;
}

/** A value is undefined if the interval has no event to average. */
export interface Rates {
  readonly pause_ms: number | undefined;
  readonly output_delay_ms: number | undefined;
  readonly checkpoints_per_s: number;
  readonly pages_per_s: number;
  /** Checkpoints, or the initial sync. */
  readonly link_bytes_per_s: number;
}

/** Returns undefined if the engine has restarted between the samples. Pure. */
export function ratesBetween(before: Sample, after: Sample): Rates | undefined {
  const seconds = (after.at_ms - before.at_ms) / 1000;
  if (before.engine.engine_id !== after.engine.engine_id || seconds <= 0) return undefined;
  const growth = (read: (engine: Sample['engine']) => number) => read(after.engine) - read(before.engine);
  const mean_ms = (sum_us: number, count: number) => (count > 0 ? sum_us / count / 1000 : undefined);
  return {
    pause_ms: mean_ms(
      growth((e) => e.totals.pause_us),
      growth((e) => e.totals.pauses),
    ),
    output_delay_ms: mean_ms(
      growth((e) => e.totals.output_delay_us),
      growth((e) => e.totals.releases),
    ),
    checkpoints_per_s: growth((e) => e.checkpoints) / seconds,
    pages_per_s: growth((e) => e.checkpoint_pages) / seconds,
    link_bytes_per_s:
      after.engine.sync_progress?.bytes_per_second ?? growth((e) => e.checkpoint_bytes) / seconds,
  };
}

/** The rates of one VM, oldest first. An interval without a running guest is undefined. */
export class RateHistory {
  readonly #capacity: number;
  #last: Sample | undefined;
  #rates: (Rates | undefined)[] = [];

  constructor(capacity: number) {
    this.#capacity = capacity;
  }

  get rates(): readonly (Rates | undefined)[] {
    return this.#rates;
  }

  add(sample: Sample | undefined): void {
    const rates = this.#last && sample && ratesBetween(this.#last, sample);
    this.#rates = [...this.#rates, rates].slice(-this.#capacity);
    this.#last = sample;
  }
}
