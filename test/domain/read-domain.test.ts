import { describe, expect, test } from 'vitest';
import type { Vm } from '../../src/domain/vm.js';
import { FILE, least, second, usual } from './domains.js';
import { readDomain } from '../fixtures/read-domain.js';

test('a minimal domain', () => {
  expect(readDomain(least, FILE)).toEqual({
    name: 'vm1',
    uuid: '6f1c1d2e-3a4b-4c5d-8e6f-7a8b9c0d1e2f',
    memory_mib: 256,
    accel: 'auto',
    emulator: undefined,
    machine: 'pc-i440fx-7.2',
    vcpus: 1,
    topology: undefined,
    cpu: 'qemu64,svm=off,vmx=off',
    hpet: true,
    firmware: undefined,
    kernel: '/boot/vmlinuz',
    initrd: '/boot/initrd',
    cmdline: '',
    console_log: undefined,
    interfaces: [{ mac: '52:54:00:6b:00:01', bridge: 'br0', tap: undefined, model: 'virtio' }],
    disks: [],
    rng: undefined,
    video: undefined,
    vnc: undefined,
    cdroms: [],
    devices: [],
    options: [],
    qemu_arguments: [],
  });
});

test('a live dump', () => {
  expect(readDomain(usual, FILE)).toEqual({
    name: 'db-1',
    uuid: '6f1c1d2e-3a4b-4c5d-8e6f-7a8b9c0d1e2f',
    memory_mib: 2048,
    accel: 'tcg',
    emulator: '/usr/bin/qemu-system-x86_64',
    machine: 'pc-q35-7.2',
    vcpus: 4,
    topology: { sockets: 1, dies: 1, cores: 2, threads: 2 },
    cpu: 'Skylake-Server,svm=off,vmx=off,aes=on,avx512f=off',
    hpet: false,
    firmware: '/usr/share/OVMF/OVMF_CODE.fd',
    kernel: '/boot/vmlinuz',
    initrd: '/boot/initrd',
    cmdline: 'console=ttyS0 quiet',
    console_log: '/var/log/db.console',
    interfaces: [{ mac: '52:54:00:6b:00:02', bridge: 'br-lan', tap: 'vm-db', model: 'virtio' }],
    disks: [],
    rng: { source: 'urandom', rate: { bytes: 4096, period_ms: 2000 } },
    video: { memory_mib: 16 },
    vnc: { address: '127.0.0.1', port: undefined },
    cdroms: [],
    devices: [],
    options: [{ name: 'rtc', properties: { driftfix: 'slew' } }],
    qemu_arguments: [],
  });
});

describe('optional devices', () => {
  const vmWith = (from: string, to: string): Vm => {
    expect(least).toContain(from);
    return readDomain(least.replace(from, to), FILE);
  };
  const rng = (inside: string, model = 'virtio'): Vm['rng'] =>
    vmWith('</devices>', `<rng model='${model}'>${inside}</rng></devices>`).rng;

  test('an emulated NIC', () => {
    const vm = vmWith("<model type='virtio'/>", "<model type='e1000'/>");
    expect(vm.interfaces).toMatchObject([{ model: 'e1000' }]);
  });

  test('several interfaces, in their order', () => {
    const vm = vmWith('</devices>', `${second('09')}${second('02')}</devices>`);
    expect(vm.interfaces.map(({ mac }) => mac.slice(-2))).toEqual(['01', '09', '02']);
  });

  test.each([
    ["<graphics type='vnc' port='5901' listen='::1'/>", { address: '::1', port: 5901 }],
    ["<graphics type='vnc' port='-1'><listen type='address'/></graphics>", { address: '127.0.0.1' }],
    ["<graphics type='vnc' autoport='yes' listen='localhost'/>", { address: '127.0.0.1' }],
  ])('a display: %s', (graphics, vnc) => {
    const vm = vmWith('</devices>', `${graphics}<video><model type='vga' vram='8192'/></video></devices>`);
    expect(vm).toMatchObject({ video: { memory_mib: 8 }, vnc });
  });

  test('video without graphics, and no video', () => {
    expect(vmWith('</devices>', "<video><model type='vga'/></video></devices>")).toMatchObject({
      video: { memory_mib: 16 },
      vnc: undefined,
    });
    expect(vmWith('</devices>', "<video><model type='none'/></video></devices>").video).toBeUndefined();
  });

  test.each([
    ['/run/vm1-agent.sock', '/run/vm1-agent.sock'],
    ['/run/libvirt/qemu/channel/3-vm1/org.qemu.guest_agent.0', undefined],
    ['/var/lib/libvirt/qemu/channel/target/domain-3-vm1/org.qemu.guest_agent.0', undefined],
  ])('the guest agent socket %s is kept unless libvirt generated it', (path, socket) => {
    const channel = `<channel type='unix'><source mode='bind' path='${path}'/><target type='virtio' name='org.qemu.guest_agent.0'/></channel>`;
    expect(vmWith('</devices>', `${channel}</devices>`).guest_agent).toMatchObject({ socket });
  });

  test('random numbers', () => {
    expect(rng("<backend model='random'/>")).toEqual({ source: 'urandom', rate: undefined });
    expect(rng("<backend model='builtin'/>", 'virtio-transitional')).toMatchObject({ source: 'builtin' });
    expect(rng("<rate bytes='1'/><backend model='random'>/dev/random</backend>")).toEqual({
      source: 'random',
      rate: { bytes: 1, period_ms: 1000 },
    });
  });
});
