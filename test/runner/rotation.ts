// Selects the suites of `npm run test:long -- --oldest MINUTES`.
import type { Durations } from './durations.js';
import { wallTimeOf, type Work } from './plan.js';
import { UsageError } from './select.js';

/** The time that a suite without a recorded duration is assumed to take. */
const UNMEASURED_MINUTES = 15;

/** @param words the arguments that select suites, which must be only `--oldest MINUTES` */
export function parseMinutes(words: readonly string[]): number {
  const minutes = /^--oldest[ =]([1-9]\d{0,3})$/.exec(words.join(' '))?.[1];
  if (minutes !== undefined) return Number(minutes);
  throw new UsageError(
    `cannot select suites with "${words.join(' ')}"; give --oldest 1 to 9999 minutes and no other selection, as in "--oldest 60"`,
  );
}

/** Takes the suites in the order of their last pass, and leaves out each one that no longer fits into `minutes`. */
export function oldestWithin(minutes: number, works: readonly Work[], passes: Durations): Work[] {
  const lastPass = ({ suite }: Work): string => passes[suite.name]?.time ?? '';
  const minutesOf = (some: readonly Work[]): number => {
    const time = wallTimeOf(some, passes);
    return time.minutes + time.unmeasured * UNMEASURED_MINUTES;
  };
  const selected: Work[] = [];
  for (const work of works.toSorted((a, b) => lastPass(a).localeCompare(lastPass(b))))
    if (minutesOf([...selected, work]) <= minutes) selected.push(work);
  if (selected.length > 0) return selected;
  const shortest = Math.min(...works.map((work) => minutesOf([work])));
  throw new UsageError(`no suite fits into ${minutes} min; use "--oldest ${shortest}" or more`);
}
