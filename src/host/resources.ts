import { open, readFile, statfs } from 'node:fs/promises';
import { bounded } from '../common/bounded.js';
import { messageOf, systemCodeOf } from '../common/error.js';
import { limits } from '../common/limits.js';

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

/** The space for new files in a directory. Undefined if the directory does not exist or does not answer. */
export async function freeBytes(path: string): Promise<number | undefined> {
  const found = await bounded(`checking ${path}`, statfs(path), limits.mounts_ms).catch(() => undefined);
  // A file system without a limit on inodes reports none.
  return found && (found.files > 0 && found.ffree === 0 ? 0 : found.bavail * found.bsize);
}
