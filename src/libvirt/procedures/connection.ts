// Procedures that open the connection, describe the node and manage event subscriptions.
import { cpus, freemem, hostname, totalmem } from 'node:os';
import { admit } from '../admission.js';
import { LibvirtError } from '../error.js';
import type { Session } from '../session.js';
import { domainReference, int, optional, text, uint } from '../wire/decode.js';
import * as xdr from '../wire/encode.js';
import { procedure } from './procedure.js';

const AUTHENTICATION_NONE = 0;
const OPEN_READ_ONLY = 0x1;
/** Clients decide by this version which calls they try. */
const LIBVIRT_VERSION = 9_000_000;

const FEATURES = {
  peer_to_peer_migration: 4,
  five_step_migration: 6,
  string_parameters: 9,
  keepalive: 10,
  migration_parameters: 13,
  event_callbacks: 14,
};

/** virt-manager opens a domain's window only if its machine type is listed. A domain may have another emulator. */
async function describeCapabilities({ hypervisor, watcher }: Session): Promise<xdr.Xdr> {
  const [qemu, domains] = await Promise.all([hypervisor.qemu(), watcher.domains()]);
  const types = new Set([
    ...qemu.machine_types,
    ...domains.flatMap(({ machine_type }) => machine_type ?? []),
  ]);
  const machines = [...types]
    .filter((type) => /^[\w.+-]+$/.test(type))
    .map((type) => `<machine>${type}</machine>`);
  const xen = domains.some(({ is_xen }) => is_xen) ? "\n      <domain type='xen'/>" : '';
  return xdr.text(`<capabilities>
  <host>
    <cpu>
      <arch>x86_64</arch>
    </cpu>
  </host>
  <guest>
    <os_type>hvm</os_type>
    <arch name='x86_64'>
      <wordsize>64</wordsize>
      <emulator>${qemu.path}</emulator>
      ${machines.join('\n      ')}
      <domain type='qemu'/>
      <domain type='kvm'/>${xen}
    </arch>
  </guest>
</capabilities>
`);
}

/** Reports each CPU as a core of one socket, which libvirt also does for a topology that it cannot express. */
function describeNode(): xdr.Xdr {
  // XDR gives each character of a fixed array four bytes.
  const model = [...Buffer.from('x86_64'.padEnd(32, '\0'))].map(xdr.int);
  const all = cpus();
  const [count, mhz, numa_nodes, sockets, threads] = [all.length, all[0]?.speed ?? 0, 1, 1, 1];
  return [
    model,
    xdr.hyper(totalmem() / 1024),
    [count, mhz, numa_nodes, sockets, count, threads].map(xdr.int),
  ];
}

export const connectionProcedures = {
  listAuthenticationMethods: procedure(66, 'handshake', {}, () => xdr.list([xdr.int(AUTHENTICATION_NONE)])),
  supportsFeature: procedure(60, 'handshake', { feature: int }, ({ feature }) =>
    xdr.int(Object.values(FEATURES).includes(feature)),
  ),
  open: procedure(1, 'handshake', { uri: optional(text), flags: uint }, ({ uri, flags }, session) => {
    admit(session.caller);
    if (session.opened) throw new LibvirtError('denied', 'the connection is already open');
    session.opened = { uri: uri ?? 'qemu:///system', is_read_only: (flags & OPEN_READ_ONLY) !== 0 };
    return [];
  }),
  close: procedure(2, 'handshake', {}, () => []),

  getDriver: procedure(3, 'read', {}, () => xdr.text('QEMU')),
  getQemuVersion: procedure(4, 'read', {}, async (_, { hypervisor }) => {
    const { major, minor, micro } = (await hypervisor.qemu()).version;
    return xdr.hyper((major * 1000 + minor) * 1000 + micro);
  }),
  getLibvirtVersion: procedure(157, 'read', {}, () => xdr.hyper(LIBVIRT_VERSION)),
  getHostName: procedure(59, 'read', {}, () => xdr.text(hostname())),
  getUri: procedure(110, 'read', {}, (_, { opened }) => xdr.text(opened?.uri ?? '')),
  isSecure: procedure(149, 'read', {}, () => xdr.int(true)),
  getCapabilities: procedure(7, 'read', {}, (_, session) => describeCapabilities(session)),
  getNodeInfo: procedure(6, 'read', {}, describeNode),
  getFreeMemory: procedure(102, 'read', {}, () => xdr.hyper(freemem())),

  subscribe: procedure(
    316,
    'read',
    { event: int, domain: optional(domainReference) },
    async ({ event, domain }, { watcher }) => xdr.int(await watcher.subscribe(event, domain?.uuid)),
  ),
  unsubscribe: procedure(317, 'read', { id: int }, ({ id }, { watcher }) => {
    watcher.unsubscribe(id);
    return [];
  }),
};
