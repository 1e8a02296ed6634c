// Selects suites from the command line, and assigns tests to suites.
import { DEFAULT_SUITE, LONG_SUITES, type Suite } from './suites.js';

export const SUITES = [DEFAULT_SUITE, ...LONG_SUITES];

export class UsageError extends Error {}

/** The named long suites in table order, or all of them if `names` is empty. */
export function longSuites(names: readonly string[]): Suite[] {
  const known = LONG_SUITES.map(({ name }) => name);
  const unknown = names.find((name) => !known.includes(name));
  if (unknown !== undefined) {
    throw new UsageError(`unknown suite "${unknown}"; choose from: ${known.join(', ')}`);
  }
  return LONG_SUITES.filter(({ name }) => names.length === 0 || names.includes(name));
}

/** The suite with the longest prefix of `test`. */
export function suiteOf(kind: 'qemu' | 'vitest', test: string): Suite | undefined {
  return SUITES.flatMap((suite) => (suite[kind] ?? []).map((prefix) => ({ suite, prefix })))
    .filter(({ prefix }) => test.startsWith(prefix))
    .sort((a, b) => b.prefix.length - a.prefix.length)[0]?.suite;
}
