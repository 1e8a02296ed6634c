// Follows the advice of `kemari doctor` for a BIOS guest that cannot boot from legacy virtio.
import { beforeAll, expect, test } from 'vitest';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { createCommand } from '../../lab/kemari/resource.js';
import { awaitPrinted, hasPrinted, writeBootSector } from '../boot-sector.js';
import { useProtectedGuest } from '../hooks.js';
import { pcsResource } from '../operations/disk-commands.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';

const IMAGE = '/var/lib/vm1.img';
const BOOTED = 'booted from the disk';
const ADVICE = 'select hardware version 2';
const VERSION_1 = domainXml({ disk: { source: IMAGE } }).replace(
  /<kernel>.*<\/cmdline>/s,
  "<boot dev='hd'/>",
);
const VERSION_2 = VERSION_1.replace(
  '</uuid>',
  "</uuid><metadata><kemari:hardware xmlns:kemari='urn:kemari:domain' version='2'/></metadata>",
);

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts({ debian: 'trixie' });
  const { lab } = guest;
  await writeBootSector(guest, 'n1', IMAGE, '64M');
  await lab.node('n2').run(['truncate', '-s', '64M', IMAGE]);
  await writeDomain(lab, RESOURCE, VERSION_1);
  await lab.node('n1').run(createCommand(RESOURCE, { disk_mode: 'replicated' }));
});
useProtectedGuest(() => guest);

const doctor = async () => (await guest.lab.exec('n1', ['kemari', 'doctor'])).stdout;

test('hardware version 2 makes the guest boot, also after a power cut', async (context) => {
  const { lab } = guest;
  const report = await doctor();
  const hasBooted = await hasPrinted(guest, await guest.primary(), BOOTED);
  expect(report.includes(ADVICE), report).toBe(!hasBooted);
  context.skip(hasBooted, "this image's QEMU boots from legacy virtio");

  await writeDomain(lab, RESOURCE, VERSION_2);
  await pcsResource(guest, 'disable');
  await pcsResource(guest, 'enable');
  await guest.protected();
  const first = await guest.primary();
  await awaitPrinted(guest, first, BOOTED);
  expect(await doctor()).not.toContain(ADVICE);

  const second = guest.other(first);
  await lab.power.crash(first);
  await guest.promotedOn(second);
  expect(await hasPrinted(guest, second, BOOTED)).toBe(false);
  await lab.node(second).run(['kemari', 'reset', RESOURCE]);
  await awaitPrinted(guest, second, BOOTED);
});
