// An imported guest with each setting of hardware version 3: COM2 as its console, a disk without a write cache that
// ignores discards, a virtio interface without a VLAN filter, and a strict boot order.
import { beforeAll, expect, test } from 'vitest';
import { domainXml } from '../../lab/kemari/domain.js';
import { ask } from '../../lab/kemari/guest-shell.js';
import { importWithSecrets } from '../../lab/kemari/import.js';
import { createCommand, moveCommand } from '../../lab/kemari/resource.js';
import { waitFor } from '../../lab/wait-for.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';

const WAIT = { timeout_ms: 120_000 };
const SHELL_PORT = 7001;
const DISK = '/srv/vm1.img';
/** Feature bits of virtio-net. */
const CTRL_VQ = 17;
const CTRL_VLAN = 19;

const XML = domainXml({ disk: { source: DISK } })
  .replace('console=ttyS0', 'console=ttyS1 kemari.shell=1')
  .replace('</os>', "<boot dev='hd'/>$&")
  .replace("type='raw'", "$& cache='writethrough'")
  .replace("<console type='pty'/>", "<serial type='pty'><target port='1'/></serial>");

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  const n1 = guest.lab.node('n1');
  await n1.run(['truncate', '-s', '16M', DISK]);
  await importWithSecrets(guest.lab, RESOURCE, XML, []);
  await n1.run(createCommand(RESOURCE, { disk_mode: 'shared' }));
});
useProtectedGuest(() => guest);

const inGuest = (line: string) => waitFor('the guest', () => ask(guest.lab, SHELL_PORT, line), WAIT);

async function expectSettings(node: string, word: string): Promise<void> {
  const host = guest.lab.node(node);
  const { qemu_pid } = await guest.engine(node);
  expect(await host.run(['cat', `/proc/${qemu_pid}/cmdline`])).toContain('strict=on');

  const features = await inGuest('busybox cat /sys/class/net/eth0/device/features');
  expect([features[CTRL_VQ], features[CTRL_VLAN]]).toEqual(['1', '0']);

  // This file reads the device's configuration, not a copy in the guest's memory.
  expect(await inGuest('busybox cat /sys/block/vda/cache_type')).toBe('write through');
  const write = `busybox yes ${word} | busybox dd of=/dev/vda bs=4k count=256 conv=fsync 2>/dev/null`;
  const read = 'busybox dd if=/dev/vda bs=4k count=1 iflag=direct 2>/dev/null | busybox head -n 1';
  expect(await inGuest(`${write}; busybox blkdiscard /dev/vda && ${read} || echo failed`)).toBe(word);

  await inGuest(`echo ${word} >/dev/ttyS1; echo`);
  const grep = ['grep', word, `/var/log/kemari/${RESOURCE}.console`];
  await waitFor(`the output of COM2 on ${node}`, () => host.run(grep), WAIT);
}

test('the settings and a connection survive a failover and a switchover', async () => {
  const traffic = await startTraffic(guest);
  const first = await guest.primary();
  const second = guest.other(first);
  await expectSettings(first, 'after-boot');

  await guest.lab.power.crash(first);
  await guest.promotedOn(second);
  await expectSettings(second, 'after-failover');

  await guest.protected();
  await guest.lab.node(second).run(moveCommand(RESOURCE, first), WAIT);
  expect(await guest.protected()).toBe(first);
  await expectSettings(first, 'after-switchover');
  await traffic.answered(50);
  expect(await guest.coldBoots()).toBe(1);
});
