// After a power cut, the cluster starts before the storage of the guest's disk is mounted.
import { beforeAll, expect, test } from 'vitest';
import { failuresOf } from '../../../src/pacemaker/cluster-status.js';
import { VERIFIER_DISK_SIZE, WriteVerifier } from '../../lab/traffic/write-verifier.js';
import { waitFor } from '../../lab/wait-for.js';
import { ProtectedGuest } from '../protected-guest.js';
import { WAIT, awaitReason, shell, useCluster } from './boot-steps.js';

const IMAGE = '/var/lib/images/vm1.img';
/** A reboot undoes this. */
const MOUNT = 'mount --bind /var/lib/volume /var/lib/images';

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  const prepare = `mkdir /var/lib/{volume,images}; ${MOUNT}; truncate -s ${VERIFIER_DISK_SIZE} ${IMAGE}`;
  for (const node of guest.lab.nodes) await shell(guest, node, prepare);
  await guest.create({ disk: { source: IMAGE } }, { disk_mode: 'replicated' });
});
useCluster(() => guest);

test('the node with the newest data boots the guest when its storage arrives, and no other node does', async () => {
  const { lab } = guest;
  const newer = await guest.primary();
  const older = guest.other(newer);
  const verifier = await WriteVerifier.open(lab, 'file', { pause_s: 0.05 });
  await shell(guest, newer, `pcs node standby ${older}`);
  await guest.state(newer, ['solo']);
  await verifier.waitForEntries(20);
  await verifier.close();
  await lab.power.off(older);
  await shell(guest, newer, `pcs node unstandby ${older}; sync`);
  await lab.power.off(newer);
  await Promise.all(lab.nodes.map((node) => lab.power.on(node)));

  const failures = async () => failuresOf(await lab.status(newer), guest.resource);
  await waitFor(
    'both starts to fail',
    async () => new Set((await failures()).map(({ node }) => node)).size === 2,
    WAIT,
  );
  for (const { summary } of await failures())
    expect(summary).toContain(`${IMAGE} was not found (ENOENT): check that its storage is mounted`);

  await shell(guest, older, MOUNT);
  await guest.state(older, ['empty'], WAIT.timeout_ms);
  await lab.idle(older);
  expect(await shell(guest, older, 'kemari fence-peer vm1 --dry-run || true')).toContain(
    `${older} may not boot the guest`,
  );
  expect(await awaitReason(guest, older, 'check that its storage is mounted')).toMatchObject({
    state: 'down',
  });
  expect(await guest.coldBoots()).toBe(1);

  await shell(guest, newer, MOUNT);
  expect(await guest.protected()).toBe(newer);
  const booted = await waitFor('the guest to boot', () => WriteVerifier.open(lab), WAIT);
  await booted.close();
  expect(booted.entries).toBeGreaterThanOrEqual(verifier.entries);
  expect(await failures()).toEqual([]);
});
