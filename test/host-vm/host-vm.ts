// Decides whether KVM tests need the host VM, and builds the command lines that start it.
import { accessSync, constants, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { PROJECT } from '../lab/project.js';

/** The Debian release whose kernel the host VM boots. */
export type HostKernel = 'debian-12' | 'debian-13';

/** Whether this process runs in the host VM. */
export const isInHostVm = (): boolean => process.env['KEMARI_IN_HOST_VM'] !== undefined;

/** Whether the CPU has hardware virtualization. Some hosts have a /dev/kvm without it, which cannot boot Linux. */
export const hasVirtualization = (cpuinfo: string): boolean =>
  /^flags\s*:.* (?:vmx|svm)(?: |$)/m.test(cpuinfo);

/** Whether this machine's KVM can boot Linux. */
export function hasKvm(): boolean {
  try {
    accessSync('/dev/kvm', constants.R_OK | constants.W_OK);
  } catch {
    return false;
  }
  return hasVirtualization(readFileSync('/proc/cpuinfo', 'utf8'));
}

/** The command line that runs `command` in the host VM. `options` are those of run.sh. */
export function inHostVm(command: readonly string[], options: readonly string[] = []): string[] {
  return ['bash', join(PROJECT, 'test/host-vm/run.sh'), ...options, '--', ...command];
}

/** The command line that runs a Rust test binary in the host VM. Append the binary's arguments. */
export function cargoTestInHostVm(
  kernel: HostKernel,
  target: readonly string[],
  slowdown = 1,
  memory_mib?: number,
): string[] {
  // The timeout covers a whole suite, and `kvm` can take more than an hour on a slow machine.
  const options = ['--kernel', kernel, '--timeout', '10800', '--slowdown', String(slowdown)];
  if (memory_mib !== undefined) options.push('--memory', String(memory_mib));
  return ['bash', join(PROJECT, 'test/host-vm/cargo-test.sh'), ...target, ...options, '--'];
}
