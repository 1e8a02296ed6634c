import type { Duplex } from 'node:stream';
import type { Message } from '../common/message.js';
import type { ShutdownMode } from '../engine/power-off.js';
import type { InstalledQemu } from '../host/qemu.js';
import type { Domain, LocalDomain } from './domain.js';

export interface ProcessUsage {
  readonly user_ns: number;
  readonly system_ns: number;
  readonly resident_kib: number;
  /** The run time of each vCPU that has a thread of its own. */
  readonly vcpu_ns: ReadonlyMap<number, number>;
}

export interface DiskUsage {
  readonly capacity_bytes: number;
  readonly reads: number;
  readonly read_bytes: number;
  readonly writes: number;
  readonly written_bytes: number;
}

/** One direction of an interface. */
export type Traffic = readonly [bytes: number, packets: number, errors: number, drops: number];

/** As the guest sees it. */
export interface InterfaceUsage {
  readonly received: Traffic;
  readonly sent: Traffic;
}

/** What the procedures need from this node and its cluster. The methods throw LibvirtError or AgentError. */
export interface Hypervisor {
  /** The name of this node in Pacemaker. */
  nodeName(): Promise<string>;
  qemu(): Promise<InstalledQemu>;
  domains(): Promise<readonly Domain[]>;

  processUsage(domain: LocalDomain): Promise<ProcessUsage>;
  /** By target name. CD-ROM drives have no entry. */
  diskUsage(domain: LocalDomain): Promise<ReadonlyMap<string, DiskUsage>>;
  /** By host device. */
  interfaceUsage(domain: LocalDomain): Promise<ReadonlyMap<string, InterfaceUsage>>;

  /** Returns when a node runs the guest. */
  start(domain: Domain): Promise<void>;
  /** Does not wait for the guest. `modes` lists the acceptable methods. */
  shutDown(domain: LocalDomain, modes: readonly ShutdownMode[]): Promise<void>;
  /** Returns when the resource has stopped. */
  destroy(domain: LocalDomain): Promise<void>;
  /** Returns when `host` runs the guest. */
  migrate(domain: LocalDomain, host: string): Promise<void>;
  reboot(domain: LocalDomain, modes: readonly ShutdownMode[]): Promise<void>;
  reset(domain: LocalDomain): Promise<void>;
  /** These two return when both nodes have the change. A null path ejects the medium. */
  resize(domain: LocalDomain, target: string, bytes: number): Promise<void>;
  changeMedium(domain: LocalDomain, target: string, path: string | null, force: boolean): Promise<void>;

  openConsole(domain: LocalDomain): Promise<Duplex>;
  /** Returns the `return` member of the reply. */
  askGuestAgent(domain: LocalDomain, request: Message, timeout_ms: number): Promise<unknown>;
}
