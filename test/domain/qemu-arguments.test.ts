// Tests the QEMU arguments that <qemu:commandline> may add.
import { readFile } from 'node:fs/promises';
import { describe, expect, test } from 'vitest';
import { inspect } from './domains.js';
import { readDomain } from '../fixtures/read-domain.js';

const example = await readFile(new URL('../../ocf/examples/vm1.xml', import.meta.url), 'utf8');
const NAMESPACE = 'http://libvirt.org/schemas/domain/qemu/1.0';

/** Adds these elements to the example, one per line. They start at the second added line. */
function withElements(...elements: readonly string[]): string {
  return example.replace(
    '</domain>',
    `<qemu:commandline xmlns:qemu='${NAMESPACE}'>\n${elements.join('\n')}\n</qemu:commandline></domain>`,
  );
}

function withWords(...words: readonly string[]): string {
  return withElements(...words.map((word) => `<qemu:arg value='${word}'/>`));
}

/** Returns the refusals for these arguments, each with the position of its argument. */
function refusals(...words: readonly string[]): string[] {
  const first = example.split('\n').findIndex((line) => line.includes('</domain>')) + 2;
  const report = inspect(withWords(...words), { qemu_commandline: true });
  return report.refusals.map(({ line, text }) => `${line - first}: ${text}`);
}

const harmless: readonly string[] = [
  ...['-device', 'qemu-xhci,id=usb,addr=1d', '--device', 'driver=usb-tablet,bus=usb.0'],
  ...['-device', 'i6300esb', '-action', 'watchdog=inject-nmi', '-rtc', 'base=utc,driftfix=slew'],
  ...['-fw_cfg', 'name=opt/org.example/role,string=db,,primary', '-smbios', 'type=1,serial=A 1'],
  ...['-global', 'PIIX4_PM.disable_s3=1'],
];

test('allowed arguments are passed unchanged and in order', () => {
  const text = withWords(...harmless);
  expect(readDomain(text, 'vm1.xml', { qemu_commandline: true }).qemu_arguments).toEqual(harmless);
  const refusal = /^vm1\.xml:\d+: .*<qemu:commandline> is not supported: .* allow_qemu_commandline/;
  expect(() => readDomain(text, 'vm1.xml')).toThrow(refusal);
  expect(() => readDomain(text, 'vm1.xml', { qemu_commandline: false })).toThrow(refusal);
});

test('a domain without <qemu:commandline> adds no arguments', () => {
  expect(readDomain(example, 'vm1.xml', { qemu_commandline: true }).qemu_arguments).toEqual([]);
});

