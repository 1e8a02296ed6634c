// sync_mode=compare under Pacemaker, with the commands of docs/compare-mode.md. The tests share one cluster.
import { beforeAll, expect, test } from 'vitest';
import { followerIsAhead } from '../../chaos/compare.js';
import { moveCommand } from '../../lab/kemari/resource.js';
import { WriteVerifier } from '../../lab/traffic/write-verifier.js';
import { waitFor } from '../../lab/wait-for.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { SLOW, kemari, outputOf } from '../operations/disk-commands.js';
import { installRemoteShell, verifyFrom } from '../operations/remote-shell.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { IMAGE, createImages, cutPower } from '../upgrade/procedure.js';

/** A power cut can fall between a checkpoint and the next match, where the replica covers all output. */
const CUTS_MAX = 5;

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  await createImages(guest);
  await installRemoteShell(guest);
  await guest.create({ disk: { source: IMAGE } }, { disk_mode: 'replicated' });
});
useProtectedGuest(() => guest);

const update = (setting: string) =>
  guest.lab.node('n1').run(['pcs', 'resource', 'update', RESOURCE, setting]);

/** Returns the primary. */
async function comparing(): Promise<string> {
  const primary = await guest.protected();
  await followerIsAhead({ guest, secondary: guest.other(primary) });
  return primary;
}

test('the mode starts without a restart, and status and metrics show it and its fallback', async () => {
  await startTraffic(guest);
  await update('sync_mode=compare');
  const primary = await comparing();
  const shows = (command: readonly string[], pattern: RegExp) =>
    waitFor(String(pattern), async () => pattern.test(await guest.lab.node(primary).run(command)), SLOW);
  const [status, metrics] = [
    ['kemari', 'status', RESOURCE],
    ['kemari', 'metrics'],
  ];
  await shows(status, /sync mode +compare, [\d.]+% of the compared packets matched/);
  await shows(metrics, /kemari_compare_matched_packets_total\{vm="vm1"\} [1-9]/);
  const verifier = await WriteVerifier.open(guest.lab);
  await shows(status, /adaptive instead of compare \(the guest flushes/);
  await shows(metrics, /kemari_compare_fallback\{vm="vm1",reason="flush"\} 1/);
  await verifier.close();
  expect(await guest.promotions()).toBe(1);
});

test('a power cut promotes the follower with the connection and every acknowledged write', async () => {
  await update('flush=memory');
  await startTraffic(guest);
  const verifier = await WriteVerifier.open(guest.lab);
  for (let cuts = 0; cuts < CUTS_MAX && (await guest.followerPromotions()) === 0; cuts += 1) {
    await comparing();
    await cutPower(guest);
    await verifier.waitForEntries(50);
  }
  expect(await guest.followerPromotions()).toBe(1);
  await verifier.close();
  expect(await guest.coldBoots()).toBe(1);
});

test('a backup, a verification, a resize and a switchover work while the pair compares', async () => {
  await startTraffic(guest);
  const verifier = await WriteVerifier.open(guest.lab, 'file', { pause_s: 0.05 });
  outputOf(await kemari(guest, await comparing(), 'backup', '/srv/backup', '--json'));
  outputOf(await verifyFrom(guest, await comparing(), '--json'));
  expect((await kemari(guest, await comparing(), 'resize', 'vda', '3G')).exit_code).toBe(0);
  const target = guest.other(await comparing());
  await guest.lab.node(target).run(moveCommand(RESOURCE, target), SLOW);
  await guest.promotedOn(target);
  expect(await comparing()).toBe(target);
  await verifier.close();
  expect(await guest.coldBoots()).toBe(1);
});

test('sync_mode=adaptive ends the follower', async () => {
  await startTraffic(guest);
  const secondary = guest.other(await comparing());
  await update('sync_mode=adaptive');
  const countQemus = ['pgrep', '--count', '-f', '^/usr/bin/qemu-system'];
  await waitFor('one QEMU', async () => Number(await guest.lab.node(secondary).run(countQemus)) === 1, SLOW);
  expect((await guest.engine(secondary)).follower).toBeUndefined();
});
