// Selects suites from the command line, and assigns tests to suites.
import { hasKvm, type HostKernel } from '../host-vm/host-vm.js';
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

/** Whether `suite` owns the QEMU test, or repeats it under KVM. */
export function runsQemuTest(suite: Suite, test: string): boolean {
  return (
    suiteOf('qemu', test) === suite || (suite.kvm?.repeats ?? []).some((prefix) => test.startsWith(prefix))
  );
}

/** The kernel of the host VM in which the suite's QEMU tests run, or undefined if they run on this machine. */
export function hostVmKernel({ kvm }: Suite, machineHasKvm = hasKvm()): HostKernel | undefined {
  if (kvm === undefined) return undefined;
  return kvm.kernel ?? (machineHasKvm ? undefined : 'debian-13');
}
