import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { bootsFromLegacyVirtio } from '../../src/domain/devices/bios-boot.js';
import { FILE, fixture, noticesOf, withDevices } from './domains.js';
import { readDomain } from '../fixtures/read-domain.js';

const basic = fixture('basic/vm2.xml');
const example = readFileSync(new URL('../../ocf/examples/vm2.xml', import.meta.url), 'utf8');
const onScsi = (text: string): string =>
  withDevices("<controller type='scsi' model='virtio-scsi'/>", text).replace(
    "dev='vda' bus='virtio'",
    "dev='sda' bus='scsi'",
  );
const withCdFirst = (text: string): string =>
  withDevices("<disk type='file' device='cdrom'><target dev='sdc' bus='sata'/></disk>", text).replace(
    "<boot dev='hd'/>",
    "<boot dev='cdrom'/>",
  );
const withOs = (element: string): string => basic.replace('</os>', `${element}</os>`);

test.each([
  ['a basic domain', basic, true],
  ["libvirt's layout", withDevices("<controller type='usb'/>", basic), true],
  ['a SCSI boot disk', onScsi(basic), true],
  ['a boot order without a disk', withCdFirst(basic), true],
  ['hardware version 2', example, false],
  ['a boot order without a disk in hardware version 2', withCdFirst(example), false],
  ['a SCSI boot disk in hardware version 2', onScsi(example), false],
  ['a SATA boot disk', basic.replace("dev='vda' bus='virtio'", "dev='sda' bus='sata'"), false],
  ['UEFI', withOs("<loader readonly='yes' type='pflash'>/ovmf.fd</loader>"), false],
  ['direct kernel boot', withOs('<kernel>/vmlinuz</kernel>'), false],
])('%s boots from legacy virtio: $2', (_, text, expected) => {
  expect(bootsFromLegacyVirtio(readDomain(text, FILE))).toBe(expected);
  expect(noticesOf(text).includes('legacy-boot-device')).toBe(expected);
});

test.each([
  ['q35', 'modern'],
  ['i440fx', 'transitional'],
])('on %s, hardware version 2 changes only the boot disk, to %s virtio', (chipset, transport) => {
  const { disks, interfaces } = readDomain(
    withDevices("<controller type='usb'/>", example.replace('q35', chipset)),
    FILE,
  );
  expect([...disks, ...interfaces].map(({ virtio }) => virtio)).toEqual([transport, 'legacy', 'legacy']);
});

test('a basic domain keeps its layout in hardware version 2', () => {
  const { disks, ...rest } = readDomain(basic, FILE);
  expect(readDomain(example, FILE)).toEqual({
    ...rest,
    disks: [{ ...disks[0], virtio: 'transitional' }, disks[1]],
  });
});
