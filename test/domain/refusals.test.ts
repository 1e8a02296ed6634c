// Each refusal names the element, its line and a remedy.
import { expect, test } from 'vitest';
import { inspectDomain, parseDomain } from '../../src/domain/read-domain.js';
import { DROPPABLE } from '../../src/domain/support/table.js';
import {
  disk,
  FILE,
  fixture,
  inspect,
  least,
  refusalOf,
  refusalsOf,
  refusedWith,
  second,
  withDevices,
} from './domains.js';

const QEMU = "xmlns:q='http://libvirt.org/schemas/domain/qemu/1.0'";
const inside = (parent: string, xml: string): string => least.replace(`</${parent}>`, `${xml}</${parent}>`);
const onMacvtap = (xml: string): string =>
  inside('interface', xml).replace("'bridge'", "'direct'").replace("bridge='br0'", "dev='eth0'");
const rng = (xml: string): string => `<rng model='virtio'>${xml}</rng>`;

const DROPPABLE_SAMPLES: Record<string, string> = {
  tpm: withDevices("<tpm model='tpm-tis'><backend type='emulator' version='1.2'/></tpm>"),
  hostdev: withDevices("<hostdev mode='subsystem'/>"),
  filesystem: withDevices("<filesystem><driver type='virtiofs'/></filesystem>"),
  smartcard: withDevices("<smartcard mode='host'/>"),
  shmem: withDevices("<shmem name='a'/>"),
  vsock: withDevices("<vsock model='virtio'/>"),
  'memory-device': withDevices("<memory model='dimm'/>"),
  'other-device': withDevices("<iommu model='intel'/>"),
  'launch-security': inside('domain', "<launchSecurity type='sev'/>"),
  serial: withDevices("<serial type='tcp'><source mode='bind' service='4555'/></serial>"),
  'network-boot': inside('interface', "<boot order='1'/>"),
  filterref: inside('interface', "<filterref filter='my-own'/>"),
  'port-isolation': onMacvtap("<port isolated='yes'/>"),
  vlan: onMacvtap("<vlan><tag id='5'/></vlan>"),
  virtualport: inside('interface', "<virtualport type='802.1Qbh'/>"),
  'interface-setup': inside('interface', "<script path='/etc/ifup'/>"),
  'link-down': inside('interface', "<link state='down'/>"),
  shareable: withDevices(disk('vda', '<shareable/>')),
  transient: withDevices(disk('vda', '<transient/>')),
  floppy: withDevices("<disk device='floppy'><source file='/a.img'/><target dev='fda'/></disk>"),
  'network-medium': withDevices(
    "<disk type='network' device='cdrom'><source protocol='http'/><target dev='hda'/></disk>",
  ),
  'host-smbios': inside('os', "<smbios mode='host'/>"),
  fwcfg: inside('domain', "<sysinfo type='fwcfg'><entry name='opt/a'>b</entry></sysinfo>"),
  'boot-file': inside('os', "<acpi><table type='slic'>/slic.dat</table></acpi>"),
  'xen-loader': inside('os', "<loader type='rom'>/usr/lib/xen/boot/hvmloader</loader>"),
  'xen-device': withDevices("<panic model='isa'/>", fixture('cases/xen-hvm.xml')),
  'qemu-commandline': inside('domain', `<q:commandline ${QEMU}><q:arg value='-s'/></q:commandline>`),
  'qemu-override': inside('domain', `<q:override ${QEMU}/>`),
  unknown: withDevices('<gadget/>'),
};

test.each(DROPPABLE)('--drop %s resolves its refusal', (feature) => {
  const document = parseDomain(DROPPABLE_SAMPLES[feature] ?? least, FILE);
  const { refusals } = inspectDomain(document.root);
  expect(refusals).toMatchObject([{ feature }]);
  expect(refusals[0]?.text).toContain(`(kemari import --drop ${feature})`);
  refusals[0]?.drop?.();
  expect(refusalsOf(document.toString())).toEqual([]);
});

