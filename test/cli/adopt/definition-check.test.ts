import { expect, test } from 'vitest';
import { compareStorage } from '../../../src/cli/adopt/definition-check.js';
import { pathsNeededBy } from '../../../src/cli/adopt/libvirt-needs.js';
import { parseXml } from '../../../src/common/xml.js';
import { GUEST_INITRD, GUEST_KERNEL } from '../../lab/kemari/install.js';
import { DISK, XML } from './reports.js';

const withDevices = (devices: string) => parseXml(XML.replace('</devices>', `${devices}</devices>`));
const disk = (device: string, more = '') =>
  `<disk device='${device}'><source protocol='nbd' name='data'><host name='nas'/></source><target dev='vdb'/>${more}</disk>`;

test.each([
  ['has removed', ''],
  ['only reads', disk('disk', '<readonly/>')],
])('a definition must not write to a disk that Kemari %s', (_name, used) => {
  expect(compareStorage(withDevices(disk('disk')), withDevices(used))).toEqual([
    expect.stringContaining('has the writable disk vdb, nbd data nas (raw), which Kemari no longer uses'),
  ]);
});

test.each([disk('disk', '<readonly/>'), disk('cdrom'), disk('floppy')])(
  'a definition may add %s',
  (added) => {
    expect(compareStorage(withDevices(added), withDevices(''))).toEqual([]);
  },
);

test('libvirt needs the media, the boot files and the devices that the import has dropped', () => {
  const devices = `<disk device='cdrom'><source file='/seed.iso'/></disk>
    <disk device='cdrom'><source file='/optional.iso' startupPolicy='optional'/></disk>
    <filesystem><source dir='/share'/></filesystem>
    <hostdev type='pci'><source><address domain='0x0000' bus='0x3b' slot='0x00' function='0x1'/></source></hostdev>`;
  expect(pathsNeededBy(withDevices(devices))).toEqual([
    ...[DISK, '/seed.iso', '/share', GUEST_KERNEL, GUEST_INITRD],
    '/sys/bus/pci/devices/0000:3b:00.1',
  ]);
});

test('a base image is left to the check of the backing chain', () => {
  const overlay = `<disk><source file='/overlay'/><backingStore><source file='/base'/></backingStore></disk>`;
  expect(pathsNeededBy(withDevices(overlay))).toEqual([DISK, '/overlay', GUEST_KERNEL, GUEST_INITRD]);
});
