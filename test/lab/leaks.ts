// Detects processes, mounts and files that a test cluster has leaked.
import { existsSync } from 'node:fs';
import { readFile, readdir } from 'node:fs/promises';
import { expect } from 'vitest';

/** Returns the command lines of all processes that have `run` in their arguments or mounts. */
export async function processesOf(run: string): Promise<string[]> {
  const found: string[] = [];
  for (const pid of (await readdir('/proc')).filter((name) => /^\d+$/.test(name))) {
    const [line = '', mounts = ''] = await Promise.all(
      ['cmdline', 'mountinfo'].map((file) => readFile(`/proc/${pid}/${file}`, 'utf8').catch(() => '')),
    );
    if (line.includes(run) || mounts.includes(run)) found.push(line.replaceAll('\0', ' '));
  }
  return found;
}

export async function expectNoLeaks(run: string): Promise<void> {
  expect(existsSync(run)).toBe(false);
  expect(await readFile('/proc/self/mountinfo', 'utf8')).not.toContain(run);
  expect(await processesOf(run)).toEqual([]);
}
