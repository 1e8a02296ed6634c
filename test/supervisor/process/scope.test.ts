import { mkdir, mkdtemp, rm } from 'node:fs/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import { limits } from '../../../src/common/limits.js';
import { hostSystemd, joinScope, setCpuWeight, type Systemd } from '../../../src/supervisor/process/scope.js';

const OUTSIDE = '0::/system.slice/pacemaker.service\n';
const INSIDE = '0::/machine.slice/kemari-vm1.scope\n';
const [START, ATTACH] = ['StartTransientUnit', 'AttachProcessesToUnit'];

/** A systemd that refuses its first `refusals` calls. It moves the process two polls after a successful call. */
function mock(refusals: number, cgroup = OUTSIDE): Systemd & { readonly methods: string[] } {
  const methods: string[] = [];
  let polls = 0;
  return {
    methods,
    call([method = '']) {
      methods.push(method);
      return methods.length > refusals ? Promise.resolve() : Promise.reject(new Error(`${method} refused`));
    },
    cgroups: () => Promise.resolve(methods.length > refusals && ++polls > 2 ? INSIDE : cgroup),
  };
}

test.for([
  ['a first supervisor creates the scope', 0, [START]],
  ['a replacement joins the existing scope', 1, [START, ATTACH]],
  ['a restart waits until the previous scope is gone', 2, [START, ATTACH, START]],
] as const)('%s', async ([, refusals, methods]) => {
  const systemd = mock(refusals);
  expect(await joinScope('vm1', systemd)).toBeUndefined();
  expect(systemd.methods).toEqual(methods);
  expect(await systemd.cgroups()).toBe(INSIDE);
});

test('systemd stops the scope before the network, and waits for a guest shutdown', async () => {
  const systemd = mock(0);
  const call = vi.spyOn(systemd, 'call');
  await joinScope('vm1', systemd);
  const method = call.mock.calls[0]?.[0].join(' ') ?? '';
  expect(method).toMatch(/ After as 4 \S+ network.target \S+ corosync.service /);
  expect(Number(/TimeoutStopUSec t (\d+)/.exec(method)?.[1])).toBeGreaterThan(
    limits.sigterm_shutdown_ms * 1000,
  );
});

test('a supervisor that the engine respawned is already in the scope', async () => {
  const systemd = mock(0, INSIDE);
  expect(await joinScope('vm1', systemd)).toBeUndefined();
  expect(systemd.methods).toEqual([]);
});

test('the first error is reported if systemd keeps refusing', async () => {
  expect(await joinScope('vm1', mock(Infinity), 1000)).toBe(`${START} refused`);
});

test('only a host that systemd has booted uses scopes', async () => {
  const run = await mkdtemp('/tmp/kemari-scope-');
  onTestFinished(() => rm(run, { recursive: true }));
  const env = { KEMARI_RUN_DIR: `${run}/kemari` };
  expect(hostSystemd(env)).toBeUndefined();
  await mkdir(`${run}/systemd/system`, { recursive: true });
  expect(hostSystemd(env)).toBeDefined();
});

test('shares become the weight of the scope, and a host without systemd gives a reason', async () => {
  const calls: (readonly string[])[] = [];
  const systemd = { ...mock(0), call: (method: readonly string[]) => Promise.resolve(calls.push(method)) };
  expect(await setCpuWeight('vm1', systemd, 2048)).toBeUndefined();
  expect(calls.flat().join(' ')).toBe('SetUnitProperties sba(sv) kemari-vm1.scope true 1 CPUWeight t 2048');
  expect(await setCpuWeight('vm1', undefined, 2048)).toMatch(/systemd/);
});
