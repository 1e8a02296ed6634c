// Troubles of the primary's host that cost nothing at once, and a secondary with a slow disk.
import { beforeAll, expect, test } from 'vitest';
import { DIRECTORIES, fillDirectory } from '../../lab/sickness.js';
import { VERIFIER_DISK_SIZE, WriteVerifier } from '../../lab/traffic/write-verifier.js';
import { waitFor } from '../../lab/wait-for.js';
import { useProtectedGuest } from '../hooks.js';
import { DATABASES, ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { check, passes, reported } from './sick.js';

const IMAGE = DATABASES.replicated;

let guest: ProtectedGuest;
const shell = (node: string, line: string) => guest.lab.node(node).run(['bash', '-ec', line]);

beforeAll(async () => {
  guest = await ProtectedGuest.hosts({ small_directories: true });
  for (const node of guest.lab.nodes) await shell(node, `truncate -s ${VERIFIER_DISK_SIZE} ${IMAGE}`);
  await guest.create({ disk: { source: IMAGE } }, { disk_mode: 'replicated' });
});
useProtectedGuest(() => guest);

test('status counts the resets of the guest', async () => {
  const primary = await guest.primary();
  await (await WriteVerifier.open(guest.lab)).close();
  await shell(primary, `kemari reset ${RESOURCE}`);
  await (await WriteVerifier.open(guest.lab)).close();
  expect(await shell(primary, 'kemari status')).toMatch(/^ {2}resets +1 /m);
  expect(await shell(primary, 'kemari metrics')).toContain(`kemari_guest_resets_total{vm="${RESOURCE}"} 1\n`);
});

test('a full state directory is a hazard, and the guest still survives the loss of its secondary', async () => {
  const [primary, secondary] = [await guest.primary(), await guest.secondary()];
  const verifier = await WriteVerifier.open(guest.lab, 'file', { pause_s: 0.05 });
  const cure = await fillDirectory(guest.lab.node(primary), DIRECTORIES.state);
  expect(await reported(guest, secondary)).toMatchObject({
    exit_code: 1,
    hazards: [{ cause: { code: 'directory-unwritable', node: primary } }],
  });
  await guest.lab.power.crash(secondary);
  await guest.state(primary, ['solo']);
  await verifier.waitForEntries(20);
  await guest.protected();
  await cure();
  await passes(guest, primary);
  await verifier.close();
});

test('a guest whose image is replaced moves to its replica and loses no write', async () => {
  const [primary, secondary] = [await guest.primary(), await guest.secondary()];
  const verifier = await WriteVerifier.open(guest.lab, 'file', { pause_s: 0.05 });
  await shell(primary, `rm ${IMAGE}; truncate -s ${VERIFIER_DISK_SIZE} ${IMAGE}`);
  await guest.promotedOn(secondary);
  await verifier.waitForEntries(20);
  await verifier.close();
  expect(await guest.supervisorLogs()).toMatch(/was replaced.*the guest must leave this node/);
  expect(await guest.coldBoots()).toBe(1);
  // The former primary restarts its instance, and its empty image gets a full resync.
  await waitFor(
    'the new image to be in sync',
    async () => {
      const sums = await Promise.all(guest.lab.nodes.map((node) => shell(node, `sha256sum <${IMAGE}`)));
      return new Set(sums).size === 1;
    },
    { timeout_ms: 90_000, interval_ms: 1000 },
  );
});

test('a deleted image of an unprotected guest is reported, and the guest moves when it has a replica again', async () => {
  const [primary, secondary] = [await guest.primary(), await guest.secondary()];
  await shell(primary, `pcs node standby ${secondary}`);
  await guest.state(primary, ['solo']);
  const verifier = await WriteVerifier.open(guest.lab, 'file', { pause_s: 0.05 });
  await shell(primary, `rm ${IMAGE}`);
  // The check of the next boot can report the missing file first. The check of the disks then replaces that hazard.
  const [hazard] = (await reported(guest, primary, 'image-lost')).hazards;
  expect(hazard).toMatchObject({
    cause: { code: 'image-lost' },
    reason: expect.stringContaining(IMAGE) as string,
  });
  const backup = /kemari backup .*/.exec(hazard?.next_step ?? '')?.[0] ?? 'false';
  await shell(primary, backup.replace('DIRECTORY', '/srv/rescue'));
  await shell(primary, `pcs node unstandby ${secondary}`);
  await guest.promotedOn(secondary, 90_000);
  await verifier.waitForEntries(20);
  await verifier.close();
  expect(await guest.coldBoots()).toBe(1);
  expect((await check(guest, secondary)).exit_code).toBe(1);
});
