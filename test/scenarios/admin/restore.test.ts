// Restores a replicated disk despite a damaged backup, unmounted storage and an interruption.
import { beforeAll, expect, test } from 'vitest';
import { VERIFIER_DISK_SIZE, WriteVerifier } from '../../lab/traffic/write-verifier.js';
import { waitFor } from '../../lab/wait-for.js';
import { useProtectedGuest } from '../hooks.js';
import { SLOW, expectRefusal, kemari, outputOf, pcsResource } from '../operations/disk-commands.js';
import { ProtectedGuest } from '../protected-guest.js';

const IMAGE = '/var/lib/images/vm1.img';
const MOUNT = 'mount --bind /var/lib/volume /var/lib/images';

let guest: ProtectedGuest;
const shell = (node: string, line: string) => guest.lab.node(node).run(['bash', '-ec', line], SLOW);

beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  for (const node of guest.lab.nodes)
    await shell(node, `mkdir /var/lib/{volume,images}; ${MOUNT}; truncate -s ${VERIFIER_DISK_SIZE} ${IMAGE}`);
  await guest.create({ disk: { source: IMAGE } }, { disk_mode: 'replicated' });
});
useProtectedGuest(() => guest);

test('a restore checks before it writes, and supersedes an interrupted one on the other node', async () => {
  const first = await guest.primary();
  const second = guest.other(first);
  const verifier = await WriteVerifier.open(guest.lab);
  await verifier.waitForEntries(20);
  const before = verifier.entries;
  outputOf(await kemari(guest, first, 'backup', '/srv/good', '--json'));
  await verifier.waitForEntries(20);
  await verifier.close();
  await pcsResource(guest, 'disable');

  const modified = await shell(first, `stat -c %y ${IMAGE}`);
  await shell(first, 'cp -a /srv/good /srv/bad; printf X | dd of=/srv/bad/vda.img conv=notrunc');
  expectRefusal(await kemari(guest, first, 'restore', '/srv/bad'), 'does not match its checksum');
  await shell(first, 'umount /var/lib/images');
  expectRefusal(await kemari(guest, first, 'restore', '/srv/good'), 'nothing is mounted on /var/lib/images');
  expect(await shell(first, `ls -A /var/lib/images; ${MOUNT}; stat -c %y ${IMAGE}`)).toBe(modified);

  await shell(first, `mount --bind -o ro ${IMAGE} ${IMAGE}`);
  expectRefusal(await kemari(guest, first, 'restore', '/srv/good'), 'restore failed');
  await shell(first, `umount ${IMAGE}`);
  await shell(second, `rm ${IMAGE}`);
  outputOf(await kemari(guest, second, 'restore', '/srv/good', '--json'));
  await pcsResource(guest, 'enable');
  expect(await guest.protected()).toBe(second);
  const restored = await waitFor('the guest to boot', () => WriteVerifier.open(guest.lab), SLOW);
  expect(restored.entries).toBeGreaterThanOrEqual(before);
  expect(restored.entries).toBeLessThan(verifier.entries);
  await restored.close();
});

test('the other node accepts a restored disk without a command', async () => {
  const primary = await guest.primary();
  await pcsResource(guest, 'disable');
  outputOf(await kemari(guest, guest.other(primary), 'restore', '/srv/good', '--json'));
  await pcsResource(guest, 'enable');
  expect(await guest.protected()).toBe(guest.other(primary));
});
