import { readFileSync } from 'node:fs';
import * as v from 'valibot';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { limits } from '../../../src/common/limits.js';
import type { UnmetNeed } from '../../../src/config/check-need.js';
import { engineSpec } from '../../../src/config/engine-spec.js';
import type { MachineSpec } from '../../../src/config/machine-spec.js';
import type { Need } from '../../../src/config/promotion-needs.js';
import type { EngineStatus } from '../../../src/engine/messages.js';
import { ReplicaWatch } from '../../../src/supervisor/health/replica-watch.js';

const sample = v.parse(engineSpec, JSON.parse(readFileSync('test/contract/spec/engine.json', 'utf8')));
const machine: MachineSpec = {
  ...sample.machine,
  disks: [],
  cdroms: [{ bus: 'ide', medium: '/a.iso', properties: {} }],
  vnc: { address: '127.0.0.1', port: 5900 },
};
const LOST = { is_fatal: true, reason: 'it is lost' };

beforeEach(() => {
  vi.useFakeTimers();
});
afterEach(() => {
  vi.useRealTimers();
});

function watchWith(result: (need: Need) => Promise<UnmetNeed | undefined>) {
  const checker = { check: vi.fn(result), forgetFiles: vi.fn() };
  const onChange = vi.fn();
  const checkGuest = vi.fn(() => Promise.reject(new Error('no answer')));
  const log = { info: vi.fn(), warn: vi.fn(), error: vi.fn() };
  const watch = new ReplicaWatch({ readMachine: () => Promise.resolve(machine), onChange, log, checker });
  const after = async (ms: number, state: EngineStatus['state'], drives?: EngineStatus['drives']) => {
    await vi.advanceTimersByTimeAsync(ms);
    watch.check({ checkGuest }, { state, drives });
    await vi.advanceTimersByTimeAsync(0);
    return watch.readiness;
  };
  return { watch, after, checker, onChange, checkGuest };
}

test('a new replica is ready only after its own check, which begins with the initial sync', async () => {
  const { after, onChange } = watchWith(
    () =>
      new Promise((resolve) => {
        setTimeout(resolve, 2000, undefined);
      }),
  );
  expect(await after(0, 'receiving')).toBe('unchecked');
  expect(await after(1000, 'in-sync')).toBe('unchecked');
  expect(onChange).not.toHaveBeenCalled();
  expect(await after(1000, 'in-sync')).toBe('ready');
  expect(onChange).toHaveBeenCalledOnce();
  // Two switchovers.
  await after(0, 'protected');
  expect(await after(0, 'in-sync')).toBe('unchecked');
  expect(await after(2000, 'in-sync')).toBe('ready');
});

test('the needs and QEMU are checked once in each interval, and only on a secondary', async () => {
  const { after, checker, checkGuest } = watchWith(() => Promise.resolve(undefined));
  const calls = () => [checker.check.mock.calls.length, checkGuest.mock.calls.length];
  await after(limits.replica_check_ms, 'protected');
  await after(limits.replica_check_ms, 'empty');
  expect(calls()).toEqual([0, 0]);
  await after(0, 'in-sync');
  await after(limits.replica_check_ms - 1, 'in-sync');
  expect(calls()).toEqual([1, 0]);
  await after(1, 'in-sync');
  expect(calls()).toEqual([3, 1]);
});

test('a loss and its repair are reported, and a promotion clears the report', async () => {
  let unmet: UnmetNeed | undefined = LOST;
  const { watch, after } = watchWith(({ kind }) => Promise.resolve(kind === 'medium' ? unmet : undefined));
  expect([await after(0, 'in-sync'), watch.problem]).toEqual(['unready', LOST.reason]);
  unmet = undefined;
  expect(await after(limits.replica_check_ms, 'in-sync')).toBe('ready');
  unmet = LOST;
  expect(await after(limits.replica_check_ms, 'in-sync')).toBe('unready');
  await after(0, 'solo');
  expect(watch.problem).toBeUndefined();
});

test('a hung check makes the replica unready and is not started again', async () => {
  const { watch, after, checker } = watchWith(() => new Promise(() => undefined));
  await after(0, 'in-sync');
  await after(limits.replica_check_ms, 'in-sync');
  await after(limits.replica_check_ms, 'in-sync');
  expect(watch.problem).toBe('the CD-ROM image /a.iso does not answer on this host');
  expect(checker.check.mock.calls.map(([{ kind }]) => kind)).toEqual(['medium', 'display']);
});

test('a need without which the guest resumes is only a warning', async () => {
  const taken = { is_fatal: false, reason: 'the port is in use' };
  const { watch, after } = watchWith(({ kind }) => Promise.resolve(kind === 'display' ? taken : undefined));
  await after(0, 'in-sync');
  expect([await after(limits.replica_check_ms, 'in-sync'), watch.warning]).toEqual(['ready', taken.reason]);
});

test('the check follows kemari media', async () => {
  const { after } = watchWith(({ name }) => Promise.resolve(name.includes('/b.iso') ? LOST : undefined));
  const drive = (medium: string | null) => [{ kind: 'cdrom', name: 'hdc', medium } as const];
  expect(await after(0, 'in-sync', drive('/b.iso'))).toBe('unready');
  expect(await after(limits.replica_check_ms, 'in-sync', drive(null))).toBe('ready');
});
