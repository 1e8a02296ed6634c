// Host reboots in maintenance mode. The pair has a witness, and each node runs a storage daemon.
import { beforeAll, expect, test } from 'vitest';
import { setUpWitnesses, witnessParameter } from '../../lab/kemari/witness.js';
import { shell } from '../admin/boot-steps.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { ProtectedGuest } from '../protected-guest.js';
import {
  expectRebootOfPassiveHostToBeHarmless,
  setMaintenance,
  shutDownHost,
  startHost,
  terminate,
} from './host-shutdown.js';

const IMAGE = '/var/lib/vm1.qcow2';

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts({ qdevice: true, qdevice_timeout_ms: 1250 });
  await setUpWitnesses(guest.lab);
  for (const node of guest.lab.nodes) await shell(guest, node, `qemu-img create -q -f qcow2 ${IMAGE} 16M`);
  const parameters = { disk_mode: 'replicated', witness: witnessParameter(guest.lab) };
  await guest.create({ disk: { source: IMAGE, format: 'qcow2' } }, parameters);
});
useProtectedGuest(() => guest);

test('debug-promote on the secondary is refused, and its remedy moves the guest', async () => {
  const secondary = await guest.secondary();
  const { exit_code, stdout, stderr } = await guest.lab.exec(
    secondary,
    'pcs resource debug-promote vm1'.split(' '),
  );
  const [remedy = ''] = /pcs resource move .*--promoted/.exec(stdout + stderr) ?? [];
  expect(remedy, stdout + stderr).toContain(secondary);
  expect(exit_code).toBe(1);
  await shell(guest, secondary, remedy);
  expect(await guest.protected()).toBe(secondary);
});

test('SIGTERM to a supervisor alone changes nothing', async () => {
  const { primary, secondary } = await guest.armed();
  const [traffic, { generation }] = [await startTraffic(guest), await guest.engine(primary)];
  const pid = `$(grep -oP '"supervisor":\\{"pid":\\K\\d+' /run/kemari/vm1/processes.json)`;
  for (const node of [primary, secondary])
    await shell(guest, node, `pid=${pid}; kill -TERM $pid; while [ ${pid} = $pid ]; do sleep 0.2; done`);
  await guest.armed();
  await traffic.answered(50);
  expect(await guest.engine(primary)).toMatchObject({ generation });
});

test('the guest keeps running while the passive host of an armed pair reboots', async () => {
  await guest.armed();
  await expectRebootOfPassiveHostToBeHarmless(guest);
  expect(await guest.supervisorLogs()).toContain('"proof":"farewell"');
});

test('the guest resumes from its replica after the active host has rebooted', async () => {
  const { primary, secondary } = await guest.armed();
  const [traffic, boots] = [await startTraffic(guest), await guest.coldBoots()];
  await setMaintenance(guest, secondary, true);
  await shutDownHost(guest, primary);
  await startHost(guest, primary);
  await setMaintenance(guest, secondary, false);
  expect(await guest.protected()).toBe(secondary);
  await traffic.answered(50);
  expect(await guest.coldBoots()).toBe(boots);
});

test('a guest without a replica is shut down, and Pacemaker boots it again', async () => {
  const primary = await guest.primary();
  await setMaintenance(guest, primary, true);
  await terminate(guest, guest.other(primary));
  await guest.state(primary, ['solo']);
  await terminate(guest, primary);
  expect(await shell(guest, primary, 'tail /var/log/kemari/vm1.console')).toContain('POWER BUTTON');
  expect(JSON.parse(await shell(guest, primary, 'cat /var/lib/kemari/vm1/state.json'))).toMatchObject({
    sync: 'clean',
  });
  await setMaintenance(guest, primary, false);
  expect(await guest.protected()).toBe(primary);
});
