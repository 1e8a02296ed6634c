// A libvirt server with VMs in memory, and a client that speaks the wire format.
import { PassThrough } from 'node:stream';
import { serveClient } from '../../src/libvirt/connection.js';
import type { Domain } from '../../src/libvirt/domain.js';
import type { Hypervisor } from '../../src/libvirt/hypervisor.js';
import { describeDomain, type ClusterVm, type LocalGuest } from '../../src/libvirt/node/describe.js';
import * as xdr from '../../src/libvirt/wire/encode.js';
import {
  encodePacket,
  PROGRAM,
  readPackets,
  STATUS,
  TYPE,
  type Packet,
} from '../../src/libvirt/wire/packet.js';

export const UUID = '6f1c1d2e-3a4b-4c5d-8e6f-7a8b9c0d1e2f';

export const XML = `<?xml version="1.0"?>
<domain type='kvm'>
  <name>web</name>
  <uuid>${UUID}</uuid>
  <memory unit='GiB'>1</memory>
  <os>
    <type arch='x86_64' machine='pc'>hvm</type>
  </os>
  <devices>
    <disk type='file' device='disk'>
      <source file='/srv/vm1.img'/>
      <target dev='vda' bus='virtio'/>
    </disk>
    <disk type='file' device='cdrom'>
      <target dev='hdc' bus='ide'/>
    </disk>
    <interface type='bridge'>
      <mac address='52:54:00:6b:00:01'/>
      <source bridge='br0'/>
    </interface>
    <!-- <graphics type='vnc' passwd='former-secret'/> -->
    <graphics type='spice' autoport='yes' passwd='current-secret'/>
  </devices>
</domain>
`;

export const VM: ClusterVm = {
  resource: 'vm1',
  protection: { state: 'protected', primary: 'n1', reason: null, next_step: null, nodes: [] },
  is_enabled: true,
  is_stopping: false,
  has_live_replica: false,
  changed_media: {},
  xml: XML,
};

export const GUEST: LocalGuest = {
  qemu_pid: 4242,
  state: 'booted',
  xml: XML,
  machine: {
    type: 'pc-i440fx-7.2',
    memory_mib: 512,
    vcpus: 2,
    interfaces: [{ mac: '52:54:00:6b:00:01', model: 'virtio', tap: 'kvm1' }],
  },
  vnc: { address: '127.0.0.1', port: 5903 },
  media: {},
  pending_changes: [],
};

/** The VM with these changes. `guest` is null if the guest is not on this node. */
export function domainWith(vm: Partial<ClusterVm> = {}, guest: Partial<LocalGuest> | null = {}): Domain {
  const domain = describeDomain({ ...VM, ...vm }, guest ? { ...GUEST, ...guest } : undefined, []);
  if (!domain) throw new Error('the domain XML is invalid');
  return domain;
}

export const DOMAIN = domainWith();
export const REFERENCE = xdr.domainReference(DOMAIN);

/** Records each change instead of making it. */
export function mockHypervisor(overrides: Partial<Hypervisor> = {}) {
  const changes: string[] = [];
  const record = (name: string) => () => {
    changes.push(name);
    return Promise.resolve();
  };
  const disk = { capacity_bytes: 1 << 30, reads: 1, read_bytes: 512, writes: 2, written_bytes: 8192 };
  const hypervisor: Hypervisor = {
    nodeName: () => Promise.resolve('n2'),
    qemu: () =>
      Promise.resolve({
        path: '/usr/bin/qemu',
        version: { major: 7, minor: 2, micro: 0 },
        machine_types: ['pc'],
      }),
    domains: () => Promise.resolve([DOMAIN]),
    processUsage: () =>
      Promise.resolve({ user_ns: 2e9, system_ns: 1e9, resident_kib: 9, vcpu_ns: new Map([[0, 1e9]]) }),
    diskUsage: () => Promise.resolve(new Map([['vda', disk]])),
    interfaceUsage: () =>
      Promise.resolve(new Map([['kvm1', { received: [64, 1, 0, 0], sent: [128, 2, 0, 0] }]])),
    ...{ start: record('start'), shutDown: record('shutDown'), destroy: record('destroy') },
    ...{ migrate: record('migrate'), reboot: record('reboot'), reset: record('reset') },
    ...{ resize: record('resize'), changeMedium: record('changeMedium') },
    openConsole: () => record('openConsole')().then(() => new PassThrough()),
    askGuestAgent: record('askGuestAgent'),
    ...overrides,
  };
  return { hypervisor, changes };
}

export function callPacket(
  procedure: number,
  body: xdr.Xdr,
  serial = 0,
  program: number = PROGRAM.main,
): Buffer {
  return encodePacket({ program, procedure, type: TYPE.call, serial, status: STATUS.ok }, body);
}

export const openRequest = (isReadOnly: boolean): xdr.Xdr => [
  xdr.optionalText(undefined),
  xdr.int(isReadOnly),
];

/** The number and the message of an error reply, or undefined for any other packet. */
export function errorOf({ status, body }: Packet): { number: number; message: string } | undefined {
  if (status !== STATUS.error) return undefined;
  return { number: body.readInt32BE(0), message: body.toString('utf8', 16, 16 + body.readInt32BE(12)) };
}

export function connect(hypervisor: Hypervisor, is_root = true, cgroup = '') {
  const [input, output] = [new PassThrough(), new PassThrough()];
  const served = serveClient({ input, output, is_root, cgroup }, hypervisor);
  const packets = readPackets(output);
  const receive = async () => (await packets.next()).value as Packet;
  const call = (procedure: number, body: xdr.Xdr = [], program?: number) => {
    input.write(callPacket(procedure, body, 0, program));
    return receive();
  };
  return { input, served, receive, call };
}
