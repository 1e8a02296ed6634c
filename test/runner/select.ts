// Selects suites from the command line, and assigns tests to suites.
import { hasKvm, type HostKernel } from '../host-vm/host-vm.js';
import { ALL_SUITES, GATE, SEARCH_SUITES } from './release.js';
import { CORE_SUITE, DEFAULT_SUITE, LONG_SUITES, type Suite } from './suites.js';

export const SUITES = [DEFAULT_SUITE, CORE_SUITE, ...LONG_SUITES, ...SEARCH_SUITES];

export class UsageError extends Error {}

/** The named suites in table order, or all long suites if `names` is empty. */
export function longSuites(names: readonly string[]): Suite[] {
  if (names.length === 0) return [...LONG_SUITES];
  const known = SUITES.map(({ name }) => name);
  const unknown = names.find((name) => !known.includes(name));
  if (unknown !== undefined) {
    throw new UsageError(`unknown suite "${unknown}"; choose from: ${known.join(', ')}`);
  }
  return SUITES.filter(({ name }) => names.includes(name));
}

/** The suites that names, `--release` and `--all` select. `--all` includes the tests of every other suite. */
export function selectSuites(words: readonly string[]): Suite[] {
  const named = longSuites(
    words.filter((word) => word !== '--all').flatMap((word) => (word === '--release' ? GATE : word)),
  );
  return words.includes('--all') ? [...ALL_SUITES] : named;
}

/** The suite with the longest prefix of `test`. */
export function suiteOf(kind: 'qemu' | 'vitest', test: string): Suite | undefined {
  return SUITES.flatMap((suite) => (suite[kind] ?? []).map((prefix) => ({ suite, prefix })))
    .filter(({ prefix }) => test.startsWith(prefix))
    .sort((a, b) => b.prefix.length - a.prefix.length)[0]?.suite;
}

/** Whether `suite` owns or repeats the test. */
export function runsTest(suite: Suite, kind: 'qemu' | 'vitest', test: string): boolean {
  return suiteOf(kind, test) === suite || (suite.repeats ?? []).some((prefix) => test.startsWith(prefix));
}

/** The kernel of the host VM in which the suite's QEMU tests run, or undefined if they run on this machine. */
export function hostVmKernel({ kvm }: Suite, machineHasKvm = hasKvm()): HostKernel | undefined {
  if (kvm === undefined) return undefined;
  return kvm.kernel ?? (machineHasKvm ? undefined : 'debian-13');
}
