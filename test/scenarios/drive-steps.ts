// Shared steps of the tests for `kemari resize` and `kemari media`.
import { expect } from 'vitest';
import { domainXml, writeDomain } from '../lab/kemari/domain.js';
import { ask } from '../lab/kemari/guest-shell.js';
import { GUEST_INITRD } from '../lab/kemari/install.js';
import { createCommand } from '../lab/kemari/resource.js';
import { waitFor } from '../lab/wait-for.js';
import { kemari } from './operations/disk-commands.js';
import { ProtectedGuest, RESOURCE, type HostOptions } from './protected-guest.js';

export const WAIT = { timeout_ms: 90_000 };
export const IMAGE = '/var/lib/vm1.img';
export const GIB = 2 ** 30;
const SHELL_PORT = 7001;
const PC_GUEST = '/run/project/cache/guest-pc';
/** Writes an image that has only a volume descriptor, with the identifier $1, to $0. */
const WRITE_ISO = String.raw`truncate -s 32K "$0" && printf '\001CD001%34s%-32s' '' "$1" >>"$0" && truncate -s 1M "$0"`;

export const isoOf = (label: string): string => `/var/lib/${label}.iso`;

/** Starts a guest with a replicated disk `vda` of 512 MiB, and the image FIRST in `hdc`. SECOND and THIRD exist too. */
export async function startWithDrives(options: HostOptions = {}): Promise<ProtectedGuest> {
  const guest = await ProtectedGuest.hosts(options);
  const { lab } = guest;
  for (const node of lab.nodes) {
    await lab.node(node).run(['truncate', '-s', '512M', IMAGE]);
    for (const label of ['FIRST', 'SECOND', 'THIRD'])
      await lab.node(node).run(['sh', '-c', WRITE_ISO, isoOf(label), label]);
  }
  const cdrom = `<disk type='file' device='cdrom'><source file='${isoOf('FIRST')}'/><target dev='hdc' bus='ide'/></disk>`;
  const xml = domainXml({ kernel: `${PC_GUEST}/vmlinuz`, disk: { source: IMAGE } })
    .replace(GUEST_INITRD, `${PC_GUEST}/initrd.gz`)
    .replace('</cmdline>', ' kemari.shell=1 kemari.modules=sr_mod,ata_piix</cmdline>')
    .replace('</devices>', `${cdrom}</devices>`);
  await writeDomain(lab, RESOURCE, xml);
  await lab.node('n1').run(createCommand(RESOURCE, { disk_mode: 'replicated' }));
  return guest;
}

const inGuest = ({ lab }: ProtectedGuest, line: string) =>
  waitFor('the guest', () => ask(lab, SHELL_PORT, line), WAIT);

export async function guestBytes(guest: ProtectedGuest): Promise<number> {
  return 512 * Number(await inGuest(guest, 'cat /sys/block/vda/size'));
}

/** The volume identifier of the CD, or an empty string. */
export function guestLabel(guest: ProtectedGuest): Promise<string> {
  return inGuest(guest, 'echo $(dd if=/dev/sr0 bs=1 skip=32808 count=32 2>/dev/null)');
}

/** Expects that the guest and both nodes have this size and this medium. */
export async function expectDrives(guest: ProtectedGuest, bytes: number, label: string): Promise<void> {
  for (const node of guest.lab.nodes) {
    const status: unknown = JSON.parse(
      await guest.lab.node(node).run(['kemari', 'status', RESOURCE, '--json']),
    );
    expect(status).toHaveProperty('engine.drives', [
      { kind: 'disk', name: 'vda', bytes },
      { kind: 'cdrom', name: 'hdc', medium: label === '' ? null : isoOf(label) },
    ]);
  }
  await waitFor(`the guest to see ${bytes} bytes`, async () => (await guestBytes(guest)) === bytes, WAIT);
  await waitFor(`the guest to see "${label}"`, async () => (await guestLabel(guest)) === label, WAIT);
}

/** Runs a command on the primary, and returns its output. */
export async function succeeds(guest: ProtectedGuest, command: string, ...more: string[]): Promise<string> {
  const { exit_code, stdout, stderr } = await kemari(guest, await guest.primary(), command, ...more);
  expect(exit_code, stderr).toBe(0);
  return stdout;
}
