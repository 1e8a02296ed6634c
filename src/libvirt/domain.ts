// A protected VM as a libvirt client on this node sees it.
//
// Only the primary shows the VM as running. virt-manager opens the display on the host of the connection, and an exporter on
// each node would otherwise count a guest twice.
import { quote } from '../common/error.js';
import { printable } from '../common/printable.js';
import { LibvirtError } from './error.js';

/** libvirt's state and reason for each state. See https://libvirt.org/html/libvirt-libvirt-domain.html. */
export const STATES = {
  booted: [1, 1],
  /** The guest came to this node in a failover or a switchover. */
  arrived: [1, 2],
  paused: [3, 0],
  'watchdog-paused': [3, 6],
  /** Pacemaker is stopping the resource. The guest may still run on any node. */
  stopping: [4, 1],
  off: [5, 1],
  /** Another node runs the guest, or a replica is about to. A program would take "shut off" to mean that the disks are unused. */
  elsewhere: [3, 0],
  /** The resource is enabled, but no node is known to run the guest. */
  down: [5, 6],
  panicked: [6, 1],
} as const;
export type DomainState = keyof typeof STATES;

export interface Drive {
  /** The target name, such as vda. */
  readonly name: string;
  readonly path: string | undefined;
}

export interface Interface {
  /** The host device. */
  readonly name: string;
  /** A TAP device receives what the guest sends. A macvtap device counts as the guest does. */
  readonly is_tap: boolean;
}

export interface Domain {
  readonly resource: string;
  readonly name: string;
  readonly uuid: string;
  /** -1 unless the domain is active on some node. */
  readonly id: number;
  readonly state: DomainState;
  /** Defined if the guest is on this node. */
  readonly qemu_pid: number | undefined;
  /** The node that runs the guest. */
  readonly primary: string | null;
  readonly is_enabled: boolean;
  readonly title: string;
  readonly description: string;
  readonly is_xen: boolean;
  readonly machine_type: string | undefined;
  readonly memory_kib: number;
  readonly vcpus: number;
  readonly drives: readonly Drive[];
  /** Empty unless the guest is on this node. */
  readonly interfaces: readonly Interface[];
  /** The running definition, or the configured one if the guest is not on this node. */
  readonly xml: string;
  /** The definition for the next cold boot. */
  readonly inactive_xml: string;
}

/** A domain whose guest is on this node. */
export type LocalDomain = Domain & { readonly qemu_pid: number };

/** A guest on another node counts, because a script would take an inactive domain's disks for unused. */
export function isActive({ id }: Domain): boolean {
  return id !== -1;
}

export function isLocal(domain: Domain): domain is LocalDomain {
  return domain.qemu_pid !== undefined;
}

/** @throws LibvirtError wrong-state */
export function requireLocal(domain: Domain): LocalDomain {
  if (isLocal(domain)) return domain;
  const { name, primary, state } = domain;
  const why =
    state === 'elsewhere' && primary !== null
      ? `it runs on ${primary}; connect to that node`
      : state === 'stopping'
        ? `it is shutting down on ${primary ?? 'another node'}; wait, or connect to that node`
        : `see kemari status ${domain.resource}`;
  throw new LibvirtError('wrong-state', `domain ${name} is not running on this node: ${why}`);
}

/** Finds a drive by its target name or its path. @throws LibvirtError invalid-argument */
export function requireDrive({ name, drives }: Domain, key: string): Drive {
  const drive = drives.find((one) => one.name === key || one.path === key);
  if (drive) return drive;
  const message = `domain ${name} has no disk "${printable(quote(key))}": see virsh domblklist`;
  throw new LibvirtError('invalid-argument', message);
}

/** Each group is a pair of a mask and the bit of that mask that describes the domain. */
function filterGroups(domain: Domain): (readonly [mask: number, bit: number])[] {
  const stateBits: Partial<Record<number, number>> = { 1: 0x10, 3: 0x20, 5: 0x40 };
  return [
    [0x3, isActive(domain) ? 0x1 : 0x2],
    // Persistent.
    [0xc, 0x4],
    // Running, paused, shut off or other.
    [0xf0, stateBits[STATES[domain.state][0]] ?? 0x80],
    // No managed save image.
    [0x300, 0x200],
    // Autostart.
    [0xc00, domain.is_enabled ? 0x400 : 0x800],
    // No snapshot and no checkpoint.
    [0x3000, 0x2000],
    [0xc000, 0x8000],
  ];
}

/** Applies the flags of a list request. A group without a set flag selects all domains. */
export function matchesFilter(domain: Domain, flags: number): boolean {
  return filterGroups(domain).every(([mask, bit]) => (flags & mask) === 0 || (flags & bit) !== 0);
}