test.each([
  ["<hostdev mode='subsystem'/>", '<hostdev> is not supported: a host device cannot fail over; remove it'],
  ["<graphics type='vnc' port='80'/>", '<graphics> has port "80": write a whole number from 5900 to 65535'],
  [rng(''), "<rng> lacks <backend>: add <backend model='random'>/dev/urandom</backend>"],
  [rng("<backend model='egd' type='udp'/>"), "<backend model='egd'> is not supported"],
  [
    rng("<backend model='random'>/dev/hwrng</backend>"),
    "write <backend model='random'>/dev/urandom</backend>",
  ],
  [
    rng("<rate bytes='0'/><backend model='random'/>"),
    '<rate> has bytes "0": write a whole number from 1 to 1048576',
  ],
  [rng("<backend model='random'/>").repeat(2), '<rng> appears more than once'],
  ["<serial type='file'/>", '<serial> lacks <source>'],
  ["<watchdog model='itco'/>", "has model='itco': write 'i6300esb' or 'ib700'"],
  ["<watchdog model='ib700'/><watchdog model='i6300esb' action='none'/>", "write action='reset'"],
  ["<controller type='usb' model='none'/><input type='tablet'/>", '<input> has no free USB port'],
  [second('01').replace('6b', '6B'), '<interface> repeats the MAC address 52:54:00:6b:00:01 of line 13'],
  [second('02', "<target dev='t1'/>") + second('03', "<target dev='t1'/>"), 'repeats the target t1'],
])('%s is refused', (device, expected) => {
  expect(inspect(withDevices(device)).refusals).toMatchObject([
    { line: 18, text: expect.stringContaining(expected) as string },
  ]);
});

