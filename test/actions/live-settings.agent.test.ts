// Changes that need the engine's link commands or a cold boot, with the mock engine and cluster.
import { existsSync } from 'node:fs';
import { expect, test } from 'vitest';
import { readLaunch, readSpec } from '../../src/state/launch.js';
import { pendingChanges } from '../../src/state/pending-changes.js';
import { readSettingsRecord } from '../../src/state/settings-record.js';
import { eventually } from '../fixtures/eventually.js';
import { Host } from '../fixtures/host.js';

const inSync = { role: 'secondary', state: 'in-sync', generation: 2 };
const recurring = { OCF_RESKEY_CRM_meta_interval: '10000' };
/** A start beside a running guest checks that it can listen. */
const LOCAL = { OCF_RESKEY_sync_address: 'n1:127.0.0.1;n2:10.77.2.2', OCF_RESKEY_sync_port: '27913' };

/** Makes n2 run the guest with the host's parameters and the given ones. */
async function runGuestOnPeer(
  host: Host,
  values: Record<string, string> = {},
  domain?: string,
): Promise<void> {
  await host.setAttribute('kemari-vm1-disk', 'n2', '2:n2:protected:primary');
  const { OCF_RESKEY_config: config, OCF_RESKEY_key: key } = host.env;
  const settings = {
    listen: { address: '10.77.2.2', port: 27_913 },
    values: { config, key, sync_address: LOCAL.OCF_RESKEY_sync_address, sync_port: '27913', ...values },
    shared: ['config', 'disk_mode', 'tracker', 'allow_qemu_commandline'],
    domain,
  };
  await host.setAttribute('kemari-settings-vm1', 'n2', JSON.stringify(settings));
}

const rejected = async (host: Host) =>
  Object.keys((await readSettingsRecord(host.paths.run_dir))?.rejected ?? {});

test('a new node enters the fencing decisions and the peer list', async () => {
  const host = await Host.create({ status: inSync });
  await host.run('start');
  const more = { OCF_RESKEY_sync_address: 'n1:10.77.2.1;n2:10.77.2.2;n3:10.77.2.3' };
  expect(await host.run('reload-agent', more)).toMatchObject({ code: 0, reason: undefined });
  expect((await readLaunch(host.paths.launch)).peers).toEqual(['n2', 'n3']);
  expect((await readSpec(host.paths)).peers.map(({ node }) => node)).toEqual(['n2', 'n3']);
});

test('the engine learns when this node and its peer have applied rdma', async () => {
  const host = await Host.create({ status: inSync });
  await host.run('start', LOCAL);
  expect(await readSpec(host.paths)).not.toHaveProperty('rdma');
  const changed = { ...LOCAL, OCF_RESKEY_rdma: 'true' };
  expect(await host.run('reload-agent', changed)).toMatchObject({ code: 0, reason: undefined });
  expect(await readSpec(host.paths)).toMatchObject({ rdma: true });
  await runGuestOnPeer(host, { rdma: 'true' });
  await eventually('the peer entry', async () => (await readSpec(host.paths)).peers[0]?.rdma === true);
  expect(await host.run('reload-agent', LOCAL)).toMatchObject({ code: 0, reason: undefined });
  expect(await readSpec(host.paths)).toMatchObject({ rdma: false });
});

test('a node without a sync address prevents a boot from older disks', async () => {
  const host = await Host.create();
  await host.setAttribute('kemari-vm1-disk', 'n3', '5:n3:clean:stopped');
  await host.run('start');
  expect(await host.run('promote')).toMatchObject({
    code: 1,
    reason: expect.stringContaining('n3') as string,
  });
  expect((await readSpec(host.paths)).peers.map(({ node }) => node)).toEqual(['n2']);
});

test('a change is rejected if the engine has an older release', async () => {
  const refuse = {
    'set-limits': { code: 'bad-request', message: 'request is not valid: unknown variant `set-limits`' },
  };
  const host = await Host.create({ status: inSync, refuse });
  await host.run('start');
  const before = await readSpec(host.paths);
  expect(await host.run('reload-agent', { OCF_RESKEY_hold_mib: '8' })).toMatchObject({
    code: 0,
    reason: expect.stringMatching(/^n1 runs an older release/) as string,
  });
  expect(await readSpec(host.paths)).toEqual(before);
});

