// An imported guest whose disk is an RBD image with a Ceph key and the default features, which include the exclusive lock.
import { beforeAll, expect, test } from 'vitest';
import { tuneWithJournal } from '../../lab/kemari/journal.js';
import { moveCommand } from '../../lab/kemari/resource.js';
import { nodeAddress } from '../../lab/networks.js';
import { WriteVerifier } from '../../lab/traffic/write-verifier.js';
import { waitFor } from '../../lab/wait-for.js';
import { useProtectedGuest } from '../hooks.js';
import { kemari, pcsResource } from '../operations/disk-commands.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { resumeOnJournal } from '../witness/journal-steps.js';
import { createOnRbd, WAIT } from './rbd-guest.js';

let guest: ProtectedGuest;
let key: string;
const shell = (node: string, line: string) => guest.lab.node(node).run(['bash', '-c', line], WAIT);

beforeAll(async () => {
  guest = await ProtectedGuest.hosts({ nodes: 3 });
  key = await createOnRbd(guest);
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
