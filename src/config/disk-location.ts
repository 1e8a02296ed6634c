// Describes a disk to qemu-img. The engine describes it to qemu-storage-daemon in the same way; see blockdev.rs.
import { dirname } from 'node:path';
import { shellWord } from '../common/shell-word.js';
import {
  formatServer,
  nameOfSource,
  type BaseImage,
  type DiskSource,
  type DiskStorage,
  type Image,
} from '../domain/disk-source.js';
import { imageArguments, type BlockNode, type DiskLocation } from '../host/images.js';

/** Adds the options of a secret object, and returns its id. */
type AddSecret = (file: string, format: 'raw' | 'base64') => string;

function protocolOf(source: DiskSource, addSecret: AddSecret): Record<string, unknown> {
  switch (source.kind) {
    case 'local':
      // Without a driver, QEMU detects whether the path is a file or a block device.
      return { filename: source.path };
    case 'nbd': {
      const server = { type: 'inet', host: source.host, port: String(source.port) };
      return { driver: 'nbd', server, export: source.export };
    }
    case 'rbd': {
      const { monitors, pool, namespace, image, snapshot, config, auth } = source;
      const server = monitors.map(({ host, port }) => ({ host, port: String(port) }));
      return {
        ...{ driver: 'rbd', pool, namespace, image, snapshot, conf: config },
        ...(server.length > 0 && { server }),
        ...(auth && {
          user: auth.user,
          'key-secret': addSecret(auth.secret, 'base64'),
          'auth-client-required': ['cephx', 'none'],
        }),
      };
    }
    case 'iscsi': {
      const { portal, target, lun, initiator, auth } = source;
      return {
        ...{ driver: 'iscsi', transport: 'tcp', portal: formatServer(portal), target, lun },
        'initiator-name': initiator,
        ...(auth && { user: auth.user, 'password-secret': addSecret(auth.secret, 'raw') }),
      };
    }
  }
}

function nodeOf(image: BaseImage, [base, ...rest]: readonly BaseImage[], addSecret: AddSecret): BlockNode {
  const { source, format, encryption, ends_chain } = image;
  const key = encryption && { 'key-secret': addSecret(encryption.secret, 'raw') };
  const file = protocolOf(source, addSecret);
  if (format === 'raw') return { driver: key ? 'luks' : 'raw', ...key, file };
  return {
    driver: 'qcow2',
    ...(key && { encrypt: { format: 'luks', ...key } }),
    file,
    ...(base ? { backing: nodeOf(base, rest, addSecret) } : ends_chain && { backing: null }),
  };
}

/** The disk as the guest sees it. */
export function locationOf(disk: DiskStorage): DiskLocation {
  const { source, format, encryption, backing } = disk;
  const location = { name: nameOfSource(source), format, is_remote: source.kind !== 'local' };
  if (source.kind === 'local' && !encryption && !backing) return location;
  const objects: string[] = [];
  const node = nodeOf(disk, backing ?? [], (file, encoding) => {
    const id = `secret${objects.length}`;
    objects.push(`secret,id=${id},file=${file},format=${encoding}`);
    return id;
  });
  return { ...location, blockdev: { node, objects } };
}

/** The bytes of the disk's own image, with its headers and without decryption. */
export function containerOf({ source }: DiskStorage): DiskLocation {
  return locationOf({ source, format: 'raw' });
}

/** The arguments of qemu-img that create a blank image. The path and the size follow them. */
export function creationArguments({ format, encryption }: Image): string[] {
  if (!encryption) return ['create', '-f', format];
  const [driver, options] =
    format === 'raw' ? ['luks', 'key-secret=key'] : ['qcow2', 'encrypt.format=luks,encrypt.key-secret=key'];
  return ['create', '-f', driver, '--object', `secret,id=key,file=${encryption.secret}`, '-o', options];
}

/** The shell command that creates a blank image. */
export function creationCommand(image: Image, path: string, size: string): string {
  return ['qemu-img', ...creationArguments(image), path, size].map(shellWord).join(' ');
}

/** Like `creationCommand`, for a host that may lack the directory. Only root can read the image. */
export function privateCreationCommand(image: Image, path: string, bytes: number): string {
  return `mkdir -p ${shellWord(dirname(path))} && (umask 077; ${creationCommand(image, path, String(bytes))})`;
}

/** The shell command that repairs a qcow2 image. Nothing else may use the image meanwhile. */
export function repairCommand(disk: DiskStorage): string {
  return ['qemu-img', 'check', '-r', 'all', ...imageArguments(locationOf(disk))].map(shellWord).join(' ');
}
