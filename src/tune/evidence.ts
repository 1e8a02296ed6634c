import type { DiskWait } from '../config/disk-wait.js';
import type { ClusterSettings } from '../doctor/settings.js';
import type { FencingWait } from '../pacemaker/early-promotion.js';
import type { PromoteHazard } from '../pacemaker/failed-promote.js';
import type { QuorumVotes } from '../pacemaker/quorum-votes.js';
import type { RunningSbd } from '../pacemaker/sbd/node.js';
import { sbdTimersOf, type SbdTimers } from '../pacemaker/sbd/rules.js';

export interface FenceTime {
  /** From the loss of a node to the end of its fencing. */
  readonly ms: number;
  /** The number of fencings that were measured. With 0, the time is an assumption. */
  readonly samples: number;
}

export interface VmEvidence extends DiskWait {
  readonly id: string;
  /** The parameter `witness` is set. */
  readonly has_witness: boolean;
  /** The host with whose witness the pair is armed. */
  readonly issuer: string | undefined;
  /** Why the pair is not armed, if its instances report that. */
  readonly unarmed_reason: string | undefined;
  readonly waits: readonly FencingWait[];
  readonly promote_hazards: readonly PromoteHazard[];
}

/** What the expected gap depends on. */
export interface GapEvidence {
  readonly settings: ClusterSettings;
  /** The cluster properties. */
  readonly properties: ReadonlyMap<string, string>;
  /** Corosync's runtime configuration. */
  readonly cmap: ReadonlyMap<string, string>;
  /** Undefined if sbd does not run on this node, or if this user may not read its state. */
  readonly sbd: RunningSbd | undefined;
  readonly fence_time: FenceTime;
  readonly vms: readonly VmEvidence[];
}

/** The result of asking all hosts that have a vote for a witness. */
export interface WitnessSearch {
  /** Why the key is unusable. No host was asked then. */
  readonly key_error?: string;
  readonly answering: readonly string[];
  /** The parameter `witness` does not name the quorum device, as after a change of its address. */
  readonly lacks_device?: boolean;
}

export interface TuneEvidence extends GapEvidence {
  /** By resource. */
  readonly searches: ReadonlyMap<string, WitnessSearch>;
  /** Undefined without quorum. */
  readonly votes: QuorumVotes | undefined;
  readonly uses_sbd: boolean;
  readonly uses_dlm: boolean;
  /** The CPUs of this node. */
  readonly cores: number;
  /** See `pacemaker/action-limit.ts`. */
  readonly is_limit_pending: boolean;
}

/** @returns undefined unless this node runs SBD without a disk */
export function disklessTimersOf({
  sbd,
  cmap,
  settings,
}: Pick<GapEvidence, 'sbd' | 'cmap' | 'settings'>): SbdTimers | undefined {
  return sbd && !sbd.has_disks ? sbdTimersOf(cmap, settings.timeouts, sbd) : undefined;
}