test('beside a running guest, a start replaces invalid and pending values', async () => {
  const host = await Host.create();
  await runGuestOnPeer(host, { hold_mib: '8' });
  const changed = {
    ...LOCAL,
    OCF_RESKEY_hold_mib: 'lots',
    OCF_RESKEY_key: '/none.key',
    OCF_RESKEY_monitor_scripts: '/none',
    OCF_RESKEY_sync_address: 'n1:192.0.2.1;n3:10.77.2.3',
    OCF_RESKEY_tracker: 'compare',
  };
  expect(await host.run('start', changed)).toMatchObject({ code: 0 });
  expect(await readSpec(host.paths)).toMatchObject({
    transport: { key: host.env['OCF_RESKEY_key'] },
    limits: { hold_bytes: 8 << 20 },
    machine: { tracker: 'auto' },
  });
  await eventually('the report', async () =>
    (await pendingChanges(host.paths)).includes('parameter tracker'),
  );
  expect(await rejected(host)).toEqual(expect.arrayContaining(['hold_mib', 'key', 'monitor_scripts']));
});

test('beside a running guest, a node without its sync address starts and publishes the cause', async () => {
  const host = await Host.create();
  const sync_address = 'n1:192.0.2.1;n2:10.77.2.2';
  await runGuestOnPeer(host, { sync_address });
  expect(await host.run('start', { ...LOCAL, OCF_RESKEY_sync_address: sync_address })).toMatchObject({
    code: 0,
  });
  expect((await readSpec(host.paths)).listen.address).toBe('192.0.2.1');
  await expect
    .poll(() => host.attribute('kemari-advice-vm1'), { timeout: 30_000 })
    .toContain('n1 lacks its sync address 192.0.2.1');
});

test.each([
  ['applies a pending value', { OCF_RESKEY_tracker: 'compare' }, 'compare'],
  [
    'keeps the old values if the new domain XML is missing',
    { OCF_RESKEY_tracker: 'compare', OCF_RESKEY_config: '/none.xml' },
    'auto',
  ],
])('a promote that boots the guest %s', async (_, change, tracker) => {
  const host = await Host.create();
  await host.run('start');
  expect(await host.run('promote', change)).toMatchObject({ code: 0 });
  expect(await host.status()).toMatchObject({ engine: { role: 'primary' } });
  expect((await readSpec(host.paths)).machine.tracker).toBe(tracker);
});

test('a secondary restarts itself after the guest has booted with new values', async () => {
  const host = await Host.create();
  await host.run('start', LOCAL);
  await runGuestOnPeer(host, { tracker: 'compare' });
  const changed = { ...LOCAL, ...recurring, OCF_RESKEY_tracker: 'compare' };
  await eventually('the restart', async () => {
    expect(await host.run('monitor', changed)).toMatchObject({ code: 0 });
    const spec = await readSpec(host.paths).catch(() => undefined);
    return spec?.machine.tracker === 'compare' && !existsSync(host.paths.deferred_start);
  });
});

test.each([
  ['applies an edited domain XML', '320', 320],
  ['keeps the old domain XML if the edited one is invalid', 'lots', 256],
])('a promote that boots the guest %s', async (_, memory, expected) => {
  const host = await Host.create();
  await host.run('start');
  await host.writeDomain({ memory });
  expect(await host.run('promote')).toMatchObject({ code: 0 });
  expect((await readSpec(host.paths)).machine.memory_mib).toBe(expected);
});

test('a promote that resumes a replica ignores an edited domain XML', async () => {
  const host = await Host.create({ status: inSync });
  await host.setCib('fenced');
  await host.run('start');
  await host.writeDomain({ memory: '320' });
  expect(await host.run('promote')).toMatchObject({ code: 0 });
  expect((await readSpec(host.paths)).machine.memory_mib).toBe(256);
});

test('an empty secondary applies an edited domain XML once the guest runs with an edited one', async () => {
  const host = await Host.create();
  await host.run('start', LOCAL);
  await runGuestOnPeer(host, {}, 'edited');
  const published = (state: string) =>
    eventually(
      state,
      async () => (await host.attribute('kemari-settings-vm1'))?.includes(`"${state}"`) === true,
    );
  await host.writeDomain({ memory: '320' });
  await published('edited');
  expect(await host.status()).toMatchObject({ restart_due: false });
  await host.writeDomain({ memory: 'lots' });
  await published('unusable');
  await runGuestOnPeer(host, {}, 'current');
  await host.run('reload-agent', LOCAL);
  expect(await host.status()).toMatchObject({ restart_due: false });
  await host.writeDomain({ memory: '320' });
  await eventually('the restart', async () => {
    expect(await host.run('monitor', { ...LOCAL, ...recurring })).toMatchObject({ code: 0 });
    const spec = await readSpec(host.paths).catch(() => undefined);
    return spec?.machine.memory_mib === 320 && !existsSync(host.paths.deferred_start);
  });
});
