// Decides from the engine's counters whether the secondary or the sync link keeps delaying the guest's replies.
import { limits } from '../../common/limits.js';
import type { ReasonCode } from '../../common/reason-code.js';
import type { Delays } from '../../engine/messages.js';
import type { HostHazard } from '../../state/hazard-attribute.js';

const CAUSES = {
  loss_us: ['link-loss', (peer) => `the sync link to ${peer} loses packets`],
  bandwidth_us: ['link-bandwidth', (peer) => `the sync link to ${peer} has less bandwidth than before`],
  cpu_us: ['secondary-cpu', (peer) => `the engine on ${peer} gets too little CPU time`],
  disk_us: ['secondary-disk', (peer) => `the disks of ${peer} are slow`],
} as const satisfies Record<string, readonly [ReasonCode, (peer: string) => string]>;
type Counter = keyof typeof CAUSES;

export interface Delay {
  readonly counter: Counter;
  /** The mean of the delays. */
  readonly delay_ms: number;
  /** The share of the time that they took. */
  readonly share: number;
}

interface Sample {
  readonly delays: Delays;
  readonly at: number;
}

function delayBetween(from: Sample, to: Sample): Delay {
  const grown = (counter: keyof Delays) => to.delays[counter] - from.delays[counter];
  const counters = Object.keys(CAUSES) as Counter[];
  const total_ms = counters.reduce((sum, counter) => sum + grown(counter), 0) / 1000;
  return {
    counter: counters.reduce((most, counter) => (grown(counter) > grown(most) ? counter : most)),
    delay_ms: total_ms / Math.max(grown('count'), 1),
    share: total_ms / (to.at - from.at),
  };
}

/** Judges periods of a few seconds. A delay begins and ends only when all recent periods agree. */
export class ReplyDelay {
  #samples: Sample[] = [];
  #current: Delay | undefined;

  get current(): Delay | undefined {
    return this.#current;
  }

  /** @param delays undefined unless the guest is protected */
  see(delays: Delays | undefined, now: number): void {
    if (!delays) {
      [this.#samples, this.#current] = [[], undefined];
      return;
    }
    if (now < (this.#samples.at(-1)?.at ?? -Infinity) + limits.delay_period_ms) return;
    const last = { delays, at: now };
    const samples = (this.#samples = [...this.#samples.slice(-limits.delay_periods), last]);
    const periods = samples.slice(0, -1).map((from, index) => delayBetween(from, samples[index + 1] ?? last));
    if (periods.length < limits.delay_periods) return;
    const whole = delayBetween(samples[0] ?? last, last);
    const lasts = periods.every(({ share }) => share >= limits.delay_share / 2);
    if (lasts && whole.share >= limits.delay_share) this.#current = whole;
    else if (whole.share < limits.delay_share / 4) this.#current = undefined;
  }
}

export function describeDelay({ counter, delay_ms, share }: Delay, peer: string): HostHazard {
  const [code, explain] = CAUSES[counter];
  const rounded_ms = Math.ceil(Number(delay_ms.toPrecision(2)));
  const percent = Math.min(Math.round(share * 10) * 10, 100);
  return {
    reason: `replies are delayed by about ${rounded_ms} ms for ${percent}% of the time: ${explain(peer)}`,
    cause: { code, node: peer },
    delay_ms: rounded_ms,
  };
}
