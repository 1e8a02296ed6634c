// Chooses the disks that a restore writes. Pure.
import { quote } from '../common/error.js';
import { shellWord } from '../common/shell-word.js';
import type { NamedDisk } from './configured-vm.js';
import type { Manifest } from './manifest.js';

/** The arguments of `kemari restore`. */
export interface RestoreRequest {
  /** An absolute path. */
  readonly directory: string;
  /** The names given with --disk. None selects all disks. */
  readonly selected: readonly string[];
  /** Accept the backup of a VM with another UUID. */
  readonly force: boolean;
}

type Disk = Pick<NamedDisk, 'name' | 'read_only'>;

export interface Selection<One extends Disk> {
  readonly restored: readonly One[];
  /** The writable disks that keep their data. */
  readonly kept: readonly One[];
}

export function namesOf(disks: readonly Pick<Disk, 'name'>[]): string[] {
  return disks.map(({ name }) => name);
}

function restoreCommandLine(resource: string, { directory, selected, force }: RestoreRequest): string {
  const options = [...selected.flatMap((name) => ['--disk', name]), ...(force ? ['--force'] : [])];
  return ['kemari', 'restore', resource, directory, ...options].map(shellWord).join(' ');
}

/** @returns the selection, or why the backup does not fit the VM */
export function selectDisks<One extends Disk>(
  backup: Pick<Manifest, 'vm_uuid' | 'disks'>,
  vm: { readonly resource: string; readonly uuid: string; readonly disks: readonly One[] },
  request: RestoreRequest,
): Selection<One> | { readonly reason: string } {
  if (backup.vm_uuid !== vm.uuid && !request.force)
    return {
      reason: `the backup belongs to VM ${backup.vm_uuid}, not ${vm.uuid}: choose a backup of this VM, or add --force to restore it anyway`,
    };
  const { selected } = request;
  const stored = namesOf(backup.disks).sort();
  const configured = namesOf(vm.disks).sort();
  const writable = vm.disks.filter(({ read_only }) => !read_only);
  if (selected.length === 0 && stored.join() === configured.join()) return { restored: writable, kept: [] };
  const common = namesOf(writable).filter((name) => stored.includes(name));
  const differs = `the backup has the disks [${stored.join(', ')}], but the VM has [${configured.join(', ')}]`;
  if (common.length === 0) return { reason: `${differs}: install the backup's domain.xml on all nodes` };
  if (selected.length === 0) {
    const command = restoreCommandLine(vm.resource, { ...request, selected: common });
    return { reason: `${differs}; to restore those that both have, run: ${command}` };
  }
  const invalid = selected.find((name) => !common.includes(name));
  if (invalid !== undefined) {
    const problem = !configured.includes(invalid)
      ? `${vm.resource} has no disk "${quote(invalid)}"`
      : stored.includes(invalid)
        ? `the disk ${invalid} is read-only`
        : `the backup has no disk ${invalid}`;
    return { reason: `${problem}: give --disk one of ${common.join(', ')}` };
  }
  return {
    restored: writable.filter(({ name }) => selected.includes(name)),
    kept: writable.filter(({ name }) => !selected.includes(name)),
  };
}
