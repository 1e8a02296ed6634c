// Disks, CD-ROM drives and the boot order.
import { readFile } from 'node:fs/promises';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { nameOfSource } from '../../src/domain/disk-source.js';
import type { Vm } from '../../src/domain/vm.js';
import { disk, FILE, least, refusalsOf, withDevices } from './domains.js';
import { machineOf } from './spec-of.js';
import { readDomain } from '../fixtures/read-domain.js';

/** The minimal domain without a kernel. */
const kernelless = least.replace(/ *<(kernel|initrd)>.*\n/g, '');

const raw = (path: string) => ({ source: { kind: 'local', path }, format: 'raw' });
const bootOrders = ({ disks }: Vm): unknown[] => disks.map(({ name, boot_order }) => [name, boot_order]);

test('disks are sorted by name', () => {
  const vm = readDomain(
    withDevices(
      `${disk('vdaa')}<disk type='block' device='disk' snapshot='external'><driver name='qemu' type='raw' cache='none' discard='unmap'/><source dev='/dev/vg0/b'/><target dev='sdb' bus='virtio'/><readonly/></disk>${disk('vda', '<serial>root-1</serial>')}`,
    ),
    FILE,
  );
  expect(vm.disks).toEqual([
    { name: 'vda', ...raw('/srv/vda.img'), read_only: false, serial: 'root-1', boot_order: 1 },
    { name: 'sdb', ...raw('/dev/vg0/b'), read_only: true, serial: undefined, boot_order: undefined },
    { name: 'vdaa', ...raw('/srv/vdaa.img'), read_only: false, serial: undefined, boot_order: undefined },
  ]);
});

test('a disk may be a qcow2 image or an NBD export', () => {
  const server = `<disk type='network'><source protocol='nbd' name='vm1'><host name='10.0.0.9'/></source><target dev='vdb'/></disk>`;
  const { disks } = readDomain(withDevices(disk('vda', "<driver type='qcow2'/>") + server), FILE);
  expect(disks).toMatchObject([
    { source: { kind: 'local', path: '/srv/vda.img' }, format: 'qcow2' },
    { source: { kind: 'nbd', host: '10.0.0.9', port: 10_809, export: 'vm1' }, format: 'raw' },
  ]);
  expect(disks.map(({ source }) => nameOfSource(source))).toEqual([
    '/srv/vda.img',
    'nbd://10.0.0.9:10809/vm1',
  ]);
  expect(nameOfSource({ kind: 'nbd', host: 'fd00::9', port: 1, export: '' })).toBe('nbd://[fd00::9]:1/');
});

test('a guest with a disk needs no kernel, and boots from the first one or from those that are numbered', () => {
  const vm = readDomain(withDevices(disk('vdb') + disk('vda'), kernelless), FILE);
  expect(vm).toMatchObject({ kernel: undefined, initrd: undefined, cmdline: '' });
  expect(bootOrders(vm)).toEqual([
    ['vda', 1],
    ['vdb', undefined],
  ]);
  const numbered = withDevices(
    `${disk('vda')}${disk('vdb', "<boot order='3'/>")}${disk('vdc', "<boot order='2'/>")}`,
    kernelless,
  );
  expect(bootOrders(readDomain(numbered, FILE))).toEqual([
    ['vda', undefined],
    ['vdb', 3],
    ['vdc', 2],
  ]);
  const direct = withDevices(disk('vda')).replace(/ *<initrd>.*\n/, '');
  expect(readDomain(direct, FILE)).toMatchObject({ kernel: '/boot/vmlinuz', initrd: undefined });
});

test('an unusable boot configuration is refused', () => {
  expect(refusalsOf(kernelless)).toEqual([
    '<os> lacks <kernel>: add <kernel>FILE</kernel>, or a <disk> that the guest boots from',
  ]);
  expect(refusalsOf(withDevices(disk('vda')).replace(/ *<kernel>.*\n/, ''))).toEqual([
    '<initrd> needs a <kernel>: add one, or remove <initrd>',
  ]);
  expect(refusalsOf(least.replace('</os>', "<boot dev='hd'/><boot dev='network'/></os>"))).toEqual([
    expect.stringContaining("<boot dev='network'> is not supported"),
  ]);
});

