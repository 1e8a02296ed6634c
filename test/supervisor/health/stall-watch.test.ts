import { execa } from 'execa';
import { expect, onTestFinished, test } from 'vitest';
import { identify, threadsOf, type ProcessIdentity } from '../../../src/common/process-identity.js';
import type { EngineStatus } from '../../../src/engine/messages.js';
import { childrenOf } from '../../../src/state/process-record.js';
import { StallWatch } from '../../../src/supervisor/health/stall-watch.js';
import { status } from '../../fixtures/evidence.js';

const HEALTHY = status({ role: 'primary', disks_busy: false });
const WAITING = { ...HEALTHY, data_thread_idle_ms: 5000 };
const POLL = { timeout: 20_000, interval: 10 };

/**
 * `sleep` stands for the engine, and its child for QEMU. That child computes without end. A shell would wake up when its
 * child stops, and count as being at work.
 */
async function spawnProcesses(): Promise<{
  readonly engine: ProcessIdentity;
  readonly qemu: ProcessIdentity;
}> {
  const shell = execa('sh', ['-c', 'while :; do :; done & exec sleep 600'], {
    detached: true,
    reject: false,
  });
  const engine = identify(shell.pid ?? 0);
  if (!engine) throw new Error('failed to start the shell');
  onTestFinished(() => void process.kill(-engine.pid, 'SIGKILL'));
  await expect.poll(() => threadsOf(engine), POLL).toMatchObject([{ name: 'sleep', state: 'S' }]);
  await expect.poll(() => childrenOf(engine.pid), POLL).toHaveLength(1);
  const [qemu = engine] = await childrenOf(engine.pid);
  return { engine, qemu };
}

test('a data thread that waits for a busy QEMU is slow, and one that waits for a stopped QEMU hangs', async () => {
  const { engine, qemu } = await spawnProcesses();
  const watch = new StallWatch();
  let answer: EngineStatus = WAITING;
  const check = () => watch.check({ engine, status: () => Promise.resolve(answer) });
  for (let count = 0; count < 5; count += 1)
    expect(await check()).toMatchObject({ is_suspect: true, hang: undefined });
  process.kill(qemu.pid, 'SIGSTOP');
  await expect.poll(() => threadsOf(qemu)[0]?.state, POLL).toBe('T');
  expect([(await check()).hang, (await check()).hang]).toEqual([undefined, 'data-thread']);
  answer = HEALTHY;
  expect(await check()).toMatchObject({ is_suspect: false, hang: undefined });
});

test('an engine that sleeps without an answer hangs, although its QEMU runs', async () => {
  const { engine } = await spawnProcesses();
  const watch = new StallWatch();
  await watch.check({ engine, status: () => Promise.resolve(HEALTHY) });
  let requests = 0;
  let reply: (answer: EngineStatus) => void = () => undefined;
  const silent = (): Promise<EngineStatus> => {
    requests += 1;
    return new Promise((resolve) => (reply = resolve));
  };
  const hang = async () => (await watch.check({ engine, status: silent })).hang;
  await expect.poll(hang, POLL).toBe('engine');
  expect(requests).toBe(1);
  const lastCheck = hang();
  reply(HEALTHY);
  expect(await lastCheck).toBeUndefined();
});
