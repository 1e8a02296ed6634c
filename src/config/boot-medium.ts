// Decides which CD-ROM image a guest boots from. Every other drive is empty while its image is missing. Pure.
import type { MachineSpec } from './machine-spec.js';

type Optional<Value> = Value | null | undefined;

interface Ordered {
  readonly boot_order: Optional<number>;
}

interface BootSources {
  readonly kernel: Optional<string>;
  readonly disks: readonly Ordered[];
}

type Drive = Ordered & { readonly medium: Optional<string> };

function orderOf({ boot_order }: Ordered): number {
  return boot_order ?? Infinity;
}

/** The guest boots from the first loaded drive that precedes every disk in the boot order, unless it has a kernel. */
function bootDrive<Loaded extends Ordered>(
  { kernel, disks }: BootSources,
  loaded: readonly Loaded[],
): Loaded | undefined {
  if (typeof kernel === 'string') return undefined;
  const firstDisk = Math.min(...disks.map(orderOf));
  return loaded
    .filter((drive) => orderOf(drive) < firstDisk)
    .toSorted((one, other) => orderOf(one) - orderOf(other))[0];
}

/** The boot drive of a domain, unless the firmware can fall back to a disk. A start requires its image. */
export function requiredDrive<Cdrom extends Drive>(
  vm: BootSources & { readonly cdroms: readonly Cdrom[] },
): Cdrom | undefined {
  if (vm.disks.some((disk) => orderOf(disk) < Infinity)) return undefined;
  const loaded = vm.cdroms.filter(({ medium }) => typeof medium === 'string');
  return bootDrive(vm, loaded);
}

/**
 * The name of the boot drive of a running guest. The guest may run from it, even if it has a disk.
 * @param loaded the names of the drives that have a medium
 */
export function leadingDrive(
  machine: Pick<MachineSpec, 'kernel' | 'disks' | 'cdroms'>,
  loaded: readonly string[],
): string | undefined {
  const drives = (machine.cdroms ?? [])
    .filter(({ name }) => name !== undefined && loaded.includes(name))
    .map(({ name, properties }) => ({ name, boot_order: Number(properties['bootindex'] ?? Infinity) }));
  return bootDrive(machine, drives)?.name;
}
