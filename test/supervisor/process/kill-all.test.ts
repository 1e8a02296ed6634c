// A process blocked in the kernel exits late after SIGKILL. Waiting for it avoids fencing the node.
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { execa } from 'execa';
import { expect, onTestFinished, test, vi } from 'vitest';
import { monotonic } from '../../../src/common/clock.js';
import { pathsOf, type ResourcePaths } from '../../../src/common/paths.js';
import { identify, type ProcessIdentity } from '../../../src/common/process-identity.js';
import { storageDaemons, writeProcessRecord } from '../../../src/state/process-record.js';
import { killAll } from '../../../src/supervisor/process/kill-all.js';

vi.mock('../../../src/common/limits.js', async (original) => {
  const { limits } = await original<typeof import('../../../src/common/limits.js')>();
  return { limits: { ...limits, kill_ms: 200 } };
});

vi.mock('node:fs/promises', async (original) => {
  const real = await original<typeof import('node:fs/promises')>();
  return { ...real, rm: vi.fn(real.rm) };
});

/** Records a process that receives no signals and exits after `seconds`. */
async function held(
  seconds: number,
  promoted = false,
): Promise<{ paths: ResourcePaths; qemu: ProcessIdentity }> {
  const folder = await mkdtemp('/tmp/kemari-held-');
  const child = execa('sleep', [String(seconds)], { reject: false });
  const ignored = vi.spyOn(process, 'kill').mockReturnValue(true);
  onTestFinished(async () => {
    ignored.mockRestore();
    await child;
    await rm(folder, { recursive: true, force: true });
  });
  const qemu = identify(child.pid ?? 0);
  if (!qemu) throw new Error('sleep cannot be run');
  const paths = pathsOf('vm1', {
    KEMARI_RUN_DIR: `${folder}/run`,
    KEMARI_STATE_DIR: `${folder}/state`,
    KEMARI_LOG_DIR: `${folder}/log`,
  });
  await mkdir(paths.run_dir, { recursive: true });
  await writeProcessRecord(paths, { engine: qemu, promoted });
  return { paths, qemu };
}

test('a stop waits until its deadline', async () => {
  const { paths } = await held(1.5);
  await killAll(paths, undefined, monotonic() + 10_000);
});

test('a stop that times out names the remaining processes', async () => {
  const { paths, qemu } = await held(3);
  await expect(killAll(paths, undefined, monotonic() + 500)).rejects.toThrow(`processes ${qemu.pid} of vm1`);
});

test('a stop on the primary gives up early, because a failover is waiting', async () => {
  const { paths, qemu } = await held(3, true);
  await expect(killAll(paths, undefined, monotonic() + 10_000)).rejects.toThrow(
    `processes ${qemu.pid} of vm1`,
  );
});

const notEmpty = Object.assign(new Error('directory not empty'), { code: 'ENOTEMPTY' });

test('a stop kills a supervisor that starts while the run directory is being removed', async () => {
  const { paths } = await held(1);
  vi.restoreAllMocks();
  let supervisor: Promise<unknown> | undefined;
  vi.mocked(rm).mockImplementationOnce(async () => {
    const child = execa('bash', ['-c', 'echo; read -t 20', 'supervise', paths.run_dir], { reject: false });
    supervisor = child;
    await once(child.stdout, 'data');
    throw notEmpty;
  });
  await killAll(paths, undefined, monotonic() + 10_000);
  expect(await supervisor).toMatchObject({ signal: 'SIGKILL' });
  expect(existsSync(paths.run_dir)).toBe(false);
});

test('a stop does not repeat the removal after its deadline', async () => {
  const { paths } = await held(1);
  await writeProcessRecord(paths, { promoted: false });
  vi.mocked(rm).mockRejectedValueOnce(notEmpty);
  await expect(killAll(paths, undefined, monotonic())).rejects.toBe(notEmpty);
});

test('finds a storage daemon that outlived its engine, and ignores a reused pid', async () => {
  const { paths, qemu } = await held(1);
  const file = `${paths.run_dir}/disk-3.pid`;
  const daemon = execa('bash', ['-c', 'sleep 1; true', 'qemu-storage-daemon', '--pidfile', file]);
  await writeFile(file, `${daemon.pid}\n`);
  await writeFile(`${paths.run_dir}/disk-4.pid`, `${qemu.pid}\n`);
  expect(await storageDaemons(paths)).toEqual([identify(daemon.pid ?? 0)]);
  await daemon;
  expect(await storageDaemons(paths)).toEqual([]);
});
