import { execa } from 'execa';
import { expect, onTestFinished, test } from 'vitest';
import { awaitExit, identify, isAlive, killAndWait } from '../../src/common/process-identity.js';
import { readFileSync } from 'node:fs';
import { eventually } from '../fixtures/eventually.js';

function started(file: string, args: readonly string[]): number {
  const child = execa(file, args, { reject: false });
  onTestFinished(() => {
    child.kill('SIGKILL');
  });
  if (child.pid === undefined) throw new Error(`${file} cannot be run`);
  return child.pid;
}

function stateOf(pid: number): string | undefined {
  return /\) (\S)/.exec(readFileSync(`/proc/${pid}/stat`, 'latin1'))?.[1];
}

function statOf(pid: number): readonly string[] {
  try {
    return readFileSync(`/proc/${pid}/stat`, 'latin1').split(' ');
  } catch {
    return [];
  }
}

const residentPages = (pid: number): number => Number(statOf(pid)[23] ?? 0);
const flagsOf = (pid: number): number => Number(statOf(pid)[8] ?? 0);

test('a process is alive until its last thread exits', async () => {
  // 60 is exit(2) on x86-64: of this one thread, without the group.
  const pid = started('perl', ['-Mthreads', '-e', 'threads->create(sub { sleep 3600 }); syscall(60, 0);']);
  await eventually('the first thread is a zombie', () => stateOf(pid) === 'Z');
  const identity = identify(pid);
  expect(identity).toBeDefined();
  if (!identity) return;
  expect(isAlive(identity)).toBe(true);
  expect(await killAndWait([identity])).toEqual([]);
  expect(isAlive(identity)).toBe(false);
});

test.for([0, 60_000])('a process that releases its memory is no survivor after %i ms', async (exiting_ms) => {
  const pid = started('perl', ['-e', '$memory = "x" x 5e8; print "there\\n"; sleep 3600']);
  await eventually('it has the memory', () => stateOf(pid) === 'S' && residentPages(pid) > 100_000);
  const identity = identify(pid);
  if (!identity) throw new Error('it has ended');
  process.kill(pid, 'SIGKILL');
  // Wait for PF_EXITING (field 9 of /proc/PID/stat), unless the process has already exited.
  while (isAlive(identity) && (flagsOf(pid) & 4) === 0);
  expect(await awaitExit([identity], 0, exiting_ms)).toEqual([]);
  if (exiting_ms > 0) expect(isAlive(identity)).toBe(false);
});

test('a pid with another start time is another process', async () => {
  const pid = started('sleep', ['3600']);
  const identity = identify(pid);
  expect(identity && isAlive(identity)).toBe(true);
  const other = { pid, start_time: (identity?.start_time ?? 0) - 1 };
  expect(isAlive(other)).toBe(false);
  expect(await killAndWait([other])).toEqual([]);
  expect(identity && isAlive(identity)).toBe(true);
});
