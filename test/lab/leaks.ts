// Detects processes, mounts and files that a test cluster has leaked.
import { existsSync } from 'node:fs';
import { readFile, readdir, readlink } from 'node:fs/promises';
import { expect } from 'vitest';

/**
 * Returns the command lines of all processes that have `run` in their arguments or mounts. A confined QEMU sees no mounts, so
 * the search includes every process in the same mount namespace.
 */
export async function processesOf(run: string): Promise<string[]> {
  const processes: { line: string; namespace: string; is_mounted: boolean }[] = [];
  for (const pid of (await readdir('/proc')).filter((name) => /^\d+$/.test(name))) {
    const [line = '', mounts = ''] = await Promise.all(
      ['cmdline', 'mountinfo'].map((file) => readFile(`/proc/${pid}/${file}`, 'utf8').catch(() => '')),
    );
    const namespace = await readlink(`/proc/${pid}/ns/mnt`).catch(() => pid);
    processes.push({ line, namespace, is_mounted: mounts.includes(run) });
  }
  const namespaces = new Set(processes.filter((one) => one.is_mounted).map((one) => one.namespace));
  return processes
    .filter(({ line, namespace }) => line.includes(run) || namespaces.has(namespace))
    .map(({ line }) => line.replaceAll('\0', ' '));
}

export async function expectNoLeaks(run: string): Promise<void> {
  expect(existsSync(run)).toBe(false);
  expect(await readFile('/proc/self/mountinfo', 'utf8')).not.toContain(run);
  expect(await processesOf(run)).toEqual([]);
}
