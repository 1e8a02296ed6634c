import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterEach, expect, onTestFinished, test, vi } from 'vitest';
import { limits } from '../../../src/common/limits.js';
import { isReachable } from '../../../src/host/reachable.js';
import { ReplicaWatch } from '../../../src/supervisor/health/replica-watch.js';

afterEach(() => {
  vi.useRealTimers();
});

test('QEMU is checked periodically only while in sync, and a failed check does not throw', () => {
  vi.useFakeTimers();
  const checkGuest = vi.fn(() => Promise.reject(new Error('no answer')));
  const watch = new ReplicaWatch([], vi.fn());
  const after = (ms: number, state: 'in-sync' | 'protected' | 'empty') => {
    vi.advanceTimersByTime(ms);
    watch.check({ checkGuest }, { state });
    return checkGuest.mock.calls.length;
  };
  expect(after(limits.replica_check_ms - 1, 'in-sync')).toBe(0);
  expect(after(1, 'protected')).toBe(0);
  expect(after(0, 'empty')).toBe(0);
  expect(after(0, 'in-sync')).toBe(1);
  expect(after(1000, 'in-sync')).toBe(1);
  expect(after(limits.replica_check_ms, 'in-sync')).toBe(2);
});

test('a secondary detects the loss and the recovery of a shared disk', async () => {
  vi.useFakeTimers({ toFake: ['hrtime'] });
  const folder = await mkdtemp('/tmp/kemari-watch-');
  onTestFinished(() => rm(folder, { recursive: true }));
  const disk = join(folder, 'vm1.img');
  const report = vi.fn();
  const watch = new ReplicaWatch([disk], report);
  const session = { checkGuest: () => Promise.resolve() };
  const check = async (state: 'in-sync' | 'solo') => {
    report.mockClear();
    vi.advanceTimersByTime(limits.replica_check_ms);
    watch.check(session, { state });
    await vi.waitFor(() => {
      expect(report).toHaveBeenCalled();
    });
    return report.mock.calls[0]?.[0] as string | null;
  };
  expect(await check('in-sync')).toBe(`guest disk ${disk} cannot be reached on this host`);
  await writeFile(disk, '');
  expect(await check('in-sync')).toBeNull();
  await rm(disk);
  // A primary detects disk faults through its own writes.
  expect(await check('solo')).toBeNull();
});

test('a secondary checks the login of a base image', async () => {
  vi.useFakeTimers({ toFake: ['hrtime'] });
  const portal = { host: '127.0.0.1', port: 1 };
  const base = {
    kind: 'iscsi',
    portal,
    target: 'iqn.2026-01.a:b',
    lun: 1,
    initiator: 'iqn.2026-01.a:c',
  } as const;
  const source = { kind: 'local', path: '/srv/vda.qcow2' } as const;
  const trouble = new Promise((report) => {
    const watch = new ReplicaWatch([], report, () =>
      Promise.resolve([{ source, format: 'qcow2', backing: [{ source: base, format: 'raw' }] }]),
    );
    vi.advanceTimersByTime(limits.replica_check_ms);
    watch.check({ checkGuest: () => Promise.resolve() }, { state: 'in-sync' });
  });
  expect(await trouble).toBe(
    'guest disk iscsi://127.0.0.1:1/iqn.2026-01.a:b/1 cannot be reached on this host',
  );
});

test('an NBD export without a server is unreachable', async () => {
  expect(await isReachable('nbd://127.0.0.1:1/')).toBe(false);
});
