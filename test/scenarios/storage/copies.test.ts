// Tests replicated disks. Every acknowledged write must survive host failures, and the disk replicas must converge.
import { rm, truncate } from 'node:fs/promises';
import { beforeAll, expect, test } from 'vitest';
import { moveCommand } from '../../lab/kemari/resource.js';
import { WriteVerifier, VERIFIER_DISK_SIZE } from '../../lab/traffic/write-verifier.js';
import { waitFor } from '../../lab/wait-for.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { useProtectedGuest } from '../hooks.js';

const WAIT = { timeout_ms: 90_000 };
const IMAGE = '/var/lib/vm1.img';

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  for (const node of guest.lab.nodes)
    await guest.lab.node(node).run(['truncate', '-s', VERIFIER_DISK_SIZE, IMAGE]);
  await guest.create({ disk: { source: IMAGE } }, { disk_mode: 'replicated' });
});
useProtectedGuest(() => guest);

/** Crashes a host, writes during the outage and waits until the host has resynchronized. */
async function outage(node: string, verifier: WriteVerifier): Promise<void> {
  const { lab } = guest;
  await lab.power.crash(node);
  const survivor = guest.other(node);
  await guest.promotedOn(survivor);
  await guest.state(survivor, ['solo', 'syncing']);
  await verifier.waitForEntries(100);
  await waitFor(`power on ${node}`, () => lab.power.isOn(node), WAIT);
  await guest.protected();
  await verifier.waitForEntries(100);
}

test('alternating host failures lose no writes', async () => {
  const first = await guest.primary();
  const verifier = await WriteVerifier.open(guest.lab);
  await verifier.waitForEntries(100);
  await outage(first, verifier);
  await outage(guest.other(first), verifier);
  await outage(first, verifier);
  await verifier.close();
});

test('a switchover loses no writes', async () => {
  const primary = await guest.primary();
  const verifier = await WriteVerifier.open(guest.lab);
  await verifier.waitForEntries(100);
  await guest.lab.node(primary).run(moveCommand(RESOURCE, guest.other(primary)));
  expect(await guest.protected()).toBe(guest.other(primary));
  await verifier.waitForEntries(100);
  await verifier.close();
});

test('a shutdown leaves identical disk replicas, and the guest boots again', async () => {
  const { lab } = guest;
  const node = await guest.primary();
  const verifier = await WriteVerifier.open(lab);
  await verifier.waitForEntries(100);
  await verifier.close();
  await lab.node(node).run(['pcs', 'resource', 'disable', `${RESOURCE}-clone`]);
  await lab.settled(WAIT.timeout_ms);
  const sums = await Promise.all(lab.nodes.map((name) => lab.node(name).run(['sha256sum', IMAGE])));
  expect(new Set(sums).size).toBe(1);
  await lab.node(node).run(['pcs', 'resource', 'enable', `${RESOURCE}-clone`]);
  await guest.protected();
  const next = await WriteVerifier.open(lab);
  expect(next.entries).toBe(verifier.entries);
  await next.close();
});

test('a node that lost its state blocks a boot from an older disk replica until its own disk is wiped', async () => {
  const { lab } = guest;
  const last = await guest.primary();
  const verifier = await WriteVerifier.open(lab);
  await verifier.waitForEntries(100);
  const old = verifier.entries;
  // A fencing reboot would bring the secondary back and let it resync.
  const fenceBy = (action: string) =>
    lab.node(last).run(['crm_attribute', '-n', 'stonith-action', '-v', action]);
  await fenceBy('off');
  await lab.power.off(guest.other(last));
  await guest.state(last, ['solo']);
  await fenceBy('reboot');
  await verifier.waitForEntries(1000);
  await verifier.close();
  await lab.power.off(last);
  await rm(lab.onDisk(last, `/var/lib/kemari/${RESOURCE}`), { recursive: true });
  await Promise.all(lab.nodes.map((node) => lab.power.on(node)));
  const why = `the disks on ${last} may be newer`;
  const asked = ['kemari', 'fence-peer', RESOURCE, '--dry-run'];
  await waitFor(why, async () => (await lab.exec(guest.other(last), asked)).stdout.includes(why), WAIT);
  await lab.power.off(last);
  await truncate(lab.onDisk(last, IMAGE), 0);
  await truncate(lab.onDisk(last, IMAGE), 512 << 20);
  await lab.power.on(last);
  await guest.protected();
  const next = await WriteVerifier.open(lab);
  expect(next.entries).toBeGreaterThanOrEqual(old);
  expect(next.entries).toBeLessThan(verifier.entries);
  await next.close();
});
