import {
  isDrbdPath,
  type BaseImage,
  type DiskFormat,
  type DiskSource,
  type DiskStorage,
  type Image,
} from '../disk-source.js';
import type { ElementReader } from '../element-reader.js';
import { readSecret } from '../secret.js';
import { absolutePath } from '../values.js';
import type { Disk } from '../vm.js';
import { HOST_EXAMPLE, readNetworkSource } from './network-source.js';

const FORMATS = ['raw', 'qcow2'] as const;
const LOCAL_SOURCES = {
  file: { attribute: 'file', example: '/srv/vm1.img' },
  block: { attribute: 'dev', example: '/dev/vg0/vm1' },
};
/** The placeholder after a refusal. */
const NO_SOURCE = { kind: 'local', path: '' } as const;

/** libvirt writes an empty drive without a <source>, or with one that names nothing. */
export function isEmptyDrive(disk: ElementReader): boolean {
  const source = disk.child('source');
  return ['file', 'dev', 'dir', 'protocol', 'volume'].every((name) => !source?.attribute(name));
}

/** libvirt accepts <encryption> in the disk and in its source. */
function encryptionOf(disk: ElementReader): ElementReader | undefined {
  return disk.child('encryption') ?? disk.child('source')?.child('encryption');
}

/** cryptsetup opens a raw LUKS volume, but not the payload of a qcow2 image. */
function refuseEncryption(encryption: ElementReader | undefined, format: string | undefined): void {
  encryption?.refuse(format === 'qcow2' ? 'luks-image' : 'luks-volume', ['format', 'engine']);
  encryption?.skipRest();
}

function readEncryption(disk: ElementReader, format: DiskFormat): Pick<Image, 'encryption'> {
  const encryption = encryptionOf(disk);
  if (encryption?.attribute('format') !== 'luks' || (encryption.attribute('engine') ?? 'qemu') !== 'qemu') {
    refuseEncryption(encryption, format);
    return {};
  }
  const secret = readSecret(encryption, 'passphrase');
  return secret === undefined ? {} : { encryption: { secret } };
}

function ignoreBackingStore(disk: ElementReader): void {
  for (const store of disk.children('backingStore')) {
    if (store.children('source').length > 0) store.adapt('backing-store');
    store.skipRest();
  }
}

/** The nested <backingStore> elements that have a source. */
function storesOf(parent: ElementReader): ElementReader[] {
  const store = parent.child('backingStore');
  return store?.child('source') ? [store, ...storesOf(store)] : [];
}

/** An image header cannot name the secret of its base. See also `isFollowed` in resolve/backing-chain.ts. */
function needsXml(store: ElementReader): boolean {
  const protocol = store.child('source')?.attribute('protocol');
  return protocol === 'rbd' || protocol === 'iscsi' || encryptionOf(store) !== undefined;
}

function readBaseImage(store: ElementReader, uuid: string): BaseImage {
  store.attribute('index');
  store.child('source')?.attribute('index');
  const declared = store.requiredChild('format', "<format type='raw'/>");
  const format = FORMATS.find((one) => one === declared?.attribute('type'));
  if (!format) declared?.refuse('image-format', ['type']);
  declared?.skipRest();
  const next = store.child('backingStore');
  const isLast = next !== undefined && !next.child('source');
  if (isLast) next.skipRest();
  return { ...readImage(store, format ?? 'raw', uuid), ...(isLast && { ends_chain: true }) };
}

function readImage(disk: ElementReader, format: DiskFormat, uuid: string): Image {
  return { source: readSource(disk, uuid) ?? NO_SOURCE, format, ...readEncryption(disk, format) };
}

/** `uuid` is that of the domain. */
export function readDiskStorage(disk: ElementReader, uuid: string): DiskStorage {
  const image = readImage(disk, readFormat(disk), uuid);
  const stores = storesOf(disk);
  if (!stores.some(needsXml)) {
    ignoreBackingStore(disk);
    return image;
  }
  const backing = stores.map((store) => readBaseImage(store, uuid));
  const belowRaw = stores[[image, ...backing].findIndex(({ format }) => format === 'raw')];
  belowRaw?.invalid('is below a raw image, which has no base: remove it');
  return { ...image, backing };
}

/** Reads the local source of a CD-ROM drive, which QEMU opens itself. Returns undefined after a refusal. */
export function readMediumSource(drive: ElementReader): DiskSource | undefined {
  refuseEncryption(encryptionOf(drive), drive.child('driver')?.attribute('type'));
  ignoreBackingStore(drive);
  return readSource(drive, '');
}

function readSource(disk: ElementReader, uuid: string): DiskSource | undefined {
  const type = disk.attribute('type') ?? 'file';
  if (type === 'network') {
    const source = disk.requiredChild('source', `<source protocol='nbd' name='vm1'>${HOST_EXAMPLE}</source>`);
    return source && readNetworkSource(disk, source, uuid);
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
