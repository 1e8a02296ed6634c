// Import keeps what a guest relies on under libvirt. The expected values are those of `virsh domxml-to-native` (libvirt 9.0).
import { expect, test } from 'vitest';
import type { Finding } from '../../src/domain/finding.js';
import type { DomainReport } from '../../src/domain/read-domain.js';
import { rankNotices } from '../../src/domain/support/minor.js';
import { fixture, inspect } from '../domain/domains.js';
import { machineOf } from '../domain/spec-of.js';
import { atImport, hostWithoutQemu, textOf } from './fixture.js';

const domain = (name: string) => fixture(`defaults/${name}.xml`);
const PLAIN = domain('disk-no-discard');

const imported = async (text: string) => await atImport(text, await hostWithoutQemu());
/** The latest version that release 0.3.0 runs. */
const inVersion2 = (text: string) =>
  inspect(
    text.replace('<devices>', "<metadata><k:hardware xmlns:k='urn:kemari:domain' version='2'/></metadata>$&"),
  );
/** The notices that import shows without --verbose. */
const visible = ({ notices }: { notices: readonly Finding[] }) =>
  rankNotices(notices).visible.map(({ feature }) => feature);

test('only an imported virtio interface lacks the VLAN filter', async () => {
  const trunk = PLAIN.replace('</interface>', "<vlan trunk='yes'><tag id='20'/></vlan>$&");
  const [before, after] = [inVersion2(trunk), await imported(trunk)];
  expect(before.vm?.interfaces[0]?.properties).not.toHaveProperty('ctrl_vlan');
  expect(after.vm?.interfaces[0]?.properties).toHaveProperty('ctrl_vlan', 'off');
  const e1000 = await imported(trunk.replace("<model type='virtio'/>", "<model type='e1000'/>"));
  expect(e1000.vm?.interfaces[0]?.properties).not.toHaveProperty('ctrl_vlan');
});

const withDriver = (attributes: string) => PLAIN.replace("type='raw'", `$& ${attributes}`);

test.each([
  ['', true],
  ["discard='ignore'", true],
  ["discard='unmap'", undefined],
])('an imported disk with <driver %s> ignores discards: %s', async (attributes, expected) => {
  const text = withDriver(attributes);
  expect(machineOf((await imported(text)).output).disks[0]?.ignores_discards).toBe(expected);
  expect(inVersion2(text).vm?.disks[0]).not.toHaveProperty('ignores_discards');
  expect(visible(inVersion2(text)).includes('discard')).toBe(attributes.includes('ignore'));
});

test.each([
  ['writethrough', 'off'],
  ['directsync', 'off'],
  ['none', undefined],
])("an imported disk with cache='%s' has write-cache=%s", async (mode, expected) => {
  const text = domain('disk-writethrough').replace("'writethrough'", `'${mode}'`);
  expect((await imported(text)).vm?.disks[0]?.properties?.['write-cache']).toBe(expected);
  expect(inVersion2(text).vm?.disks[0]?.properties?.['write-cache']).toBeUndefined();
  expect(visible(inVersion2(text)).includes('write-cache')).toBe(expected === 'off');
});

test.each([
  ['no <console>', ''],
  ['the <console> of a dump', "<console type='pty'><target type='serial' port='1'/></console>"],
  ['a plain <console>', "<console type='pty'/>"],
])('COM2 is the console of an imported domain with %s', async (_, console) => {
  const text = domain('serial-com2').replace('</serial>', `$&${console}`);
  const ports = ({ vm }: DomainReport) => vm?.devices.filter(({ driver }) => driver === 'isa-serial');
  const [before, after] = [inVersion2(text), await imported(text)];
  expect(ports(after)).toEqual([{ driver: 'isa-serial', properties: { index: '1' } }]);
  expect(visible(after)).not.toContain('extra-console');
  expect(ports(before)).toEqual([]);
  expect(visible(before)).toContain('serial-port');
});

test('COM1 stays the console of a domain that also has COM2', async () => {
  const report = await imported(
    domain('serial-com2').replace('</serial>', "$&<serial type='pty'><target port='0'/></serial>"),
  );
  expect(report.vm?.devices.map(({ driver }) => driver)).not.toContain('isa-serial');
  expect(visible(report)).toContain('extra-console');
});

