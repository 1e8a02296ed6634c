// Changes parameters under one TCP connection. No change may reboot the guest or discard its replica.
import { beforeAll, expect, test } from 'vitest';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { moveCommand } from '../../lab/kemari/resource.js';
import { GUEST_ADDRESS } from '../../lab/networks.js';
import { COUNTER_PORT } from '../../lab/traffic/traffic.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { coldBoots, engineLogCount, linkEndpoints, pcs, settingsStatus, until } from './running-guest.js';

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  await guest.create();
});
useProtectedGuest(() => guest);

const update = (...assignments: string[]) => pcs(guest, 'resource', 'update', RESOURCE, ...assignments);
const runFile = async (node: string, name: string): Promise<unknown> =>
  JSON.parse(await guest.lab.node(node).run(['cat', `/run/kemari/${RESOURCE}/${name}`]));
const syncAddress = (n1: string, n2: string) => `sync_address=n1:${n1};n2:${n2}`;

async function restartSecondary(): Promise<void> {
  const secondary = await guest.secondary();
  await pcs(guest, 'node', 'standby', secondary, '--wait');
  await pcs(guest, 'node', 'unstandby', secondary);
  await guest.protected();
}

test('a change of the reload timeout restarts no instance', async () => {
  const { lab } = guest;
  const engines = () => Promise.all(lab.nodes.map(async (node) => (await guest.engine(node)).engine_id));
  const before = await engines();
  for (const timeout of ['20s', '120s']) {
    await update('op', 'reload-agent', 'interval=0s', `timeout=${timeout}`, '--wait');
    const query = ['cibadmin', '--query', '--xpath', '//op[@name="reload-agent"]'];
    expect((await lab.node('n1').run(query)).match(/timeout="\w+"/g)).toEqual([`timeout="${timeout}"`]);
  }
  expect(await engines()).toEqual(before);
});

test('without an RDMA device, rdma=true keeps the replica, and status and doctor report TCP', async () => {
  const { lab } = guest;
  const syncs = await engineLogCount(guest, 'starting initial sync');
  await update('rdma=true');
  for (const node of lab.nodes) {
    await until('the reason for TCP', async () => {
      expect(await runFile(node, 'engine.json')).toMatchObject({ rdma: true, peers: [{ rdma: true }] });
      for (const command of ['status', 'doctor'])
        expect((await lab.exec(node, ['kemari', command])).stdout).toMatch(/the sync link uses TCP: .*SMC/);
    });
  }
  await update('rdma=');
  await until('a status without rdma', async () => {
    for (const node of lab.nodes) expect(await guest.engine(node)).not.toHaveProperty('rdma');
  });
  await guest.protected();
  expect(await engineLogCount(guest, 'starting initial sync')).toBe(syncs);
});

test('limits, addresses, port, transport and key change without a new initial sync', async () => {
  const { lab } = guest;
  const traffic = await startTraffic(guest);
  const primary = await guest.primary();
  const secondary = guest.other(primary);
  const { engine_id, generation } = await guest.engine(primary);
  const syncs = await engineLogCount(guest, 'starting initial sync');

  await update(
    ...['ack_timeout=10s', 'hold_mib=16', 'epoch_age=50ms', 'epoch_mib=32', 'time_catch_up=5s'],
    ...[
      'wake_latency=2000s',
      'allow_unfenced=true',
      'boot_elsewhere=true',
      'sync_port=7950',
      'transport=plain',
    ],
    syncAddress(lab.inventory.address('n1', 'mgmt'), lab.inventory.address('n2', 'mgmt')),
  );
  await until('the link on the new network', async () => {
    expect(await linkEndpoints(guest, primary)).toEqual([`${lab.inventory.address(secondary, 'mgmt')}:7950`]);
    expect(await guest.engine(primary)).toMatchObject({ transport: 'plain', state: 'protected' });
  });
  for (const node of lab.nodes) {
    expect(await runFile(node, 'engine.json')).toMatchObject({
      limits: {
        ack_timeout_ms: 10_000,
        hold_bytes: 16 << 20,
        max_epoch_age_ms: 50,
        time_catch_up_max_ms: 5000,
      },
    });
    expect(await runFile(node, 'launch.json')).toMatchObject({ allow_unfenced: true, boot_elsewhere: true });
  }

  await update('sync_address=', 'sync_port=', 'transport=', 'allow_unfenced=', 'boot_elsewhere=');
  await until('the encrypted link on the sync network', async () => {
    expect(await linkEndpoints(guest, primary)).toEqual([`${lab.inventory.address(secondary, 'sync')}:7900`]);
    expect(await guest.engine(primary)).toMatchObject({ transport: 'tls', state: 'protected' });
  });

  const reconnections = await engineLogCount(guest, 'reconnected to the existing replica');
  await lab.node(primary).run(['kemari', 'keygen', '--force']);
  await until('the report of the differing keys', async () => {
    expect((await guest.engine(primary)).last_error).toMatch(/^the link keeps its previous settings: .*key/);
  });
  const input = await lab.node(primary).run(['cat', '/etc/kemari/sync.key']);
  await lab.node(secondary).run(['tee', '/etc/kemari/sync.key'], { input });
  await until('a link with the new key', async () => {
    expect(await engineLogCount(guest, 'reconnected to the existing replica')).toBeGreaterThan(reconnections);
    expect(await guest.engine(primary)).toMatchObject({ state: 'protected', last_error: null });
  });

  await traffic.answered(20);
  expect(await guest.engine(primary)).toMatchObject({ engine_id, generation });
  expect(await engineLogCount(guest, 'starting initial sync')).toBe(syncs);
});

