import { mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import { monotonic } from '../../src/common/clock.js';
import { limits } from '../../src/common/limits.js';
import {
  holdMaintenance,
  maintenanceLease,
  releaseMaintenance,
} from '../../src/pacemaker/node-maintenance.js';
import { deleteAttribute, requireAttribute, setAttribute, tool } from '../../src/pacemaker/tools.js';

vi.mock('../../src/common/clock.js');
vi.mock('../../src/pacemaker/tools.js');

/** The transient attribute. */
let value: string | undefined;
let root: string;
const vm = (resource: string) => ({ resource, run_dir: join(root, resource) });
const hold = (resource = 'vm1') => holdMaintenance(vm(resource), 'n1');
const release = (resource = 'vm1') => releaseMaintenance(vm(resource), 'n1');

beforeEach(async () => {
  value = undefined;
  root = await mkdtemp(join(tmpdir(), 'kemari-maintenance-'));
  onTestFinished(() => rm(root, { recursive: true }));
  const write = (next: string | undefined) => Promise.resolve(void (value = next));
  vi.mocked(monotonic).mockReturnValue(0);
  vi.mocked(requireAttribute).mockImplementation(() => Promise.resolve(value));
  vi.mocked(tool).mockImplementation(() => Promise.resolve(value ?? 'false'));
  vi.mocked(setAttribute).mockImplementation((_name, _node, next) => write(next));
  vi.mocked(deleteAttribute).mockImplementation(() => write(undefined));
});

const FALSE = ['false', 'off', 'no', 'n', '0', 'OFF'];
const TRUE = ['true', 'on', 'yes', '1', 'True'];

test.for([undefined, ...FALSE, ...TRUE, 'y'])(
  'the earlier value %s outlasts the maintenance',
  async (earlier) => {
    value = earlier;
    await hold();
    expect([...TRUE, 'y']).toContain(value);
    await hold();
    await release();
    expect(value).toBe(earlier);
    expect(await readdir(root)).toEqual(['.maintenance.lock']);
  },
);

test.for([undefined, ...FALSE, ...TRUE])('the value %s that is set meanwhile outlasts it', async (later) => {
  for (const isRenewed of [false, true]) {
    value = 'no';
    await hold();
    value = later;
    if (isRenewed) await hold();
    await release();
    expect(value).toBe(later);
  }
});

test('the maintenance ends with the last lease, also if the VMs act at once', async () => {
  const names = ['vm1', 'vm2', 'vm3', 'vm4'];
  await Promise.all(names.map((name) => hold(name)));
  await release('vm1');
  expect([value, maintenanceLease(vm('vm1')), maintenanceLease(vm('vm2'))]).toEqual([
    'y',
    undefined,
    'active',
  ]);
  await Promise.all([hold('vm1'), ...names.slice(1).map((name) => release(name))]);
  expect(value).toBe('y');
  await release('vm1');
  expect(value).toBeUndefined();
});

test('an expired lease does not prolong the maintenance of another VM', async () => {
  await hold('vm1');
  vi.mocked(monotonic).mockReturnValue(limits.maintenance_lease_ms);
  expect(maintenanceLease(vm('vm1'))).toBe('expired');
  await hold('vm2');
  await release('vm2');
  expect(value).toBeUndefined();
});

test('the lease remains while attrd does not answer', async () => {
  await hold();
  vi.mocked(requireAttribute).mockRejectedValueOnce(new Error('no answer'));
  await expect(release()).rejects.toThrow('no answer');
  expect([value, maintenanceLease(vm('vm1'))]).toEqual(['y', 'active']);
  await release();
  expect(value).toBeUndefined();
});
