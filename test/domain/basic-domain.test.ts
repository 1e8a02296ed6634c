// A domain that release be195c3 accepts keeps its hardware.
import { expect, test } from 'vitest';
import { descendants, type Element } from '../../src/common/xml.js';
import { isBasicDomain } from '../../src/domain/basic-domain.js';
import { parseDomain } from '../../src/domain/read-domain.js';
import { FILE, fixture, least, withDevices } from './domains.js';
import { machineOf } from './spec-of.js';
import { readDomain } from '../fixtures/read-domain.js';

const text = fixture('basic/every-element.xml');
const rootOf = (xml: string): Element => parseDomain(xml, FILE).root;

test('the VM equals that of the release', () => {
  const released = JSON.parse(fixture('basic/every-element.json')) as { disks: object[] };
  // That release ignored the error policy and dumpCore, which are no hardware.
  const error_policy = { stop_on_read: true, stop_on_write: true };
  const disks = released.disks.map((disk, at) => (at === 1 ? { ...disk, error_policy } : disk));
  const host_tuning = expect.objectContaining({ omits_ram_from_dumps: true }) as object;
  expect(readDomain(text, FILE)).toEqual({
    ...released,
    disks,
    host_tuning,
    cdroms: [],
    devices: [],
    options: [],
  });
});

test('the spec has no layout, so QEMU assigns the slots and virtio is legacy', () => {
  expect(JSON.stringify(machineOf(text))).not.toMatch(/"(properties|virtio|bus|devices|options|on_crash)":/);
});

test.each(['controller', 'memballoon', 'disk', 'graphics', 'cpu', 'clock', 'loader', 'serial'])(
  'a domain without <%s> is still basic',
  (name) => {
    const document = parseDomain(text, FILE);
    for (const element of descendants(document.root, name)) element.remove();
    expect(isBasicDomain(rootOf(document.toString()))).toBe(true);
  },
);

test.each([
  withDevices("<memballoon model='virtio'/>"),
  withDevices("<controller type='usb'/>"),
  withDevices("<disk type='file'><source file='/a'/><target dev='hda'/></disk>"),
  withDevices("<graphics type='vnc'/>"),
  least.replace("<model type='virtio'/>", ''),
  least.replace('</interface>', "<address type='pci'/></interface>"),
  least.replace('<acpi/>', ''),
])('other XML selects the layout of libvirt: %#', (xml) => {
  expect(machineOf(xml).interfaces).toMatchObject([{ properties: { bus: 'pci.0' } }]);
});
