// Test cluster settings and their defaults.
import type { Network } from './networks.js';

export type FileSystem = 'ext4' | 'xfs';

export interface LabSettings {
  /** Hosts in the cluster; named n1, n2, … */
  readonly nodes: number;
  /** Further hosts that are powered on, but outside the cluster until `addNode` adds them. */
  readonly spare_nodes: number;
  /** The network of each Corosync link. */
  readonly rings: readonly Network[];
  /** Gives the cluster a quorum device: corosync-qnetd with the algorithm ffsplit. */
  readonly qdevice: boolean;
  /** `quorum.device.timeout`, in ms. corosync-qnetd drops a silent node after 1.2 times this time. */
  readonly qdevice_timeout_ms: number;
  /** The time that the fence agent takes before it powers a node off. */
  readonly fence_duration_s: number;
  /** corosync.conf has no timers, as after `pcs cluster setup`. The timers here are then Corosync's defaults. */
  readonly default_timers: boolean;
  /** Corosync's token time-out, in ms. */
  readonly token_ms: number;
  /** What Corosync adds to the token time-out for each node beyond two, in ms. */
  readonly token_coefficient_ms: number;
  /** Corosync's consensus time-out, in ms. */
  readonly consensus_ms: number;
  /**
   * The delay between power-off and power-on in a reboot. It must exceed token + consensus: a node that rejoins
   * earlier is notified of its own fencing, and its Pacemaker stays down.
   */
  readonly boot_delay_ms: number;
  /** The test plants wrong pages. The scrub then has its default rate, and a mismatch is no failure. */
  readonly corrupts_ram: boolean;
  /** The engines use KVM's tracker strategy, even under TCG. */
  readonly kvm_strategy: boolean;
  /** Gives each host an adjustable wall clock. */
  readonly own_clocks: boolean;
  /** Puts each of Kemari's directories on a small file system, so that a test can fill it. */
  readonly small_directories: boolean;
  /** Puts /srv and the folders of `power/volatile-disks.ts` on disks that lose their unflushed writes in a power cut. */
  readonly volatile_disks: FileSystem | undefined;
  /** The Debian release of the nodes, built by debian/build.sh. Defaults to the host system. */
  readonly debian: string | undefined;
  /** The cluster runs in dom0. Its nodes may use Xen, and a power failure destroys their domains. */
  readonly xen: boolean;
}

export interface LabOptions {
  nodes?: number;
  spare_nodes?: number;
  /** Configures Corosync as pcs does: with two links and no timers. Overrides `links` and the timers below. */
  default_timers?: boolean;
  /** The number of Corosync links. Default: 1. */
  links?: 1 | 2;
  qdevice?: boolean;
  /** Default: 10 s, as in Corosync. */
  qdevice_timeout_ms?: number;
  fence_duration_s?: number;
  /** Default: 1 s with one link, 2 s with two. */
  token_ms?: number;
  /** Default: 650 ms, as in Corosync. */
  token_coefficient_ms?: number;
  /**
   * Default: 150 ms for two nodes without spares, 1.2 times the token for more. corosync.conf(5): "For two node clusters, a
   * consensus larger than the join timeout but less than token is safe"; join is 50 ms.
   */
  consensus_ms?: number;
  corrupts_ram?: boolean;
  kvm_strategy?: boolean;
  own_clocks?: boolean;
  small_directories?: boolean;
  volatile_disks?: FileSystem;
  debian?: string | undefined;
  xen?: boolean;
}

/** The values that Corosync uses if corosync.conf has none. */
function corosyncDefaults({ nodes = 2, spare_nodes = 0 }: LabOptions) {
  const [token_ms, token_coefficient_ms] = [3000, 650];
  const runtime_token_ms = token_ms + Math.max(nodes + spare_nodes - 2, 0) * token_coefficient_ms;
  const consensus_ms = Math.round(runtime_token_ms * 1.2);
  return { links: 2, token_ms, token_coefficient_ms, consensus_ms, qdevice_timeout_ms: 10_000 } as const;
}

/** Applies the defaults. */
export function labSettings(given: LabOptions = {}): LabSettings {
  const { default_timers = false } = given;
  const options = default_timers ? { ...given, ...corosyncDefaults(given) } : given;
  const token_ms = options.token_ms ?? (options.links === 2 ? 2000 : 1000);
  const nodes = options.nodes ?? 2;
  const spare_nodes = options.spare_nodes ?? 0;
  const consensus_ms = options.consensus_ms ?? (nodes + spare_nodes === 2 ? 150 : Math.round(token_ms * 1.2));
  const boot_delay_ms = token_ms + consensus_ms + 1800;
  const { token_coefficient_ms = 650, own_clocks = false, debian, xen = false } = options;
  const { links = 1, qdevice = false, qdevice_timeout_ms = 10_000, fence_duration_s = 0 } = options;
  return {
    ...{ nodes, spare_nodes, own_clocks, debian, xen, qdevice, qdevice_timeout_ms, fence_duration_s },
    ...{ default_timers, token_ms, token_coefficient_ms, consensus_ms, boot_delay_ms },
    corrupts_ram: options.corrupts_ram ?? false,
    kvm_strategy: options.kvm_strategy ?? false,
    small_directories: options.small_directories ?? false,
    volatile_disks: options.volatile_disks,
    rings: links === 2 ? ['ring', 'ring1'] : ['ring'],
  };
}

/** Names of all hosts. The spare nodes come last. */
export function machineNames({ nodes, spare_nodes }: LabSettings): string[] {
  return Array.from({ length: nodes + spare_nodes }, (_, index) => `n${index + 1}`);
}
