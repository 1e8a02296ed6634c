import { mkdir, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { limits } from '../../../src/common/limits.js';
import { pathsOf } from '../../../src/common/paths.js';
import { parseXml } from '../../../src/common/xml.js';
import type { ClusterStatus } from '../../../src/pacemaker/cluster-status.js';
import { hazardsOf } from '../../../src/pacemaker/hazards.js';
import { recordInitialParameters } from '../../../src/pacemaker/workarounds/parameter-record.js';
import { readResourceSettings } from '../../../src/pacemaker/resource-settings.js';
import { clusterStatus } from '../../../src/pacemaker/tools.js';
import { ClusterReader } from '../../../src/supervisor/cluster/cluster-reader.js';
import { BootOrder, isUp } from '../../../src/supervisor/boot/boot-order.js';

const clock = vi.hoisted(() => ({ now: 0 }));
vi.mock('../../../src/common/clock.js', () => ({ monotonic: () => clock.now }));
vi.mock('../../../src/pacemaker/tools.js');

function cluster({ vm = {}, instance = {}, node = {} } = {}): ClusterStatus {
  const idle = { pending: false, standby: false, maintenance: false };
  const promoted = { role: 'Promoted', failed: false, managed: true, pending: undefined };
  return {
    ...{ quorate: true, dc: 'n1', failures: [], attributes: [], bans: [] },
    nodes: [{ name: 'n1', online: true, unclean: false, ...idle, ...node }],
    vms: [{ id: 'db', clone: 'db-clone', disabled: false, managed: true, ...vm }],
    instances: [{ resource: 'db', node: 'n1', ...promoted, ...instance }],
  };
}

test.for([
  [{}, true],
  [{ instance: { role: 'Unpromoted' } }, false],
  [{ instance: { pending: 'Promoting' } }, false],
  [{ instance: { failed: true } }, false],
  [{ node: { unclean: true } }, false],
  [{ vm: { disabled: true } }, false],
])('with %j, the VM is up: %s', ([change, expected]) => {
  expect(isUp(cluster(change as object), 'db')).toBe(expected);
});

test('a boot waits without an answer from the cluster, but not for a brief absence', async () => {
  const directory = await mkdtemp(join(tmpdir(), 'kemari-order-'));
  onTestFinished(() => rm(directory, { recursive: true }));
  const paths = pathsOf('app', { KEMARI_RUN_DIR: directory });
  await mkdir(paths.run_dir);
  const read = vi.mocked(clusterStatus).mockRejectedValue(new Error('no answer'));
  const order = new BootOrder(paths, new ClusterReader('app'));
  const after = (ms: number) => {
    clock.now += ms;
    return order.awaited();
  };
  expect(await after(0)).toBeUndefined();
  expect(read).not.toHaveBeenCalled();
  recordInitialParameters(paths.run_dir, { OCF_RESKEY_boot_after: 'db' });
  expect(await after(0)).toBe('db');
  read.mockResolvedValueOnce(cluster());
  expect(await after(limits.boot_order_poll_ms)).toBeUndefined();
  expect(await after(limits.boot_order_poll_ms)).toBeUndefined();
  expect(await after(limits.boot_order_grace_ms)).toBe('db');
});

test.for([
  [{ app: 'db', db: '' }, []],
  [{ app: 'db bd', db: '' }, ['names bd, which is not a Kemari VM.*boot_after=db$']],
  [{ app: 'db', db: 'ldap', ldap: 'app' }, ['names db, which waits for app.*boot_after=$']],
  [{ app: 'app' }, ['names app, which waits for app']],
] as const)('the hazards of %j', ([order, expected]) => {
  const clones = Object.entries(order).map(
    ([id, value]) =>
      `<clone id="${id}-clone"><primitive id="${id}" class="ocf" provider="kemari" type="vm"><instance_attributes><nvpair name="boot_after" value="${value}"/></instance_attributes></primitive></clone>`,
  );
  const cib = parseXml(`<cib><configuration><resources>${clones.join('')}</resources></configuration></cib>`);
  const vm = readResourceSettings(cib, 'app');
  expect.assert(vm);
  expect(hazardsOf(cib, vm).map(({ reason, next_step }) => `${reason}; ${next_step}`)).toEqual(
    expected.map((pattern) => expect.stringMatching(pattern) as string),
  );
});
