// The rounds of one measurement on each contender, and the ratios between contenders.
import { ratios, type Summary } from '../statistics.js';

/** The checkpoint interval at which Remus was first evaluated. */
export const REMUS_INTERVAL_MS = 25;

export const CONTENDERS = [
  'plain',
  'kemari',
  'kemari-1gbit',
  'kemari-compare',
  'colo',
  'colo-10ms',
  'remus-policy',
  'remus-policy-1gbit',
] as const;
export type Contender = (typeof CONTENDERS)[number];

export const LABELS: Readonly<Record<Contender, string>> = {
  plain: 'unprotected',
  kemari: 'Kemari',
  'kemari-1gbit': 'Kemari, 1 Gbit/s',
  'kemari-compare': 'Kemari, compare',
  colo: 'COLO, 100 ms',
  'colo-10ms': 'COLO, 10 ms',
  'remus-policy': "Remus's policy",
  'remus-policy-1gbit': "Remus's policy, 1 Gbit/s",
};

/**
 * The compare timeouts of COLO. With QEMU's default of 3 s, differing replies take seconds each. A short timeout helps
 * differing replies, but causes needless checkpoints for identical ones, so the benchmark measures two.
 */
export const COLO_TIMEOUTS_MS = { colo: 100, 'colo-10ms': 10 } as const;
export type Colo = keyof typeof COLO_TIMEOUTS_MS;

export function isColo(name: Contender): name is Colo {
  return name in COLO_TIMEOUTS_MS;
}

export const REMUS_NOTE = `Remus's policy is Kemari with sync_mode=interval at ${REMUS_INTERVAL_MS} ms. It is not Remus.`;

/** Every comparison needs these two. `--only` can select among the others. */
const ALWAYS: readonly Contender[] = ['plain', 'kemari'];
export const OPTIONAL_CONTENDERS = CONTENDERS.filter((name) => !ALWAYS.includes(name));

export interface Comparison {
  /** The benchmark that made it. One benchmark can make several comparisons. */
  readonly measure: string;
  readonly title: string;
  /** More is better for a rate, and less is better for `ms`. */
  readonly unit: 'requests/s' | 'transactions/s' | 'ms';
  /** One value per round, for each contender that completed all rounds. */
  readonly rounds: Readonly<Partial<Record<Contender, readonly number[]>>>;
  /** The error of each contender that did not. */
  readonly errors: Readonly<Partial<Record<Contender, string>>>;
}

/** Applies `--only`. Naming no benchmark selects all benchmarks, and naming no contender selects all contenders. */
export function select(
  only: readonly string[],
  measures: readonly string[],
): { readonly measures: readonly string[]; readonly contenders: readonly Contender[] } {
  const named = <T extends string>(names: readonly T[]): readonly T[] => {
    const some = names.filter((name) => only.includes(name));
    return some.length > 0 ? some : names;
  };
  const wanted = [...ALWAYS, ...named(OPTIONAL_CONTENDERS)];
  return { measures: named(measures), contenders: CONTENDERS.filter((name) => wanted.includes(name)) };
}

/** The per-round ratio of two contenders, or undefined if either has no result. */
export function ratioOf({ rounds }: Comparison, of: Contender, to: Contender): Summary | undefined {
  const [values, bases] = [rounds[of], rounds[to]];
  return values && bases && ratios(values, bases);
}
