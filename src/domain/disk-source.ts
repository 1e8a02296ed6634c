export interface Server {
  readonly host: string;
  /** For a Ceph monitor, 0 selects the default ports. */
  readonly port: number;
}

/** A user of a storage server. `secret` is the path of the file that holds the password or key. */
export interface Credentials {
  readonly user: string;
  readonly secret: string;
}

export interface RbdSource {
  readonly kind: 'rbd';
  /** If there are none, the Ceph configuration names them. */
  readonly monitors: Server[];
  readonly pool: string;
  readonly namespace?: string | undefined;
  readonly image: string;
  readonly snapshot?: string | undefined;
  /** The path of the Ceph configuration. */
  readonly config?: string | undefined;
  readonly auth?: Credentials | undefined;
}

export interface IscsiSource {
  readonly kind: 'iscsi';
  readonly portal: Server;
  readonly target: string;
  readonly lun: number;
  readonly initiator: string;
  readonly auth?: Credentials | undefined;
}

/** The storage back end of a disk. */
export type DiskSource =
  | { readonly kind: 'local'; readonly path: string }
  | { readonly kind: 'nbd'; readonly host: string; readonly port: number; readonly export: string }
  | RbdSource
  | IscsiSource;

export type DiskFormat = 'raw' | 'qcow2';

/** One image of a backing chain. */
export interface Image {
  readonly source: DiskSource;
  readonly format: DiskFormat;
  /** LUKS encryption. `secret` is the path of the file that holds the passphrase. */
  readonly encryption?: { readonly secret: string } | undefined;
}

export interface BaseImage extends Image {
  /** The image has no base, whatever its header names. */
  readonly ends_chain?: boolean | undefined;
}

/** Everything that is needed to open a disk. */
export interface DiskStorage extends Image {
  /** The base images, nearest first. Absent if the image headers name them. */
  readonly backing?: BaseImage[] | undefined;
}

/** The disk's own image and the base images that the domain XML names. */
export function imagesOf(disk: DiskStorage): Image[] {
  return [disk, ...(disk.backing ?? [])];
}

export function isEncrypted(disk: DiskStorage): boolean {
  return imagesOf(disk).some(({ encryption }) => encryption !== undefined);
}

/** The paths of the secret files that the disk needs. */
export function secretFilesOf(disk: DiskStorage): string[] {
  return imagesOf(disk)
    .flatMap(({ source, encryption }) => ['auth' in source ? source.auth : undefined, encryption])
    .flatMap((user) => user?.secret ?? []);
}

/** Whether the engine accesses the disk directly, without qemu-storage-daemon. */
export function isRaw({ source, format, encryption }: Image): boolean {
  return source.kind === 'local' && format === 'raw' && encryption === undefined;
}

export function formatServer({ host, port }: Server): string {
  return `${host.includes(':') ? `[${host}]` : host}:${port}`;
}

/** The path or URL of the source. It must equal the engine's name for it; see disk_source.rs. */
export function nameOfSource(source: DiskSource): string {
  switch (source.kind) {
    case 'local':
      return source.path;
    case 'nbd':
      return `nbd://${formatServer(source)}/${source.export}`;
    case 'rbd': {
      const { monitors, pool, namespace, image, snapshot } = source;
      const path = [pool, namespace, image].filter((part) => part !== undefined).join('/');
      return `rbd://${monitors.map(formatServer).join(',')}/${path}${snapshot === undefined ? '' : `@${snapshot}`}`;
    }
    case 'iscsi':
      return `iscsi://${formatServer(source.portal)}/${source.target}/${source.lun}`;
  }
}

/** Matches /dev/drbd0, /dev/drbd_NAME and the links below /dev/drbd. */
export function isDrbdPath(path: string): boolean {
  return /^\/dev\/drbd[\d_/]/.test(path);
}
