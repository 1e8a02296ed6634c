// A UEFI guest with a TPM on Debian 13 nodes that get the QEMU of Debian's backports. The tests run in order.
import { beforeAll, expect, test } from 'vitest';
import { BACKPORTED_QEMU, downloadPackages } from '../../host-vm/packages.js';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { GUEST_INITRD } from '../../lab/kemari/install.js';
import { createCommand } from '../../lab/kemari/resource.js';
import { openShell } from '../../lab/kemari/shell-session.js';
import { useProtectedGuest } from '../hooks.js';
import { pcsResource, SLOW } from '../operations/disk-commands.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { cutPower, rollingUpgrade } from '../upgrade/procedure.js';

const DISK = '/srv/vm1.qcow2';
const INITRD = '/srv/initrd.gz';
const XML = domainXml({
  kernel: '/run/project/cache/guest-pc/vmlinuz',
  disk: { source: DISK, format: 'qcow2' },
})
  .replace('pc-i440fx-7.2', 'pc-q35-10.0')
  .replace(
    '<kernel>',
    `<loader readonly='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE_4M.fd</loader>
    <nvram template='/usr/share/OVMF/OVMF_VARS_4M.fd'>/var/lib/vm1_VARS.fd</nvram><kernel>`,
  )
  .replace(GUEST_INITRD, INITRD)
  .replace('</cmdline>', ' kemari.shell=1 kemari.modules=dm-crypt,xts,ecb,ahci,sd_mod</cmdline>')
  .replace('</devices>', "<tpm model='tpm-crb'><backend type='emulator'/></tpm></devices>");

/** QEMU 11.1 cannot load the virtio devices of Debian's QEMU 10.0, which have larger queues. */
const WITHOUT_VIRTIO = XML.replace("dev='vda' bus='virtio'", "dev='sda' bus='sata'").replace(
  "<model type='virtio'/>",
  "<model type='e1000'/>",
);

let guest: ProtectedGuest;
let installQemu: string;
const shell = (node: string, line: string) =>
  guest.lab.node(node).run(['bash', '-ec', `cd /run/project; ${line}`], SLOW);

beforeAll(async () => {
  installQemu = await downloadPackages('debian-trixie', 'qemu', BACKPORTED_QEMU);
  const installFirmware = await downloadPackages('debian-trixie', 'ovmf', ['ovmf']);
  guest = await ProtectedGuest.hosts({ debian: 'trixie' });
  for (const node of guest.lab.nodes) await shell(node, installFirmware);
  await shell('n1', `qemu-img create -f qcow2 ${DISK} 64M`);
  // The second archive replaces the kernel modules with those for emulated hardware.
  await shell('n1', `cat cache/guest-{tpm,pc}/initrd.gz >${INITRD}`);
  await writeDomain(guest.lab, RESOURCE, WITHOUT_VIRTIO);
  await guest.lab.node('n1').run(createCommand(RESOURCE));
});
useProtectedGuest(() => guest);

/** The version of the running QEMU. */
async function qemuOn(node: string): Promise<string> {
  return shell(node, `/proc/${(await guest.engine(node)).qemu_pid}/exe --version`);
}

test('the connection and the TPM survive a rolling upgrade from QEMU 10.0 and a power failure', async () => {
  const session = await openShell(guest.lab);
  await session.run('busybox ln -s sda /dev/vda');
  expect(await session.run('[ -d /sys/firmware/efi ] && /bin/luks create && /bin/luks write secret')).toBe(
    'created\nwritten',
  );
  const settle = async () => {
    const primary = await guest.protected();
    expect(await session.run('/bin/luks read')).toBe('secret');
    return primary;
  };
  expect(await qemuOn(await settle())).toContain('version 10.0.');
  await rollingUpgrade(guest, settle, (node) => shell(node, installQemu));
  const version = await qemuOn(await guest.primary());
  console.log(version);
  expect(version).not.toContain('version 10.0.');
  await cutPower(guest);
  await settle();
  await session.close();
});

test('QEMU and its storage daemon have no io_uring, and QEMU reports no deprecated option', async () => {
  const primary = await guest.primary();
  const descriptors = await shell(
    primary,
    'for pid in $(pidof qemu-system-x86_64) $(pidof qemu-storage-daemon); do ls -l /proc/$pid/fd; done',
  );
  expect(descriptors).toContain(DISK);
  expect(descriptors).not.toContain('io_uring');
  const log = await shell(primary, `cat /run/kemari/${RESOURCE}/qemu*.log`);
  expect(log).not.toMatch(/deprecat/i);
});

test('the guest boots with virtio on the new QEMU, keeps its TPM, and survives a power failure', async () => {
  const before = await openShell(guest.lab);
  expect(await before.run('/bin/luks note kept')).toBe('noted');
  await before.close();
  await pcsResource(guest, 'disable');
  await writeDomain(guest.lab, RESOURCE, XML);
  await pcsResource(guest, 'enable');
  await guest.protected();
  const after = await openShell(guest.lab);
  expect(await after.run('/bin/luks noted')).toBe('kept');
  await cutPower(guest);
  expect(await after.run('/bin/luks noted')).toBe('kept');
  await after.close();
  expect(await guest.coldBoots()).toBe(2);
});
