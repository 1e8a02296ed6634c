// Decides which CD-ROM image a guest boots from. Every other drive is empty while its image is missing. Pure.
import type { MachineSpec } from './machine-spec.js';

type Optional<Value> = Value | null | undefined;

interface Ordered {
  readonly boot_order: Optional<number>;
}

interface BootSources<Drive> {
  readonly kernel: Optional<string>;
  readonly disks: readonly Ordered[];
  readonly cdroms: readonly Drive[];
}

/** The first loaded drive in the boot order, unless the guest has a kernel, or its boot order also names a disk. */
export function bootDrive<Drive extends Ordered & { readonly medium: Optional<string> }>({
  kernel,
  disks,
  cdroms,
}: BootSources<Drive>): Drive | undefined {
  const isOrdered = ({ boot_order }: Ordered): boolean => typeof boot_order === 'number';
  if (typeof kernel === 'string' || disks.some(isOrdered)) return undefined;
  const loaded = cdroms.filter((drive) => isOrdered(drive) && typeof drive.medium === 'string');
  return loaded.toSorted((one, other) => (one.boot_order ?? 0) - (other.boot_order ?? 0))[0];
}

/**
 * The drive whose medium the firmware tries before any disk. The guest may run from it, even if it has a disk.
 * @param loaded the names of the drives that have a medium
 */
export function leadingDrive(
  { kernel, disks, cdroms = [] }: Pick<MachineSpec, 'kernel' | 'disks' | 'cdroms'>,
  loaded: readonly string[],
): string | undefined {
  if (typeof kernel === 'string') return undefined;
  const firstDisk = Math.min(...disks.map(({ boot_order }) => boot_order ?? Infinity));
  return cdroms
    .map(({ name, properties }) => ({ name, order: Number(properties['bootindex'] ?? Infinity) }))
    .filter(({ name, order }) => name !== undefined && loaded.includes(name) && order < firstDisk)
    .toSorted((one, other) => one.order - other.order)[0]?.name;
}
