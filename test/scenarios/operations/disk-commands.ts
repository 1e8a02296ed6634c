// Shared steps of the tests for backup, restore, verify and invalidate.
import { expect } from 'vitest';
import type { ExecResult } from '../../lab/place.js';
import { RESOURCE, type ProtectedGuest } from '../protected-guest.js';

export const SLOW = { timeout_ms: 300_000 };

/** Runs `kemari COMMAND vm1 ARGUMENTS` and logs its output, which the manual quotes. */
export async function kemari(
  guest: ProtectedGuest,
  node: string,
  command: string,
  ...more: string[]
): Promise<ExecResult> {
  const line = ['kemari', command, RESOURCE, ...more];
  const result = await guest.lab.exec(node, line, SLOW);
  console.log([`${node}# ${line.join(' ')}`, result.stderr, result.stdout].filter(Boolean).join('\n'));
  return result;
}

/** Returns the JSON output of a command that must succeed. */
export function outputOf({ exit_code, stdout, stderr }: ExecResult): Record<string, unknown> {
  expect(exit_code, stderr).toBe(0);
  return JSON.parse(stdout) as Record<string, unknown>;
}

export function expectRefusal({ exit_code, stderr }: ExecResult, message: string | RegExp): void {
  expect(stderr).toMatch(message);
  expect(exit_code).toBe(1);
}

/** Runs `pcs resource ACTION vm1-clone ARGUMENTS` and waits for the cluster to carry it out. */
export async function pcsResource(guest: ProtectedGuest, action: string, ...more: string[]): Promise<void> {
  await guest.lab.node('n1').run(['pcs', 'resource', action, `${RESOURCE}-clone`, ...more]);
  await guest.lab.settled(SLOW.timeout_ms);
}

export async function exists(guest: ProtectedGuest, node: string, path: string): Promise<boolean> {
  return (await guest.lab.exec(node, ['test', '-e', path])).exit_code === 0;
}
