// Installs a system from a CD into a protected VM with a blank disk, as docs/drives.md describes.
import { beforeAll, expect, test } from 'vitest';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { createCommand } from '../../lab/kemari/resource.js';
import { waitFor } from '../../lab/wait-for.js';
import { useProtectedGuest } from '../hooks.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';

const WAIT = { timeout_ms: 90_000 };
const IMAGE = '/var/lib/vm1.img';
const ISO = '/srv/installer.iso';
const BUILD = `cd $(mktemp -d) && as --32 -o boot.o /run/project/test/scenarios/storage/installer.s &&
  ld -m elf_i386 -Ttext 0x7c00 -e 0x7c00 --oformat binary -o boot.img boot.o && truncate -s 2048 boot.img &&
  xorrisofs -quiet -b boot.img -no-emul-boot -o ${ISO} .`;
const DEVICES = `<disk type='file' device='cdrom'><target dev='hdc' bus='ide'/></disk>
  <video><model type='vga'/></video><graphics type='vnc' port='5900'/>`;

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  const { lab } = guest;
  await lab.node('n1').run(['sh', '-c', BUILD]);
  for (const node of lab.nodes) await lab.node(node).run(['truncate', '-s', '64M', IMAGE]);
  const xml = domainXml({ disk: { source: IMAGE } })
    .replace(/<kernel>.*<\/cmdline>/s, "<boot dev='hd'/><boot dev='cdrom'/>")
    .replace('</devices>', `${DEVICES}</devices>`);
  await writeDomain(lab, RESOURCE, xml);
  await lab.node('n1').run(createCommand(RESOURCE, { disk_mode: 'replicated' }));
});
useProtectedGuest(() => guest);

async function resetUntil(node: string, message: string): Promise<void> {
  const host = guest.lab.node(node);
  await host.run(['kemari', 'reset', RESOURCE]);
  await waitFor(message, () => host.run(['grep', message, `/var/log/kemari/${RESOURCE}.console`]), WAIT);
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