test('a demoted node applies a change, and invalid values survive a restart of the secondary', async () => {
  const { lab } = guest;
  const traffic = await startTraffic(guest);
  const demoted = await guest.primary();
  const primary = guest.other(demoted);
  await lab.node(primary).run(moveCommand(RESOURCE, primary), { timeout_ms: 120_000 });
  expect(await guest.protected()).toBe(primary);

  const addresses = lab.nodes.map((node) =>
    node === demoted ? '10.77.2.99' : lab.inventory.address(node, 'sync'),
  );
  const [n1 = '', n2 = ''] = addresses;
  await update(
    'ack_timeout=7s',
    'hold_mib=lots',
    'key=/etc/kemari/none.key',
    'config=/none.xml',
    syncAddress(n1, n2),
  );
  const isRejected = async () => {
    const { rejected_parameters } = await settingsStatus(guest, demoted);
    expect(Object.keys(rejected_parameters).sort()).toEqual(['config', 'hold_mib', 'key', 'sync_address']);
    expect(await runFile(demoted, 'engine.json')).toMatchObject({
      limits: { ack_timeout_ms: 7000, hold_bytes: 16 << 20 },
    });
  };
  await until('the rejections', isRejected);
  expect(await lab.node(demoted).run(['kemari', 'status', RESOURCE])).toMatch(
    /rejected +key keeps its previous value: .*none\.key does not exist/,
  );
  await restartSecondary();
  await until('the rejections after the restart', isRejected);

  await update('hold_mib=', 'key=', 'config=', 'sync_address=');
  await until('the end of the rejections', async () => {
    for (const node of lab.nodes) expect((await settingsStatus(guest, node)).rejected_parameters).toEqual({});
  });
  await traffic.answered(20);
  expect(await coldBoots(guest)).toBe(1);
});

test('config and tracker stay pending until the guest powers off, and then apply on both nodes', async () => {
  const { lab } = guest;
  await writeDomain(lab, 'larger', domainXml({ memory_mib: 320 }));
  await update('config=/etc/kemari/larger.xml', 'tracker=userfaultfd');
  const expectPending = (pending: readonly string[]) =>
    until('the pending changes', async () => {
      for (const node of lab.nodes)
        expect((await settingsStatus(guest, node)).pending_changes).toEqual(pending);
    });
  await expectPending(['parameter config', 'parameter tracker']);
  await restartSecondary();
  await expectPending(['parameter config', 'parameter tracker']);
  expect(await coldBoots(guest)).toBe(1);

  await lab.client.exec([
    'bash',
    '-c',
    `exec 3<>/dev/tcp/${GUEST_ADDRESS}/${COUNTER_PORT}; echo poweroff >&3; sleep 1`,
  ]);
  await until('the cold boot', async () => {
    expect(await coldBoots(guest)).toBe(2);
  });
  await guest.protected();
  await expectPending([]);
  for (const node of lab.nodes)
    expect(await runFile(node, 'engine.json')).toMatchObject({
      machine: { memory_mib: 320, tracker: 'userfaultfd' },
    });
});
