import { beforeAll, expect, test } from 'vitest';
import { ProtectedGuest } from '../protected-guest.js';
import { WAIT, awaitService, coldBoots, shell, useCluster } from './boot-steps.js';

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
});
useCluster(() => guest);

test('after an interrupted restore, boot_elsewhere does not boot the shared disk', async () => {
  const image = '/srv/vm1.img';
  await shell(guest, 'n1', `printf data >${image}; truncate -s 16M ${image}`);
  await guest.create({ disk: { source: image } }, { boot_elsewhere: 'true' });
  await shell(guest, await guest.primary(), 'kemari backup vm1 /srv/backup');
  await awaitService(guest);
  await shell(guest, 'n1', `pcs resource disable vm1-clone --wait; mount --bind -o ro ${image} ${image}`);
  await expect(shell(guest, 'n1', 'kemari restore vm1 /srv/backup')).rejects.toThrow('restore failed');
  await shell(guest, 'n1', `umount ${image}; pcs resource enable vm1-clone`);
  await guest.state('n2', ['empty']);
  await guest.lab.settled(WAIT.timeout_ms);
  const { stdout } = await guest.lab.exec('n2', ['kemari', 'fence-peer', 'vm1', '--dry-run']);
  expect(stdout).toContain('no action is needed');
  expect(stdout).toContain('n2 may not boot the guest: a restore of vm1 on n1');
  await expect(shell(guest, 'n2', 'kemari force-boot vm1')).rejects.toThrow('repeat kemari restore');
  expect(await coldBoots(guest)).toBe(1);

  await shell(guest, 'n1', 'pcs resource disable vm1-clone --wait');
  // n1 clears its failed start at any time. The delay makes the restore begin before the probe that follows.
  await shell(guest, 'n1', 'pcs property set transition-delay=5s; pcs resource refresh vm1');
  await shell(guest, 'n1', 'kemari restore vm1 /srv/backup; pcs property set transition-delay=');
  await shell(guest, 'n1', 'pcs resource cleanup vm1; pcs resource enable vm1-clone');
  expect(await guest.protected()).toBe('n1');
});