describe('what would leave the hold on the guest is refused by name and line, allowed or not', () => {
  test.each([
    ['-incoming', 'tcp:0:4444', 'the engine starts, stops and replicates the guest'],
    ['-S', undefined, 'the engine starts, stops'],
    ['-loadvm', 'before', 'the engine starts, stops'],
    ['-snapshot', undefined, 'its writes would not be replicated'],
    ['-qmp', 'tcp:0:4445', "write <serial type='pty'/>"],
    ['-mon', 'chardev=talk', "write <serial type='pty'/>"],
    ['-monitor', 'stdio', "write <serial type='pty'/>"],
    [
      '-chardev',
      'socket,id=talk,path=/x',
      "write <serial type='pty'/> or <serial type='file'>; only the engine may control QEMU",
    ],
    ['-serial', 'stdio', "write <serial type='pty'/>"],
    ['-machine', 'memory-backend=mine', 'write it in <os>'],
    ['-M', 'pc', 'write it in <os>'],
    ['-m', '64M', 'write <memory>'],
    ['-smp', '4', 'write it in <cpu> and <vcpu>'],
    ['-cpu', 'max', 'write it in <cpu> and <vcpu>'],
    ['-accel', 'tcg,thread=single', "write <domain type='kvm'>"],
    ['-object', 'memory-backend-ram,id=ram,size=1M', 'write the element that needs it'],
    ['-netdev', 'user,id=net0', "write an <interface type='bridge'>"],
    ['-nic', 'user', "write an <interface type='bridge'>"],
    ['-drive', 'file=/x', 'its writes would not be replicated'],
    ['-blockdev', 'driver=file', 'its writes would not be replicated'],
    ['-daemonize', undefined, 'the engine manages the QEMU process'],
    ['-sandbox', 'off', 'the engine manages the QEMU process'],
    ['-readconfig', '/x', 'the engine manages the QEMU process'],
    ['-vnc', ':0', 'write it in <video> and <graphics>'],
    ['-name', 'other', 'write it in <name> and <uuid>'],
    [
      '-no-such-thing-yet',
      undefined,
      'the allowed options are -device, -fw_cfg, -smbios, -rtc, -action, -global',
    ],
  ])('%s %s', (option, value, instead) => {
    for (const written of [option, `-${option}`])
      expect(refusals('-rtc', 'base=utc', written, ...(value === undefined ? [] : [value]))).toEqual([
        expect.stringContaining(`2: <qemu:arg> ${written} is not allowed: remove it; ${instead}`),
      ]);
  });

  test.each([
    [
      '-device',
      'vfio-pci,host=01:00.0',
      'the device "vfio-pci", whose state or output Kemari cannot protect',
    ],
    ['-device', 'vhost-vsock-pci,guest-cid=3', 'the device "vhost-vsock-pci"'],
    ['-device', 'vhost-user-fs-pci,chardev=fs', 'the device "vhost-user-fs-pci"'],
    ['-device', 'virtio-balloon-pci', 'the device "virtio-balloon-pci"'],
    ['-device', 'virtio-net-pci,netdev=net0', 'the device "virtio-net-pci"'],
    ['-device', 'virtio-blk-pci,drive=d', 'the device "virtio-blk-pci"'],
    ['-device', 'edu', 'the device "edu"'],
    ['-device', '{"driver":"edu"}', 'the device "{"driver":"edu"}"'],
    ['-device', 'edu,,=usb-tablet', 'the device "usb-tablet", whose state'],
    ['-device', 'usb-tablet,driver=edu', 'the property "driver" of a device'],
    ['-device', 'pcie-root-port,,edu', 'the device "pcie-root-port,edu"'],
    ['-device', 'usb-kbd,chardev=talk', 'the property "chardev" of a device: write one of id, bus, addr'],
    [
      '-global',
      'migration.send-configuration=on',
      '"migration.send-configuration=on": write NAME=VALUE with',
    ],
    ['-global', 'virtio-net-pci.x=1', '"virtio-net-pci.x=1"'],
    ['-fw_cfg', 'name=opt/a,file=/etc/shadow', 'a file might differ between the nodes'],
    ['-fw_cfg', 'name=etc/e820,string=x', '"name=etc/e820,string=x": write name=opt/NAME,string=TEXT'],
    ['-fw_cfg', 'opt/a,name=etc/e820,string=x', 'write name=opt/NAME,string=TEXT'],
    ['-smbios', 'file=/x', 'the property "file" of -smbios: write one of type'],
    ['-rtc', 'base=localtime', '"base=localtime": write base=utc or a date'],
    ['-rtc', 'clock=rt', '"clock=rt": write base=utc or a date'],
    ['-action', 'shutdown=poweroff', '"shutdown=poweroff": write watchdog= and one of reset'],
    ['-action', 'reset', '"reset": write watchdog= and one of reset'],
    ['-global', 'ICH9-LPC.disable_s3=0', 'write ICH9-LPC.disable_s3=1'],
    ['-action', 'watchdog=pause', '"watchdog=pause": write watchdog= and one of reset'],
  ])('%s %s', (option, value, expected) => {
    const [message, ...more] = refusals(option, value);
    expect(more).toEqual([]);
    expect(message).toMatch(/^1: <qemu:arg> has /);
    expect(message).toContain(expected);
  });

  test('reports non-options, missing values and multiple errors', () => {
    expect(refusals('disk.img', '-device', '-rtc', 'base=utc', 'more', '-S')).toEqual([
      '0: <qemu:arg> disk.img is not an option, so QEMU would treat it as a disk: remove it',
      '1: <qemu:arg> -device lacks its value: add it as the next <qemu:arg>',
      '4: <qemu:arg> more is not an option, so QEMU would treat it as a disk: remove it',
      expect.stringContaining('5: <qemu:arg> -S is not allowed'),
    ]);
  });

  test('rejects too many, oversized, multi-line and missing arguments', () => {
    expect(refusals(...Array<string>(65).fill('-S')).at(0)).toContain('has 65 arguments: at most 64');
    for (const word of ['x'.repeat(1025), 'ä'.repeat(600), 'base=utc&#10;', 'base=utc&#27;'])
      expect(refusals('-rtc', word)).toEqual([expect.stringContaining('1: <qemu:arg> has a value of more')]);
    const report = inspect(withElements('<qemu:arg/>'), { qemu_commandline: true });
    expect(report).toMatchObject({
      refusals: [{ text: expect.stringContaining('lacks the attribute value') as string }],
    });
  });

  test("QEMU's environment", () => {
    const text = withElements("<qemu:env name='LD_PRELOAD' value='/x'/>", "<qemu:arg value='-S'/>");
    const report = inspect(text, { qemu_commandline: true });
    expect(report).toMatchObject({
      refusals: [
        {
          text: '<qemu:env> is not supported: the engine controls the devices and environment of QEMU; remove it (kemari import --drop qemu-override)',
        },
        { text: expect.stringContaining('-S is not allowed') as string },
      ],
    });
  });
});
