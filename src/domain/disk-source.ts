/** The storage back end of a disk. */
export type DiskSource =
  | { readonly kind: 'local'; readonly path: string }
  | { readonly kind: 'nbd'; readonly host: string; readonly port: number; readonly export: string };

export type DiskFormat = 'raw' | 'qcow2';

/** Whether the engine accesses the disk directly, without qemu-storage-daemon. */
export function isRaw({
  source,
  format,
}: {
  readonly source: DiskSource;
  readonly format: DiskFormat;
}): boolean {
  return source.kind === 'local' && format === 'raw';
}

/** The path or URL of the source, as QEMU's tools accept it. */
export function nameOfSource(source: DiskSource): string {
  if (source.kind === 'local') return source.path;
  const host = source.host.includes(':') ? `[${source.host}]` : source.host;
  return `nbd://${host}:${source.port}/${source.export}`;
}

/** Matches /dev/drbd0, /dev/drbd_NAME and the links below /dev/drbd. */
export function isDrbdPath(path: string): boolean {
  return /^\/dev\/drbd[\d_/]/.test(path);
}
