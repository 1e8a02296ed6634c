// The <source> of a disk with type='network'.
import type { Credentials, DiskSource, Server } from '../disk-source.js';
import type { ElementReader } from '../element-reader.js';
import { readSecret } from '../secret.js';
import { absolutePath, matching, numberAttribute } from '../values.js';

export const HOST_EXAMPLE = "<host name='10.0.0.9' port='10809'/>";
const NBD_PORT = 10_809;
const ISCSI_PORT = 3260;
const CEPH_DEFAULT_PORTS = 0;
/** Ceph reserves "/" and "@". In libvirt's older syntax, a colon starts a list of options. */
const RBD_PART = String.raw`([^\p{Cc}/@:]{1,255})`;
const RBD_NAME = new RegExp(`^${RBD_PART}/(?:${RBD_PART}/)?${RBD_PART}$`, 'u');
const RBD_SNAPSHOT = /^[^\p{Cc}/@]{1,255}$/u;
/** The letters and digits of all scripts are valid (RFC 3722). */
const ISCSI_NAME = /^[\p{L}\p{M}\p{N}_.:-]{1,223}$/u;
const ISCSI_UNIT = /^([\p{L}\p{M}\p{N}_.:-]{1,223})(?:\/(\d{1,4}))?$/u;

function readServer(server: ElementReader | undefined, defaultPort: number): Server | undefined {
  if (!server) return undefined;
  server.choice('transport', ['tcp']);
  const name = server.required('name', '10.0.0.9');
  const host = matching(server, name, /^[A-Za-z0-9:][A-Za-z0-9.:-]{0,254}$/, 'a host name or an address');
  const port = numberAttribute(server, 'port', [1, 65_535]) ?? defaultPort;
  return host === undefined ? undefined : { host, port };
}

/** libvirt accepts <auth> in the disk and in its source. */
function readAuth(
  disk: ElementReader,
  source: ElementReader,
  type: 'ceph' | 'iscsi',
): { auth?: Credentials } {
  const auth = source.child('auth') ?? disk.child('auth');
  if (!auth) return {};
  const user = matching(
    auth,
    auth.required('username', 'NAME'),
    /^[\w.:@+-]{1,255}$/,
    'letters, digits and "_.:@+-"',
  );
  const secret = readSecret(auth, type);
  return user === undefined || secret === undefined ? {} : { auth: { user, secret } };
}

function readNbd(source: ElementReader): DiskSource | undefined {
  source.choice('tls', ['no']);
  const name = matching(
    source,
    source.attribute('name'),
    /^\P{Cc}{0,255}$/u,
    'one line of at most 255 characters',
  );
  const server = readServer(source.requiredChild('host', HOST_EXAMPLE), NBD_PORT);
  return server && { kind: 'nbd', ...server, export: name ?? '' };
}

function readRbd(disk: ElementReader, source: ElementReader): DiskSource | undefined {
  const name = matching(source, source.required('name', 'POOL/IMAGE'), RBD_NAME, 'POOL/IMAGE');
  const monitors = source.children('host').flatMap((host) => readServer(host, CEPH_DEFAULT_PORTS) ?? []);
  const [config, snapshot] = [source.child('config'), source.child('snapshot')];
  if (disk.name === 'disk' && !disk.child('readonly'))
    snapshot?.invalid('cannot be written: add <readonly/> to the disk, or remove <snapshot>');
  const details = {
    config: config && absolutePath(config, config.required('file', '/etc/ceph/ceph.conf')),
    snapshot:
      snapshot &&
      matching(snapshot, snapshot.required('name', 'NAME'), RBD_SNAPSHOT, 'the name of a snapshot'),
    ...readAuth(disk, source, 'ceph'),
  };
  const [, pool, namespace, image] = RBD_NAME.exec(name ?? '') ?? [];
  if (pool === undefined || image === undefined) return undefined;
  return { kind: 'rbd', monitors, pool, namespace, image, ...details };
}

function readIscsi(disk: ElementReader, source: ElementReader, uuid: string): DiskSource | undefined {
  const name = matching(source, source.required('name', 'IQN/1'), ISCSI_UNIT, 'IQN/LUN');
  const portal = readServer(source.requiredChild('host', "<host name='10.0.0.9'/>"), ISCSI_PORT);
  const iqn = source.child('initiator')?.requiredChild('iqn', "<iqn name='IQN'/>");
  const given = iqn && matching(iqn, iqn.required('name', 'IQN'), ISCSI_NAME, 'an iSCSI name');
  // The target's access list may contain the name that QEMU derives under libvirt.
  const initiator = given ?? `iqn.2008-11.org.linux-kvm:${uuid}`;
  const auth = readAuth(disk, source, 'iscsi');
  const [, target, lun = '0'] = ISCSI_UNIT.exec(name ?? '') ?? [];
  if (!portal || target === undefined) return undefined;
  return { kind: 'iscsi', portal, target, lun: Number(lun), initiator, ...auth };
}

/** `disk` is a <disk> or a <backingStore>, and `uuid` is that of the domain. Returns undefined after a refusal. */
export function readNetworkSource(
  disk: ElementReader,
  source: ElementReader,
  uuid: string,
): DiskSource | undefined {
  const protocol = source.attribute('protocol');
  if (protocol === 'nbd') return readNbd(source);
  if (protocol === 'rbd') return readRbd(disk, source);
  if (protocol === 'iscsi') return readIscsi(disk, source, uuid);
  source.refuse('storage-protocol', ['protocol']);
  source.skipRest();
  disk.child('auth')?.skipRest();
  return undefined;
}
