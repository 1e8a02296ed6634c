// Decides which CD-ROM image a guest cannot do without. Every other drive is empty while its image is missing. Pure.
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

/** The target name of {@link bootDrive} in the engine's configuration. */
export function bootDriveName({ kernel, disks, cdroms = [] }: MachineSpec): string | undefined {
  const drives = cdroms.map(({ properties: { bootindex }, ...drive }) => ({
    ...drive,
    boot_order: bootindex === undefined ? undefined : Number(bootindex),
  }));
  return bootDrive({ kernel, disks, cdroms: drives })?.name;
}