test.each([
  ["<disk type='file'><source file='a.img'/><target dev='vda'/></disk>", 'write an absolute path'],
  [disk('sda'), '<disk> lacks SCSI controller 0: only virtio-scsi is replicated'],
  [disk('sda').replace("'sda'", "'sda' bus='usb'"), "<target dev='sda' bus='usb'> is not supported"],
  [disk('hde'), '<target> needs an IDE port that this machine type lacks'],
  [disk('hda', '<readonly/>'), '<readonly> is not possible for an IDE or SATA disk'],
  [disk('hda') + disk('hdb', "<address type='drive'/>"), '<disk> repeats the drive address ide0-0-0-0'],
  [
    "<disk type='file'><source file='/a.img'/><target dev='c0d0'/></disk>",
    'has "c0d0": write a name such as vda',
  ],
  [
    "<disk type='file'><target dev='vda'/></disk>",
    "<disk> lacks <source>: add <source file='/srv/vm1.img'/>",
  ],
  [disk('vda', "<driver type='vmdk'/>"), 'run qemu-img convert -O raw'],
  [
    "<disk type='network'><source protocol='nbd'/><target dev='vda'/></disk>",
    "<source> lacks <host>: add <host name='10.0.0.9' port='10809'/>",
  ],
  [
    "<disk type='network'><source protocol='gluster' name='a'/><target dev='vda'/></disk>",
    'mount or attach it on both nodes',
  ],
  [disk('vda', '<shareable/>'), '<shareable> is not supported'],
  [disk('vda', '<serial>a,b</serial>'), '<serial> has "a,b": write letters, digits'],
  [disk('vda', "<boot order='first'/>"), '<boot> has order "first": write a whole number from 1 to 999'],
  [disk('vda') + disk('vda', '', '/b.img'), '<disk> repeats the target vda'],
  [disk('vda') + disk('vdb', '', '/srv/vda.img'), '<disk> repeats the source /srv/vda.img'],
  [disk('vda', "<boot order='1'/>") + disk('vdb', "<boot order='1'/>"), '<disk> repeats the boot order 1'],
  [
    Array.from({ length: 17 }, (_, index) => disk(`vd${String.fromCharCode(97 + index)}`)).join(''),
    '<devices> has 17 disks: a VM has at most 16',
  ],
])('a disk that is refused: %s', (disks, expected) => {
  expect(refusalsOf(withDevices(disks))).toEqual([expect.stringContaining(expected)]);
});

test('a virt-install domain keeps its disks and its empty drive', async () => {
  const file = fileURLToPath(new URL('../fixtures/virt-install.xml', import.meta.url));
  const vm = readDomain(await readFile(file, 'utf8'), file);
  expect(vm.cdroms).toMatchObject([{ medium: undefined }]);
  expect(vm.disks).toMatchObject([
    { name: 'vda', ...raw('/dev/vg0/web'), read_only: false, serial: undefined, boot_order: 1 },
    {
      name: 'vdb',
      ...raw('/srv/images/web-data.img'),
      read_only: false,
      // virtio-blk reports 20 characters.
      serial: '60f91434-96ec-4cc7-b',
      boot_order: undefined,
    },
  ]);
});

test('<boot dev> orders the first drive of each kind', () => {
  const cdrom =
    "<disk device='cdrom'><driver type='qcow2'/><source file='/a.iso'/><target dev='hdc'/></disk>";
  const text = withDevices(disk('vda') + cdrom, kernelless).replace(
    '</os>',
    "<boot dev='cdrom'/><boot dev='hd'/></os>",
  );
  expect(machineOf(text)).toMatchObject({
    disks: [{ boot_order: 2 }],
    cdroms: [{ format: 'qcow2', properties: { bootindex: '1' } }],
  });
});

test('a SCSI disk is identified by its user alias, as under libvirt', () => {
  const text = withDevices(
    `<controller type='scsi' model='virtio-scsi'/>${disk('sda', "<alias name='ua-data'/>")}`,
  );
  expect(machineOf(text).disks).toMatchObject([{ properties: { device_id: 'drive-ua-data' } }]);
});

test('an unused SATA controller stays if a later one has a disk, because it shifts the default serials', () => {
  const text = withDevices(disk('sdg').replace("'sdg'", "'sdg' bus='sata'"));
  expect(machineOf(text).devices).toMatchObject([
    { properties: { id: 'sata0' } },
    { properties: { id: 'sata1' } },
  ]);
});