test.each([
  ["type='kvm'", "type='lxc'", 1, "<domain> has type='lxc': write 'kvm' or 'qemu' or 'xen'"],
  ["type='kvm'", '', 1, "<domain> lacks the attribute type: write type='kvm'"],
  ['<name>vm1<', '<name><', 2, '<name> is empty'],
  ['</name>', '</name><name>vm2</name>', 2, '<name> appears more than once'],
  ['<uuid>6f1c1d2e-3a4b-4c5d-8e6f-7a8b9c0d1e2f</uuid>', '', 1, '<domain> lacks <uuid>'],
  ['8e6f-7a8b9c0d1e2f', '8e6f', 3, 'write a UUID'],
  ["unit='MiB'>256", '>1000', 4, '<memory> is 1024000 bytes: write a size from 16'],
  ["unit='MiB'", "unit='parsecs'", 4, 'write a whole number with a unit'],
  ["unit='MiB'", "unit='toString'", 4, 'write a whole number with a unit'],
  ["unit='MiB'>256", "unit='TiB'>999999999999999", 4, 'from 16 to 1048576'],
  ['<vcpu>1<', '<vcpu>0<', 5, '<vcpu> has the number "0": write a whole number from 1 to 64'],
  ['<vcpu>1<', "<vcpu current='3'>2<", 5, '<vcpu> has current "3": write a whole number from 1 to 2'],
  ['pc-i440fx-7.2', 'pc', 7, "<type machine='pc'> is not supported"],
  ['x86_64', 'i686', 7, "<type> has arch='i686': write 'x86_64'"],
  ['x86_64', 'ppc64le', 7, 'only x86-64 guests are supported'],
  ['>hvm<', '>linux<', 7, '<type> has "linux": write hvm'],
  ['<kernel>/boot/vmlinuz</kernel>', '', 6, '<os> lacks <kernel>: add <kernel>FILE</kernel>'],
  ['/boot/initrd', 'boot/initrd', 9, '<initrd> has "boot/initrd": write an absolute path'],
  ['</os>', '<loader>/OVMF_CODE.fd</loader></os>', 10, "<loader> must have readonly='yes'"],
  ['</os>', '<nvram>/x</nvram></os>', 6, '<os> lacks a <loader> path'],
  ['<features>', "<cpu mode='host-model'/><features>", 11, "<cpu mode='host-model'> is not supported"],
  ['<features>', "<cpu><feature name='x' policy='maybe'/></cpu><features>", 11, "has policy='maybe'"],
  ['<features>', "<cpu><topology sockets='2'/></cpu><features>", 11, 'describes 2 vCPUs, but <vcpu> has 1'],
  ['<features>', '<cpu><model>x,hv=on</model></cpu><features>', 11, '<model> has "x,hv=on": write a name'],
  ['<features>', '<on_reboot>sleep</on_reboot><features>', 11, '<on_reboot> has "sleep": write restart'],
  ["type='bridge'>", "type='user'>", 13, "write type='bridge'"],
  ['52:54:00:6b:00:01', '53:54:00:6b:00:01', 14, 'write a unicast MAC address'],
  ["bridge='br0'", "bridge='a-very-long-name'", 15, 'of at most 15 characters'],
  ["type='virtio'", "type='ne2k_isa'", 16, "write type='virtio' or type='e1000'"],
  [
    '</devices>',
    `${[2, 3, 4, 5, 6, 7, 8, 9].map((last) => second(`0${last}`)).join('')}</devices>`,
    12,
    'has 9 interfaces: a VM has 1 to 8',
  ],
  ['<domain ', "<domain xmlns='urn:other' ", 1, 'attribute xmlns of <domain> is not supported'],
  ['<kernel>', "<kernel xmlns='urn:other'>", 8, 'attribute xmlns of <kernel> is not supported'],
  ['</os>', '<cmdline>quiet\ninit=/bin/sh</cmdline></os>', 10, '<cmdline> has a line break or a control'],
  ['</os>', '<cmdline>quiet\u001b[2J</cmdline></os>', 10, '<cmdline> has a line break or a control'],
  ['</os>', '<cmdline>quiet&#x202e;</cmdline></os>', 10, '<cmdline> has a line break or a control'],
  ['<name>vm1<', '<name>vm1&#27;[2J\n<', 2, '<name> has a line break or a control'],
  ['<vcpu>1<', '<vcpu>1&#27;[2J\n<', 5, '<vcpu> has the number "1\\u{1b}[2J": write'],
  ['<vcpu>', 'words<vcpu>', 1, '<domain> has text ("words"): remove it'],
])('%j replaced by %j is refused', (from, to, line, expected) => {
  const message = refusedWith(from, to);
  expect(message).toContain(expected);
  expect(message.startsWith(`${FILE}:${line}: `), message).toBe(true);
});

test('one run reports all refusals in line order, including several in one element', () => {
  const wrong = withDevices('<gadget/>')
    .replace('<vcpu>1', '<vcpu>none')
    .replace("type='bridge'", "type='user'")
    .replace('</interface>', '<filterref/></interface>');
  expect(inspect(wrong).refusals.map(({ line, text }) => `${line} ${text.split(':')[0] ?? ''}`)).toEqual([
    '5 <vcpu> has the number "none"',
    "13 <interface type='user'> is not supported",
    '17 <filterref> is not supported',
    '18 <gadget> is not supported',
  ]);
  expect(refusalOf(wrong)).toContain(` (and 3 more: kemari check-config ${FILE} lists them)`);
});

test('a long value is shortened, and the remedy stays', () => {
  const long = 'x'.repeat(5000);
  for (const [from, to, remedy] of [
    ["<interface type='bridge'>", `<interface type='${long}'>`, "write type='bridge'"],
    ["bridge='br0'", `bridge='${long}'`, 'write the name'],
    ["<model type='virtio'/>", `<model type='${long}'/>`, "write type='virtio'"],
    ['<acpi/>', `<acpi/><${long}/>`, 'remove it'],
    ['<vcpu>1', `<vcpu>${long}`, 'write a whole number'],
  ] as const) {
    const message = refusedWith(from, to);
    expect(message.length).toBeLessThan(800);
    expect(message).toContain(remedy);
  }
});
