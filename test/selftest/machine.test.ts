import { expect, test } from 'vitest';
import { sizeLike, testMachine } from '../../src/selftest/machine.js';
import { readDomain } from '../fixtures/read-domain.js';

const DOMAIN = `<domain type='kvm'><name>vm1</name><uuid>6f1c1d2e-3a4b-4c5d-8e6f-7a8b9c0d1e2f</uuid>
  <memory unit='GiB'>64</memory><vcpu cpuset='0'>8</vcpu>
  <os><type arch='x86_64' machine='pc-i440fx-7.2'>hvm</type>
    <loader readonly='yes' type='pflash'>/private/code.fd</loader><nvram>/private/vars.fd</nvram></os>
  <features><acpi/></features><cpu mode='custom'><model>Nehalem</model></cpu>
  <devices>
    <disk type='network' device='disk'><driver name='qemu' type='qcow2'/><target dev='vda' bus='virtio'/>
      <source protocol='nbd' name='private'><host name='private.example' port='10809'/></source>
      <address type='pci' bus='0' slot='0x1c' function='0'/></disk>
    <disk type='file' device='cdrom'><source file='/private/cd.iso'/><target dev='hdc' bus='ide'/></disk>
    <interface type='bridge'><mac address='52:54:00:6b:00:01'/><source bridge='private'/><model type='e1000'/>
      <target dev='private0'/><address type='pci' bus='0' slot='0x1a' function='0'/></interface>
    <serial type='file'><source path='/private/console'/></serial>
    <channel type='unix'><source mode='bind' path='/private/agent'/>
      <target type='virtio' name='org.qemu.guest_agent.0'/></channel>
    <tpm model='tpm-tis'><backend type='emulator' version='2.0'/></tpm>
    <video><model type='vga'/></video><graphics type='vnc' passwd='private'/>
  </devices></domain>`;

const domain = readDomain(DOMAIN, 'vm1.xml');
const { vm, blanks } = testMachine(domain, '/scratch');

test("the machine has the domain's hardware, and its own devices in free slots", () => {
  expect(vm).toMatchObject({ machine: domain.machine, cpu: domain.cpu, devices: domain.devices });
  expect(vm.interfaces).toMatchObject([
    { model: 'virtio', properties: { addr: '0x1b' } },
    { model: 'e1000', properties: { addr: '0x1a' } },
  ]);
  expect(vm.disks.map(({ properties }) => properties?.['addr'])).toEqual(['0x19', '0x1c']);
  expect([...blanks.keys()]).toEqual(['/scratch/nvram', '/scratch/tpm', '/scratch/idle-0.raw']);
});

test('the machine refers to no file, network, identity or host setting of the domain', () => {
  expect(JSON.stringify(vm)).not.toMatch(/private|vm1|6f1c1d2e|52:54:00|"\/(?!scratch)/);
  expect(vm.vnc).toBeUndefined();
  expect([domain.host_tuning === undefined, vm.host_tuning === undefined]).toEqual([false, true]);
});

test("a measurement has the domain's size, but at least what the test guest needs", () => {
  expect(vm).toMatchObject({ memory_mib: 32, vcpus: 3 });
  expect(testMachine(domain, '/scratch', sizeLike(domain)).vm).toMatchObject({
    memory_mib: 65_536,
    vcpus: 8,
  });
  expect(sizeLike({ memory_mib: 16, vcpus: 1 })).toEqual({ memory_mib: 32, vcpus: 3 });
});

test('the machine queues the ticks of the PIT, even if the domain discards them', () => {
  const clock = "<clock offset='utc'><timer name='pit' tickpolicy='discard'/></clock>";
  const discarding = readDomain(DOMAIN.replace('<devices>', `${clock}<devices>`), 'vm1.xml');
  expect(testMachine(discarding, '/scratch').vm.qemu_arguments).toContain('kvm-pit.lost_tick_policy=delay');
  expect(vm.qemu_arguments).toEqual([]);
});
