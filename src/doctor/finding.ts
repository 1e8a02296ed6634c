import type { Verdict } from '../monitoring/assess.js';
import type { ClusterStatus } from '../pacemaker/cluster-status.js';
import type { FencingRecord } from '../pacemaker/fencing-history.js';
import type { QuorumVotes } from '../pacemaker/quorum-votes.js';
import type { CorosyncSettings } from './corosync.js';
import type { ClusterSettings } from './settings.js';
import type { Hazard } from '../pacemaker/hazards.js';

/** The result of one check. */
export interface Finding {
  /** Identifies the check. Stable across releases. */
  readonly about: string;
  readonly verdict:
    | 'good'
    /** A rare fault or a double fault causes avoidable damage. */
    | 'weak'
    /** A single fault interrupts the guest or puts its data at risk. */
    | 'bad';
  /** Marks advice on a `good` finding. */
  readonly note?: true;
  readonly says: string;
  /** A command or a configuration change. */
  readonly remedy?: string;
}

export interface DoctorEvidence {
  readonly settings: ClusterSettings;
  readonly status: ClusterStatus;
  /** Undefined if corosync-cmapctl failed. */
  readonly corosync: CorosyncSettings | undefined;
  /** The current votes. Absent if corosync-quorumtool failed, as it does without quorum. */
  readonly votes?: QuorumVotes | undefined;
  /** Fencing devices by target node. The local fencer omits devices that are banned from this node. */
  readonly fencers: ReadonlyMap<string, readonly string[]>;
  readonly records: ReadonlyMap<string, FencingRecord>;
  /** The sync addresses of all VMs. */
  readonly sync: ReadonlySet<string>;
  /** The Corosync link of each VM that has no configured sync address. */
  readonly default_links: ReadonlyMap<string, number>;
  /** Whether each VM is protected at the moment. */
  readonly protection: ReadonlyMap<string, Verdict>;
  /** What the instances of each VM report about their hosts, and what the scheduler says about its rules. */
  readonly host_hazards?: ReadonlyMap<string, readonly Hazard[]>;
}

/** The devices that can fence a node, according to the local fencer or their configuration. */
export function fencersOf({ settings, fencers }: DoctorEvidence, node: string): readonly string[] {
  const configured = [...settings.devices.values()]
    .filter(({ hosts }) => hosts?.has(node))
    .map(({ id }) => id);
  return [...new Set([...(fencers.get(node) ?? []), ...configured])];
}

/** Devices with a dynamic target list that only the fencers on other nodes know. */
export function fencersElsewhere({ settings, fencers }: DoctorEvidence): readonly string[] {
  const known = new Set([...fencers.values()].flat());
  return [...settings.devices.values()]
    .filter(({ id, hosts }) => !hosts && !known.has(id))
    .map(({ id }) => id);
}

export const and = (names: Iterable<string>): string => [...names].join(' and ');

export const seconds = (ms: number): string => `${Math.ceil(ms / 100) / 10} s`;