test('an imported guest boots only from the drives in its boot order', async () => {
  expect((await imported(PLAIN)).vm?.options).toEqual([{ name: 'boot', properties: { strict: 'on' } }]);
  expect(inVersion2(PLAIN).vm?.options).toEqual([]);
});

const withModel = (name: string) => domain('nic-virtio-net').replace("'virtio-net'", `'${name}'`);

test.each([
  ['virtio-net', { model: 'virtio' }],
  ['virtio-net-pci', { model: 'virtio' }],
  ['virtio-net-pci-transitional', { model: 'virtio', virtio: 'transitional' }],
  ['virtio-net-pci-non-transitional', { model: 'virtio', virtio: 'modern' }],
  ['e1000-82540em', { model: 'e1000' }],
  ['pcnet', { model: 'pcnet' }],
])('an imported interface of the model %s is at 01:00.0', async (name, expected) => {
  const { vm } = await imported(withModel(name));
  expect(vm?.interfaces).toMatchObject([{ ...expected, properties: { bus: 'pci.1', addr: '0x0' } }]);
});

test('a pcnet interface keeps its address in hardware version 2', () => {
  expect(inVersion2(withModel('pcnet')).vm?.interfaces).toMatchObject([
    { properties: { bus: 'pci.2', addr: '0x1' } },
  ]);
});

test.each([
  ['ne2k_pci', '01:00.0'],
  ['vmxnet3', '02:01.0'],
])("import gives the refused model %s libvirt's address %s", async (name, address) => {
  const { refusals, changes } = await imported(withModel(name));
  expect(refusals).toMatchObject([{ feature: 'nic-model' }]);
  expect(textOf(changes)).toContain(`interface at ${address}`);
});

test.each([
  ['invariant-tsc', domain('cpu-invtsc')],
  ['invariant-tsc', PLAIN.replace(/<cpu [^]*<\/cpu>/, "<cpu mode='host-passthrough' migratable='off'/>")],
  ['geometry', PLAIN.replace('</disk>', "<geometry cyls='1024' heads='255' secs='63'/>$&")],
  [
    'open-tray',
    PLAIN.replace(
      '</disk>',
      "$&<disk device='cdrom'><source file='/a.iso'/><target dev='sda' bus='sata' tray='open'/></disk>",
    ),
  ],
])('the notice %s is not minor (%#)', (feature, text) => {
  expect(visible(inspect(text))).toContain(feature);
});

test('the permission for QEMU arguments is offered only if it is enough', async () => {
  const text = domain('advice-qemu-argument');
  const refusals = textOf(inspect(text).refusals);
  expect(refusals).toMatch(/^.*-overcommit is not allowed.*--drop qemu-commandline\)$/);
  expect(refusals).not.toContain('allow_qemu_commandline');
  expect((await atImport(text, await hostWithoutQemu(), { drop: ['qemu-commandline'] })).refusals).toEqual(
    [],
  );
  const allowed = text.replace('-overcommit', '-device').replace('cpu-pm=on', 'pvpanic');
  expect(textOf(inspect(allowed).refusals)).toContain('set allow_qemu_commandline=true');
});

test('a kernel needs neither an initrd nor a disk', () => {
  const text = PLAIN.replace(/<disk [^]*<\/disk>/, '').replace(
    "<boot dev='hd'/>",
    '<kernel>/boot/memtest86+x64.bin</kernel>',
  );
  expect(inspect(text).vm).toMatchObject({ kernel: '/boot/memtest86+x64.bin', initrd: undefined, disks: [] });
});

test('import keeps host-passthrough, and recommends host-model', async () => {
  const { vm, warnings } = await imported(
    PLAIN.replace(/<cpu [^]*<\/cpu>/, "<cpu mode='host-passthrough'/>"),
  );
  expect(vm?.cpu).toMatch(/^host,/);
  expect(textOf(warnings)).toContain("write mode='host-model'");
  expect((await imported(PLAIN)).warnings).toEqual([]);
});
