// Installs a system from a CD into a protected VM with a blank disk, as docs/changes.md describes.
import { beforeAll, expect, test } from 'vitest';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { createCommand } from '../../lab/kemari/resource.js';
import { awaitPrinted, writeBootSector } from '../boot-sector.js';
import { useProtectedGuest } from '../hooks.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';

const IMAGE = '/var/lib/vm1.img';
const ISO = '/srv/installer.iso';
const DEVICES = `<disk type='file' device='cdrom'><target dev='hdc' bus='ide'/></disk>
  <video><model type='vga'/></video><graphics type='vnc' port='5900'/>`;

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  const { lab } = guest;
  await writeBootSector(guest, 'n1', '/srv/boot.img', '2048');
  await lab
    .node('n1')
    .run(['xorrisofs', '-quiet', '-b', 'boot.img', '-no-emul-boot', '-o', ISO, '/srv/boot.img']);
  for (const node of lab.nodes) await lab.node(node).run(['truncate', '-s', '64M', IMAGE]);
  const xml = domainXml({ disk: { source: IMAGE } })
    .replace(/<kernel>.*<\/cmdline>/s, "<boot dev='hd'/><boot dev='cdrom'/>")
    .replace('</devices>', `${DEVICES}</devices>`);
  await writeDomain(lab, RESOURCE, xml);
  await lab.node('n1').run(createCommand(RESOURCE, { disk_mode: 'replicated' }));
});
useProtectedGuest(() => guest);

async function resetUntil(node: string, message: string): Promise<void> {
  await guest.lab.node(node).run(['kemari', 'reset', RESOURCE]);
  await awaitPrinted(guest, node, message);
}

test('the guest installs itself from an inserted CD, and boots from its disk after a power cut', async () => {
  const { lab } = guest;
  const first = await guest.primary();
  const second = guest.other(first);
  await lab.node(first).run(['kemari', 'media', RESOURCE, 'hdc', ISO]);
  await resetUntil(first, 'installed from the CD');
  expect(await lab.node(first).run(['bash', '-c', 'head -c 3 </dev/tcp/127.0.0.1/5900'])).toBe('RFB');
  await lab.node(first).run(['kemari', 'media', RESOURCE, 'hdc', '--eject']);
  await lab.power.crash(first);
  await guest.promotedOn(second);
  await resetUntil(second, 'booted from the disk');
  expect(await guest.coldBoots()).toBe(1);
});
