// An imported guest whose disk is an RBD image with a Ceph key and the default features, which include the exclusive lock.
// Ceph runs on a third node in standby.
import { beforeAll, expect, test } from 'vitest';
import { domainXml } from '../../lab/kemari/domain.js';
import { importWithSecrets } from '../../lab/kemari/import.js';
import { createCommand, moveCommand } from '../../lab/kemari/resource.js';
import { nodeAddress } from '../../lab/networks.js';
import { WriteVerifier } from '../../lab/traffic/write-verifier.js';
import { waitFor } from '../../lab/wait-for.js';
import { useProtectedGuest } from '../hooks.js';
import { kemari, pcsResource } from '../operations/disk-commands.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { resumeOnJournal, tuneWithJournal } from '../witness/journal-steps.js';

const WAIT = { timeout_ms: 120_000 };
const MONITOR = nodeAddress('sync', 3);
const DISK = `<disk type='network'>
  <source protocol='rbd' name='rbd/locked'><host name='${MONITOR}'/></source>
  <auth username='kemari'><secret type='ceph' usage='client.kemari secret'/></auth>
  <target dev='vda'/>
</disk>`;

let guest: ProtectedGuest;
let key: string;
const shell = (node: string, line: string) => guest.lab.node(node).run(['bash', '-c', line], WAIT);

beforeAll(async () => {
  guest = await ProtectedGuest.hosts({ nodes: 3 });
  await shell('n1', 'pcs node standby n3');
  await shell('n3', `/run/project/test/lab/ceph.sh /srv/ceph ${MONITOR} vm1 128M`);
  await shell('n3', 'rbd --conf /srv/ceph/ceph.conf create locked --size 128M');
  key = await shell('n3', 'ceph --conf /srv/ceph/ceph.conf auth get-key client.kemari');
  const report = await importWithSecrets(guest.lab, RESOURCE, domainXml().replace('<devices>', `$&${DISK}`), [
    {
      uuid: '0a81f5b2-8403-4b23-88d6-21ccc2f80d63',
      usage: "<usage type='ceph'><name>client.kemari secret</name></usage>",
      value: Buffer.from(key, 'base64'),
    },
  ]);
  expect(report).toContain('Both nodes need the rbd command');
  await guest.lab.node('n1').run(createCommand(RESOURCE));
});
useProtectedGuest(() => guest);

test('a guest on an RBD source loses no writes in a failover and a switchover', async () => {
  const former = await guest.primary();
  const verifier = await WriteVerifier.open(guest.lab, 'file', { pause_s: 0.01 });
  await verifier.waitForEntries(50);
  await guest.lab.power.crash(former);
  await verifier.waitForEntries(50);
  await waitFor(`power on ${former}`, () => guest.lab.power.isOn(former), WAIT);
  expect(await guest.protected()).not.toBe(former);
  await guest.lab.node(former).run(moveCommand(RESOURCE, former), WAIT);
  await guest.promotedOn(former, WAIT.timeout_ms);
  await verifier.waitForEntries(50);
  await verifier.close();
  // The failover has broken one lock. The switchover has found none.
  expect((await shell('n3', 'ceph --conf /srv/ceph/ceph.conf osd blocklist ls')).split('\n')).toEqual([
    expect.stringContaining(`${nodeAddress('sync', guest.lab.nodes.indexOf(former) + 1)}:`),
  ]);
  const visible = await shell(
    former,
    'cat /proc/[0-9]*/cmdline /var/log/kemari/* /run/kemari/*/*.json; cibadmin -Q',
  );
  expect([visible.includes('"driver":"rbd"'), visible.includes(key)]).toEqual([true, false]);
});

test('a backup is restored to the RBD image', async () => {
  const primary = await guest.primary();
  const before = await WriteVerifier.open(guest.lab);
  await before.waitForEntries(20);
  await before.close();
  expect((await kemari(guest, primary, 'backup', '/srv/backup')).exit_code).toBe(0);
  const later = await WriteVerifier.open(guest.lab);
  await later.waitForEntries(20);
  await later.close();
  await pcsResource(guest, 'disable');
  expect((await kemari(guest, primary, 'restore', '/srv/backup')).exit_code).toBe(0);
  await pcsResource(guest, 'enable');
  const restored = await waitFor('the guest to boot', () => WriteVerifier.open(guest.lab), WAIT);
  expect(restored.entries).toBe(before.entries);
  await restored.close();
});

test('a guest with a failover journal reads the locked image before the fencing ends', async () => {
  await guest.protected();
  await tuneWithJournal(guest);
  const { secondary, verifier, fence } = await resumeOnJournal(guest);
  await fence();
  expect(await guest.protected()).toBe(secondary);
  await verifier.waitForEntries(20);
  await verifier.close();
});
