// A guest with read-only USB disks on xHCI and UHCI, and a virtio disk with I/O limits.
import { beforeAll, expect, test } from 'vitest';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { ask } from '../../lab/kemari/guest-shell.js';
import { GUEST_INITRD } from '../../lab/kemari/install.js';
import { createCommand, moveCommand } from '../../lab/kemari/resource.js';
import { WriteVerifier } from '../../lab/traffic/write-verifier.js';
import { waitFor } from '../../lab/wait-for.js';
import { useProtectedGuest } from '../hooks.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';

const WAIT = { timeout_ms: 120_000 };
const SHELL_PORT = 7001;
const IMAGES = '/run/project/cache/guest-pc';
const READS_PER_S = 50;

const usbDisk = (name: string, bus: number) => `<disk type='file'><source file='/srv/${name}.img'/>
  <target dev='${name}' bus='usb'/><readonly/><serial>stick-${bus}</serial><address type='usb' bus='${bus}' port='1'/></disk>`;
const DEVICES = `<controller type='usb' index='0' model='piix3-uhci'/><controller type='usb' index='1' model='qemu-xhci'/>
  ${usbDisk('sda', 0)}${usbDisk('sdb', 1)}`;
const LIMITS = `<iotune><read_iops_sec>${READS_PER_S}</read_iops_sec><write_iops_sec>40</write_iops_sec></iotune>`;

let guest: ProtectedGuest;
let digest: string;
const inGuest = (line: string) => ask(guest.lab, SHELL_PORT, line);

beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  const n1 = guest.lab.node('n1');
  const create = 'cd /srv; truncate -s 64M vda.img; head -c 256K /dev/urandom | tee sda.img sdb.img | md5sum';
  digest = (await n1.run(['bash', '-c', create])).slice(0, 32);
  const xml = domainXml({ kernel: `${IMAGES}/vmlinuz`, disk: { source: '/srv/vda.img' } })
    .replace(GUEST_INITRD, `${IMAGES}/initrd.gz`)
    .replace('quiet', 'quiet kemari.shell=1 kemari.modules=xhci-pci,uhci-hcd,usb-storage,sd_mod')
    .replace('</disk>', `${LIMITS}$&${DEVICES}`);
  await writeDomain(guest.lab, RESOURCE, xml);
  await n1.run(createCommand(RESOURCE));
});
useProtectedGuest(() => guest);

/** Waits until the guest has read each USB disk twice more. */
async function expectCorrectReads(): Promise<void> {
  for (const disk of ['sda', 'sdb']) {
    const count = async () => Number(await inGuest(`busybox wc -l </${disk}.sums`));
    const wanted = (await count()) + 2;
    await waitFor(`reads of ${disk}`, async () => (await count()) >= wanted, { ...WAIT, interval_ms: 500 });
    expect(await inGuest(`echo $(busybox sort -u /${disk}.sums)`)).toBe(`${digest} -`);
  }
}

test('the disks, the limits and a connection survive a switchover and a failover', async () => {
  const areReadOnly = async () => (await inGuest('echo $(busybox cat /sys/block/sd[ab]/ro)')) === '1 1';
  await waitFor('the USB disks', areReadOnly, { ...WAIT, interval_ms: 1000 });
  expect(await inGuest('echo $(busybox cat /sys/bus/usb/devices/*-1/serial | busybox sort)')).toBe(
    'stick-0 stick-1',
  );
  for (const disk of ['sda', 'sdb']) {
    const loop = `while :; do busybox dd if=/dev/${disk} bs=16k iflag=direct | busybox md5sum; done`;
    await inGuest(
      `: >/${disk}.sums; busybox setsid busybox sh -c '${loop}' >>/${disk}.sums 2>/dev/null </dev/null & echo`,
    );
  }
  const verifier = await WriteVerifier.open(guest.lab);
  const first = await guest.primary();
  const second = guest.other(first);
  await expectCorrectReads();

  await guest.lab.node(first).run(moveCommand(RESOURCE, second), WAIT);
  await guest.promotedOn(second);
  await guest.protected();
  await expectCorrectReads();

  await guest.lab.power.off(second);
  await guest.promotedOn(first, WAIT.timeout_ms);
  await expectCorrectReads();
  await verifier.waitForEntries(20);
  expect(await inGuest("busybox dmesg | busybox grep -c -e 'reset .* USB device' -e 'I/O error'")).toBe('0');

  // No checkpoint releases the requests of an unprotected guest, so a faster host cannot finish earlier.
  const began_ms = performance.now();
  const reads = `busybox dd if=/dev/vda of=/dev/null bs=4k count=${4 * READS_PER_S} iflag=direct 2>/dev/null`;
  expect(await inGuest(`busybox killall -STOP dd md5sum; ${reads}; echo $?`)).toBe('0');
  expect(performance.now() - began_ms).toBeGreaterThan(3800);
  await verifier.close();
});
