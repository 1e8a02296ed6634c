// What a promotion uses on this host that the waiting QEMU does not hold yet. Pure.
import { dirname } from 'node:path';
import { isRaw, type RbdSource } from '../domain/disk-source.js';
import type { MachineSpec } from './machine-spec.js';

/** `check-need.ts` checks each kind. `name` appears in messages. */
export type Need = { readonly name: string } & (
  | { readonly kind: 'disk'; readonly disk: MachineSpec['disks'][number] }
  | { readonly kind: 'lock-break'; readonly source: RbdSource }
  | { readonly kind: 'medium' | 'program' | 'socket-directory'; readonly path: string }
  | { readonly kind: 'display'; readonly address: string; readonly port: number | null }
);

/**
 * How a promotion uses a part of the machine:
 * - `none`: the part needs nothing of the host beyond QEMU itself.
 * - `held`: the engine or its waiting QEMU acquired it at the start. The engine exits if that QEMU or its swtpm dies.
 * - `network`: the supervisor watches the guest's network on both nodes.
 * - A function lists what the promotion opens, binds or runs.
 */
type Use = 'none' | 'held' | 'network' | ((machine: MachineSpec) => readonly Need[]);

/** The type makes a new part of the machine an error until it is listed here. */
const USES: Readonly<Record<keyof MachineSpec, Use>> = {
  // This includes the UEFI variables and the TPM state. A promotion also reopens a replicated disk.
  disks: ({ disks }) => disks.flatMap(needsOfDisk),
  storage_daemon: ({ disks, storage_daemon: path }) =>
    disks.every(isRaw) ? [] : [{ kind: 'program', name: path, path }],
  // QEMU has the image open, but reads its size again after the load.
  cdroms: ({ cdroms = [] }) =>
    cdroms.flatMap(({ medium: path }) =>
      path === null ? [] : [{ kind: 'medium', name: `the CD-ROM image ${path}`, path } as const],
    ),
  vnc: ({ vnc }) =>
    vnc ? [{ kind: 'display', name: 'the display', address: vnc.address, port: vnc.port }] : [],
  guest_agent: ({ guest_agent: agent }) =>
    agent ? [{ kind: 'socket-directory', name: 'the guest agent socket', path: dirname(agent.socket) }] : [],
  interfaces: 'network',

  qemu: 'held',
  accel: 'held',
  xen: 'held',
  tracker: 'held',
  memory_mib: 'held',
  required_cpu_features: 'held',
  host_tuning: 'held',
  firmware: 'held',
  kernel: 'held',
  initrd: 'held',
  video: 'held',
  rng: 'held',
  console_log: 'held',
  qemu_arguments: 'held',

  uuid: 'none',
  type: 'none',
  cpu: 'none',
  vcpus: 'none',
  max_vcpus: 'none',
  topology: 'none',
  hpet: 'none',
  rtc_timezone: 'none',
  firmware_format: 'none',
  cmdline: 'none',
  media_record: 'none',
  // A device with a back end has a key of its own.
  devices: 'none',
  options: 'none',
  on_watchdog: 'none',
  on_crash: 'none',
};

export function promotionNeeds(machine: MachineSpec): Need[] {
  return Object.values(USES).flatMap((use) => (typeof use === 'function' ? use(machine) : []));
}

function needsOfDisk(disk: MachineSpec['disks'][number], index: number): Need[] {
  const [name, { source }] = [nameOfDisk(disk, index), disk];
  const needs: Need[] = [{ kind: 'disk', name, disk }];
  if (source.kind === 'rbd' && !disk.read_only && disk.marks === null)
    needs.push({ kind: 'lock-break', name: `the lock of ${name}`, source });
  return needs;
}

/** A device store has no target name. */
function nameOfDisk({ name, source }: MachineSpec['disks'][number], index: number): string {
  return `guest disk ${name ?? (source.kind === 'local' ? source.path : index + 1)}`;
}
