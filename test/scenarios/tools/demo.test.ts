// The demo must clean up after an interrupt or a failure.
import { mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { execa } from 'execa';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { PROJECT } from '../../lab/project.js';
import { expectNoLeaks, processesOf } from '../../lab/leaks.js';
import { waitFor } from '../../lab/wait-for.js';

const GUEST_RUNS = 'send requests to the protected guest';
let folder: string;

beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'kemari-demo-'));
});
afterEach(() => rm(folder, { recursive: true, force: true }));

/** Starts the demo with its run folder under `folder`; returns when its guest is protected. */
async function startDemo() {
  const child = execa(process.execPath, [join(PROJECT, 'test/runner/bundled.mjs'), 'demo', '--json'], {
    env: { TMPDIR: folder },
    all: true,
    reject: false,
    forceKillAfterDelay: false,
  });
  let output = '';
  child.all.on('data', (text: Buffer) => (output += text.toString()));
  await waitFor('the guest to be protected', () => output.includes(GUEST_RUNS), { timeout_ms: 180_000 });
  const name = (await readdir(folder)).find((entry) => entry.startsWith('kemari-lab-'));
  if (name === undefined) throw new Error(`no lab in ${folder}:\n${output}`);
  return { child, run: join(folder, name) };
}

test('the demo cleans up after Ctrl-C', async () => {
  const links = (await execa('ip', ['-brief', 'link'])).stdout;
  const { child, run } = await startDemo();
  expect((await processesOf(run)).join('\n')).toMatch(
    /qemu-system(?:.|\n)*pacemaker|pacemaker(?:.|\n)*qemu-system/,
  );
  child.kill('SIGINT');
  const { exitCode, all } = await child;
  expect(exitCode, all).toBe(130);
  expect(all).toContain('SIGINT: cleaning up');
  await expectNoLeaks(run);
  expect((await execa('ip', ['-brief', 'link'])).stdout).toBe(links);
});

test('a failed demo reports the error and leaves no process running', async () => {
  const { child, run } = await startDemo();
  // Kill both hosts so that the demo cannot continue.
  const hub = (await execa('ps', ['-eo', 'pid=,args='])).stdout
    .split('\n')
    .filter((line) => line.includes(`hub.sh ${run}`))
    .map((line) => Number.parseInt(line, 10));
  expect(hub.length).toBeGreaterThan(0);
  for (const pid of hub) process.kill(pid, 'SIGKILL');
  const { exitCode, all } = await child;
  expect(exitCode, all).toBe(1);
  expect(all).toMatch(/the demo failed/);
  expect(JSON.parse(all.trim().split('\n').at(-1) ?? '')).toHaveProperty('failed');
  expect(await processesOf(run)).toEqual([]);
});
