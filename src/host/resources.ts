import { open, readFile } from 'node:fs/promises';
import { messageOf, systemCodeOf } from '../common/error.js';

/** The memory that can be allocated without swapping, in MiB. Undefined if /proc/meminfo does not say. */
export async function availableMemoryMib(): Promise<number | undefined> {
  const info = await readFile('/proc/meminfo', 'utf8').catch(() => '');
  const kib = /^MemAvailable:\s+(\d+) kB$/m.exec(info)?.[1];
  return kib === undefined ? undefined : Math.floor(Number(kib) / 1024);
}

/** Returns why KVM cannot be used, or null. The engine's own check at start is more thorough. */
export async function kvmProblem(): Promise<string | null> {
  const cpus = await readFile('/proc/cpuinfo', 'utf8').catch(() => '');
  if (!/^flags\s*:.*\b(?:vmx|svm)\b/m.test(cpus)) return 'the CPU offers no hardware virtualization';
  try {
    await (await open('/dev/kvm', 'r+')).close();
    return null;
  } catch (error) {
    return `failed to open /dev/kvm (${systemCodeOf(error) ?? messageOf(error)})`;
  }
}
