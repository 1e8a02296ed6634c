import { isDrbdPath, type DiskFormat, type DiskSource } from '../disk-source.js';
import type { ElementReader } from '../element-reader.js';
import { absolutePath, matching, numberAttribute } from '../values.js';
import type { Disk } from '../vm.js';

const FORMATS = ['raw', 'qcow2'] as const;
const NBD_PORT = 10_809;
const HOST_EXAMPLE = "<host name='10.0.0.9' port='10809'/>";
const LOCAL_SOURCES = {
  file: { attribute: 'file', example: '/srv/vm1.img' },
  block: { attribute: 'dev', example: '/dev/vg0/vm1' },
};

function readNetworkSource(disk: ElementReader, source: ElementReader): DiskSource | undefined {
  if (source.attribute('protocol') !== 'nbd') {
    source.refuse('storage-protocol', ['protocol']);
    source.skipRest();
    disk.child('auth')?.skipRest();
    return undefined;
  }
  source.choice('tls', ['no']);
  const name = matching(source, source.attribute('name'), /^[\w./-]{0,255}$/, 'letters, digits and "_./-"');
  const server = source.requiredChild('host', HOST_EXAMPLE);
  if (!server) return undefined;
  server.choice('transport', ['tcp']);
  const host = matching(
    server,
    server.required('name', '10.0.0.9'),
    /^[A-Za-z0-9][A-Za-z0-9.:-]{0,254}$/,
    'a host name or an address',
  );
  const port = numberAttribute(server, 'port', [1, 65_535]) ?? NBD_PORT;
  return host === undefined ? undefined : { kind: 'nbd', host, port, export: name ?? '' };
}

/** libvirt writes an empty drive without a <source>, or with one that names nothing. */
export function isEmptyDrive(disk: ElementReader): boolean {
  const source = disk.child('source');
  return ['file', 'dev', 'dir', 'protocol', 'volume'].every((name) => !source?.attribute(name));
}

/** cryptsetup opens a raw LUKS volume, but not the LUKS payload of a qcow2 image. */
function refuseEncryption(disk: ElementReader): void {
  const encryption = disk.child('encryption') ?? disk.child('source')?.child('encryption');
  encryption?.refuse(disk.child('driver')?.attribute('type') === 'qcow2' ? 'luks-image' : 'luks-volume');
  encryption?.skipRest();
}

function readBackingStore(disk: ElementReader): void {
  for (const store of disk.children('backingStore')) {
    if (store.children('source').length > 0) store.adapt('backing-store');
    store.skipRest();
  }
}

/** Returns undefined after a refusal. */
export function readSource(disk: ElementReader): DiskSource | undefined {
  refuseEncryption(disk);
  readBackingStore(disk);
  const type = disk.attribute('type') ?? 'file';
  if (type === 'network') {
    const source = disk.requiredChild('source', `<source protocol='nbd' name='vm1'>${HOST_EXAMPLE}</source>`);
    return source && readNetworkSource(disk, source);
  }
  if (type !== 'file' && type !== 'block') {
    disk.refuse(type === 'volume' ? 'storage-volume' : 'storage-protocol', ['type']);
    disk.child('source')?.skipRest();
    return undefined;
  }
  const { attribute, example } = LOCAL_SOURCES[type];
  const source = disk.requiredChild('source', `<source ${attribute}='${example}'/>`);
  const path = source && absolutePath(source, source.required(attribute, example));
  if (path !== undefined && isDrbdPath(path)) source?.adapt('drbd', [attribute]);
  return path === undefined ? undefined : { kind: 'local', path };
}

export function readFormat(disk: ElementReader): DiskFormat {
  const driver = disk.child('driver');
  driver?.choice('name', ['qemu']);
  const format = FORMATS.find((one) => one === (driver?.attribute('type') ?? 'raw'));
  if (!format) driver?.refuse('image-format', ['type']);
  return format ?? 'raw';
}

/** As in libvirt, `error_policy` also applies to reads unless `rerror_policy` is set. */
export function readErrorPolicy(disk: ElementReader): Pick<Disk, 'error_policy'> {
  const driver = disk.child('driver');
  const [write, read = write] = ['error_policy', 'rerror_policy'].map((name) => {
    const policy = driver?.attribute(name);
    if (!['stop', 'report', 'enospace', undefined].includes(policy)) driver?.adapt('error-policy', [name]);
    return policy;
  });
  const error_policy = { stop_on_read: read === 'stop', stop_on_write: write === 'stop' };
  return read === 'stop' || write === 'stop' ? { error_policy } : {};
}
