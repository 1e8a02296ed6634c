// Tests `kemari resize` and `kemari media` on a replicated disk, with power cuts. The tests share one cluster.
import { beforeAll, expect, test } from 'vitest';
import { WriteVerifier } from '../../lab/traffic/write-verifier.js';
import { waitFor } from '../../lab/wait-for.js';
import {
  GIB,
  IMAGE,
  WAIT,
  expectDrives,
  guestBytes,
  guestLabel,
  isoOf,
  startWithDrives,
  succeeds,
} from '../drive-steps.js';
import { useProtectedGuest } from '../hooks.js';
import { expectRefusal, kemari, pcsResource } from '../operations/disk-commands.js';
import { RESOURCE, type ProtectedGuest } from '../protected-guest.js';

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await startWithDrives();
});
useProtectedGuest(() => guest);

/** A full resync changes the ID in the dirty bitmap. */
const replicaId = () =>
  guest.lab.node('n1').run(['od', '-An', '-j16', '-N16', `/var/lib/kemari/${RESOURCE}/vda.marks`]);

/** Runs a command on `primary`, and cuts the power of `victim` as soon as the shell `condition` holds there. */
async function cutPowerWhen(
  victim: string,
  condition: string,
  primary: string,
  command: string,
  ...more: string[]
) {
  // The stop keeps the engine at that step until the power is off.
  const script = `engine=$(pidof kemari-engine); until ${condition}; do :; done; kill -STOP $engine`;
  const stopped = guest.lab.node(victim).run(['sh', '-c', script], WAIT);
  const result = kemari(guest, primary, command, ...more).catch(() => undefined);
  await stopped;
  await guest.lab.power.crash(victim);
  return await result;
}

test('both commands work while the guest writes, and bad input changes nothing', async () => {
  const primary = await guest.primary();
  const verifier = await WriteVerifier.open(guest.lab);
  expect(await succeeds(guest, 'resize', 'vda', '1G')).toContain('from 512 MiB to 1 GiB');
  await succeeds(guest, 'media', 'hdc', isoOf('SECOND'));
  await guest.lab.node(primary).run(['cp', isoOf('THIRD'), isoOf('LOCAL')]);
  await guest.lab.node(primary).run(['cp', isoOf('THIRD'), isoOf('UNEQUAL')]);
  await guest.lab.node(guest.other(primary)).run(['cp', isoOf('FIRST'), isoOf('UNEQUAL')]);
  for (const [message, command, ...more] of [
    ['never shrinks', 'resize', 'vda', '512M'],
    ['such as 40G', 'resize', 'vda', '40'],
    ['use one of vda', 'resize', 'hdc', '2G'],
    ['not an ISO', 'media', 'hdc', IMAGE],
    ['or --eject', 'media', 'hdc'],
    [`on ${guest.other(primary)}: cannot read`, 'media', 'hdc', isoOf('LOCAL')],
    ['the images differ', 'media', 'hdc', isoOf('UNEQUAL')],
  ] as const)
    expectRefusal(await kemari(guest, primary, command, ...more), message);
  expectRefusal(await kemari(guest, guest.other(primary), 'resize', 'vda', '2G'), `runs on ${primary}`);
  await expectDrives(guest, GIB, 'SECOND');
  await verifier.waitForEntries(50);
  await verifier.close();
  expect(await guest.lab.node(primary).run(['kemari', 'status', RESOURCE])).not.toContain('pending');
});

test.each(['primary', 'secondary'])('a power cut of the %s during a resize leaves one size', async (role) => {
  const { lab } = guest;
  const primary = await guest.primary();
  const victim = role === 'primary' ? primary : guest.other(primary);
  const [before, id] = [await guestBytes(guest), await replicaId()];
  const verifier = await WriteVerifier.open(lab);
  const hasGrown = `[ $(stat -c %s ${IMAGE}) -gt ${before} ]`;
  const result = await cutPowerWhen(victim, hasGrown, primary, 'resize', 'vda', '+1G');
  await guest.promotedOn(guest.other(victim));
  await waitFor(`power on ${victim}`, () => lab.power.isOn(victim), WAIT);
  await guest.protected();
  const after = await guestBytes(guest);
  expect(result?.exit_code === 0 ? [before + GIB] : [before, before + GIB]).toContain(after);
  await expectDrives(guest, after, 'SECOND');
  await succeeds(guest, 'resize', 'vda', `${before + GIB}B`);
  await expectDrives(guest, before + GIB, 'SECOND');
  await verifier.waitForEntries(50);
  await verifier.close();
  expect(await replicaId()).toBe(id);
});

test('a power cut during a change of medium leaves one medium, which a cold boot keeps', async () => {
  const { lab } = guest;
  const [primary, bytes] = [await guest.primary(), await guestBytes(guest)];
  const hasChanged = `grep -q THIRD /var/lib/kemari/${RESOURCE}/media.json`;
  const result = await cutPowerWhen(primary, hasChanged, primary, 'media', 'hdc', isoOf('THIRD'));
  await guest.promotedOn(guest.other(primary));
  await waitFor(`power on ${primary}`, () => lab.power.isOn(primary), WAIT);
  await guest.protected();
  const label = await waitFor('a medium', async () => (await guestLabel(guest)) || undefined, WAIT);
  expect(result?.exit_code === 0 ? ['THIRD'] : ['SECOND', 'THIRD']).toContain(label);
  await expectDrives(guest, bytes, label);

  // The image in the domain XML is no longer needed.
  for (const node of lab.nodes) await lab.node(node).run(['rm', isoOf('FIRST')]);
  await pcsResource(guest, 'disable');
  const sums = await Promise.all(lab.nodes.map((node) => lab.node(node).run(['cksum', IMAGE], WAIT)));
  expect(new Set(sums).size).toBe(1);
  await pcsResource(guest, 'enable');
  await guest.protected();
  await expectDrives(guest, bytes, label);
  await succeeds(guest, 'media', 'hdc', '--eject');
  await expectDrives(guest, bytes, '');
});
