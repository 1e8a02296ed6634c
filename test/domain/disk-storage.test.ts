// Network sources, encryption, backing chains, USB disks and I/O limits.
import { expect, test } from 'vitest';
import { nameOfSource, secretFilesOf } from '../../src/domain/disk-source.js';
import { disk, FILE, noticesOf, refusalsOf, withDevices } from './domains.js';
import { machineOf } from './spec-of.js';
import { readDomain } from '../fixtures/read-domain.js';

const UUID = '0a81f5b2-8403-4b23-88d6-21ccc2f80d6f';
const network = (source: string, inside = '') =>
  `<disk type='network'>${source}<target dev='vda'/>${inside}</disk>`;
const luks = (reference: string) =>
  `<encryption format='luks'><secret type='passphrase' ${reference}/></encryption>`;
const qcow2 = (inside: string) => disk('vda', `<driver type='qcow2'/>${inside}`);
const base = (format: string, inside: string, next = '') =>
  `<backingStore type='file' index='2'><format type='${format}'/><source file='/srv/${format}'>${inside}</source>${next}</backingStore>`;
const disksOf = (xml: string) => readDomain(withDevices(xml), FILE).disks;

test.each([
  [
    "<source protocol='rbd' name='vms/a'><host name='m1' port='6789'/><host name='fd00::2'/></source>",
    `<auth username='vms'><secret type='ceph' uuid='${UUID.toUpperCase().replaceAll('-', '')}'/></auth>`,
    'rbd://m1:6789,[fd00::2]:0/vms/a',
    [UUID],
  ],
  [
    "<source protocol='rbd' name='vms/team/a'><config file='/etc/ceph/b.conf'/><snapshot name='s'/></source>",
    '<readonly/>',
    'rbd:///vms/team/a@s',
    [],
  ],
  [
    "<source protocol='iscsi' name='iqn.2026-01.a:b/3'><host name='san'/><auth username='u'><secret type='iscsi' usage='../a,b'/></auth></source>",
    luks("usage='/srv/é'"),
    'iscsi://san:3260/iqn.2026-01.a:b/3',
    ['iscsi-..%2fa%2cb', 'passphrase-%2fsrv%2f%c3%a9'],
  ],
])('%s is read with its secret files', (source, inside, name, files) => {
  const xml = network(source, inside);
  expect(disksOf(xml).map((one) => nameOfSource(one.source))).toEqual([name]);
  expect(machineOf(withDevices(xml)).disks.flatMap(secretFilesOf)).toEqual(
    files.map((file) => `/etc/kemari/secrets/${file}`),
  );
});

test.each([
  ['', 'iqn.2008-11.org.linux-kvm:6f1c1d2e-3a4b-4c5d-8e6f-7a8b9c0d1e2f'],
  ["<initiator><iqn name='iqn.2026-01.a:vm'/></initiator>", 'iqn.2026-01.a:vm'],
])('an iSCSI source with %j logs in as under libvirt', (inside, initiator) => {
  const source = `<source protocol='iscsi' name='iqn.2026-01.a:b'><host name='san'/>${inside}</source>`;
  expect(disksOf(network(source))).toMatchObject([{ source: { lun: 0, initiator } }]);
});

test('the engine follows <backingStore> only if a base needs a secret', () => {
  const chain = (inside: string) => qcow2(base('qcow2', '', base('raw', inside, '<backingStore/>')));
  expect(disksOf(chain(''))[0]).not.toHaveProperty('backing');
  const encrypted = withDevices(chain(luks(`uuid='${UUID}'`)));
  expect(noticesOf(encrypted)).not.toContain('backing-store');
  expect(machineOf(encrypted).disks[0]?.backing).toEqual([
    { source: { kind: 'local', path: '/srv/qcow2' }, format: 'qcow2' },
    {
      source: { kind: 'local', path: '/srv/raw' },
      format: 'raw',
      encryption: { secret: `/etc/kemari/secrets/${UUID}` },
      ends_chain: true,
    },
  ]);
});

test('a USB disk takes its port after the hubs and before the input devices', () => {
  const stick = disk('sda', '<readonly/><serial>s1</serial>').replace(
    "'sda'",
    "'sda' bus='usb' removable='on'",
  );
  const { devices, disks } = machineOf(withDevices(`<input type='tablet'/>${stick}<hub type='usb'/>`));
  expect(devices?.slice(1)).toMatchObject([
    { driver: 'usb-hub', properties: { port: '1' } },
    { driver: 'usb-bot', properties: { id: 'usb-disk-sda', port: '2', serial: 's1' } },
    { driver: 'usb-tablet', properties: { port: '1.1' } },
  ]);
  expect(disks).toMatchObject([{ bus: 'scsi', properties: { bus: 'usb-disk-sda.0', removable: 'on' } }]);
});

test('<iotune> gives rates, bursts and a group', () => {
  const values = {
    total_bytes_sec: 0,
    read_iops_sec: 50,
    read_iops_sec_max: 90,
    read_iops_sec_max_length: 3,
    write_bytes_sec: 7,
    size_iops_sec: 4096,
    group_name: 'g',
  };
  const iotune = Object.entries(values).map(([name, value]) => `<${name}>${value}</${name}>`);
  expect(
    machineOf(withDevices(disk('vda', `<iotune>${iotune.join('')}</iotune>`))).disks[0]?.io_limits,
  ).toEqual({
    rates: [
      { direction: 'read', unit: 'iops', per_s: 50, burst: { per_s: 90, length_s: 3 } },
      { direction: 'write', unit: 'bytes', per_s: 7 },
    ],
    operation_bytes: 4096,
    group: 'g',
  });
});

test.each(['<read_iops_sec_max>5</read_iops_sec_max>', '<read_iops_sec>-1</read_iops_sec>', '<speed/>'])(
  '%s in <iotune> is ignored with a notice',
  (xml) => {
    const text = withDevices(disk('vda', `<iotune>${xml}</iotune>`));
    expect(noticesOf(text)).toContain('invalid-io-limit');
    expect(machineOf(text).disks[0]).not.toHaveProperty('io_limits');
  },
);

test.each([
  [network("<source protocol='rbd' name='vms/a:key=x'/>"), 'write POOL/IMAGE'],
  [network("<source protocol='rbd' name='vms/a'><snapshot name='s'/></source>"), 'add <readonly/>'],
  [network("<source protocol='iscsi' name='iqn.a/1'/>"), '<source> lacks <host>'],
  [disk('vda', luks("uuid='../sync.key'")), '<secret> names no secret'],
  [disk('vda', "<encryption format='luks'/>"), '<encryption> lacks <secret>'],
  [disk('vda', base('raw', luks("usage='a'"))), 'is below a raw image'],
  [
    disk('hdc', luks("usage='a'")).replace('<disk', "<disk device='cdrom'"),
    "<encryption format='luks'> is not supported",
  ],
])('%s is refused', (xml, expected) => {
  expect(refusalsOf(withDevices(xml))).toEqual([expect.stringContaining(expected)]);
});
