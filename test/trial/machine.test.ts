import { expect, test } from 'vitest';
import { translate } from '../../src/config/engine-spec.js';
import { pathsOf } from '../../src/common/paths.js';
import { hostProbes } from '../../src/host/probes.js';
import { trialParameters } from '../../src/trial/engine.js';
import { trialMachine } from '../../src/trial/machine.js';
import { readBackupDomain } from '../../src/trial/read-domain.js';

const DOMAIN = `<domain type='kvm'><name>vm1</name><uuid>6f1c1d2e-3a4b-4c5d-8e6f-7a8b9c0d1e2f</uuid>
  <memory unit='GiB'>4</memory><vcpu cpuset='0'>2</vcpu>
  <os><type arch='x86_64' machine='pc-i440fx-7.2'>hvm</type>
    <loader readonly='yes' type='pflash'>/firmware/code.fd</loader><nvram>/private/vars.fd</nvram></os>
  <features><acpi/></features><cpu mode='custom'><model>Nehalem</model></cpu>
  <devices>
    <disk type='network' device='disk'><driver name='qemu' type='qcow2'/><target dev='vda' bus='virtio'/>
      <source protocol='nbd' name='private'><host name='private.example' port='10809'/></source>
      <serial>system</serial></disk>
    <disk type='volume' device='disk'><source pool='private' volume='b'/><target dev='vdb' bus='virtio'/></disk><disk
      type='volume' device='disk'><source pool='private' volume='c'/><target dev='vdc' bus='virtio'/></disk>
    <disk type='block' device='disk'><source dev='/dev/private'/><target dev='vdd' bus='virtio'/></disk>
    <disk type='file' device='cdrom'><source file='/private/cd.iso'/><target dev='hdc' bus='ide'/></disk>
    <interface type='bridge'><mac address='52:54:00:6b:00:01'/><source bridge='private'/><model type='e1000'/>
      <target dev='private0'/><vlan><tag id='7'/></vlan></interface>
    <interface type='network'><mac address='52:54:00:6b:00:02'/><source network='private'/></interface>
    <interface type='direct'><mac address='52:54:00:6b:00:03'/><source dev='private' mode='bridge'/></interface>
    <serial type='file'><source path='/private/console'/></serial>
    <channel type='unix'><source mode='bind' path='/private/agent'/>
      <target type='virtio' name='org.qemu.guest_agent.0'/></channel>
    <tpm model='tpm-tis'><backend type='emulator' version='2.0'/></tpm>
    <video><model type='vga'/></video><graphics type='vnc' port='5977' passwd='private'/>
  </devices></domain>`;

const read = (xml: string) =>
  readBackupDomain('/backup', Buffer.from(xml), {
    ...hostProbes(),
    libvirt: () => Promise.reject(new Error('the trial VM asked libvirt')),
  });
const original = await read(DOMAIN);
const macs = ['02:00:00:00:00:01', '02:00:00:00:00:02', '02:00:00:00:00:03'];
const identity = { name: 'trial-1', uuid: '00000000-0000-4000-8000-000000000001', macs };
const vm = trialMachine(original, identity, ['vda', 'vdb', 'vdc'], '/trial');

test("a trial VM has the original's hardware, and lacks the disks that the backup lacks", () => {
  expect(vm).toMatchObject({ memory_mib: 4096, cpu: original.cpu, devices: original.devices });
  expect(vm.interfaces.map(({ model }) => model)).toEqual(original.interfaces.map(({ model }) => model));
  expect(vm.disks).toMatchObject([
    { name: 'vda', serial: 'system', format: 'raw', source: { path: '/trial/vda.img' } },
    { name: 'vdb' },
    { name: 'vdc' },
  ]);
  expect([vm.nvram?.path, vm.tpm?.path]).toEqual(['/trial/nvram.img', '/trial/tpm.img']);
});

test('its engine gets no file, network, identity or host setting of the original', () => {
  const ends = { listen: { address: '127.0.0.1', port: 1 }, peers: [] };
  const description = { vm, values: trialParameters(), node: 'trial', ends, supervisor: [] };
  const spec = translate(description, pathsOf(vm.name, {}), '/lib');
  expect(JSON.stringify([vm, spec])).not.toMatch(
    /private|unused|vm1|6f1c1d2e|52:54:00|5977|"bridge"|vlan|macvtap/,
  );
  expect([original.host_tuning === undefined, vm.host_tuning === undefined]).toEqual([false, true]);
});

test('without new MAC addresses, it keeps those of the original', () => {
  const { interfaces } = trialMachine(original, { ...identity, macs: [] }, [], '/trial');
  expect(interfaces.map(({ mac }) => mac)).toEqual(original.interfaces.map(({ mac }) => mac));
});

test('a Xen domain and a backup without domain.xml are refused', async () => {
  await expect(read(DOMAIN.replace("type='kvm'", "type='xen'"))).rejects.toThrow(/is a Xen domain/);
  await expect(readBackupDomain('/backup', undefined, hostProbes())).rejects.toThrow(
    '/backup/domain.xml is missing',
  );
});
