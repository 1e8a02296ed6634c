import type { ClusterView } from '../pacemaker/cluster-view.js';
import type { EngineRole, EngineState } from '../engine/messages.js';
import type { OutdateTokens } from './outdate-token.js';

/** The engine status that fencing decisions use. */
export interface EngineEvidence {
  readonly engine_id: string;
  readonly role: EngineRole;
  readonly state: EngineState;
  readonly generation: number;
  /** The sync link is connected. */
  readonly connected: boolean;
  /** The peer has missed its heartbeats. */
  readonly silent: boolean;
  /** How long the peer has been disconnected or unresponsive. */
  readonly link_down_ms: number;
  /** The guest's disks hang or return I/O errors on this node. Another node may still reach them. */
  readonly disks_stalled: boolean;
  /** The former primary has prepared or completed a role reversal. */
  readonly role_reversal: boolean;
}

export interface PeerEvidence {
  /** The node reports a running guest, regardless of its operation history. */
  readonly runs: boolean;
  /** The node has a complete copy in memory, possibly from a switchover. */
  readonly has_copy: boolean;
  /** The generation in the node's state.json. */
  readonly generation: number;
  /** See `Evidence.durable`. */
  readonly state_lost?: boolean;
}

export interface WitnessEvidence {
  /** The other node of the pair. */
  readonly peer: string;
  /** The grant alone is enough. */
  readonly is_armed: boolean;
  /** The witness still hears the peer, so it would not grant an early claim. */
  readonly hears_peer?: boolean;
  /** Why this node cannot get the grant at present. */
  readonly refusal?: string | undefined;
  /** The peer is a member again, but Pacemaker has not probed it yet. */
  readonly has_rejoined?: boolean;
  /** The guest has a writable shared disk, and no failover journal can take its writes. */
  readonly waits_for_fencing: boolean;
}

/** A snapshot of all inputs to a fencing decision. */
export interface Evidence {
  readonly me: string;
  /** All other nodes that may have the guest or a replica. */
  readonly peers: readonly string[];
  /** The node that holds the local guest's replica, if known. */
  readonly holder: string | undefined;
  /** Undefined if the engine is dead. */
  readonly engine: EngineEvidence | undefined;
  /** This node's state.json. */
  readonly durable: {
    readonly generation: number;
    readonly owner: string | null;
    readonly outdated_through: number;
    readonly writable: boolean;
    /** The node lost state.json but still has disk data, which may belong to a later generation. */
    readonly state_lost?: boolean;
  };
  /** Quorum as the local node reports it. */
  readonly quorate: boolean;
  /** Undefined if the cluster did not answer, for example without a DC. */
  readonly cluster: ClusterView | undefined;
  /** Why the query for `cluster` failed. */
  readonly cluster_error?: string | undefined;
  /** Outdate requests, by requesting node. */
  readonly requests: OutdateTokens;
  /** Outdate acknowledgements, by acknowledging node. */
  readonly acks: OutdateTokens;
  /** The state that each node has published, including this node. */
  readonly others: ReadonlyMap<string, PeerEvidence>;
  /** The generation of the guest that has died on a node, if that node has verified it. */
  readonly dead_guests?: ReadonlyMap<string, number>;
  /** The generation in the outdate notice that the secondary sent over the sync link. */
  readonly outdate_notice: number | undefined;
  /** Present while this node needs a witness's grant to start a generation. See `arming.ts`. */
  readonly witness?: WitnessEvidence | undefined;
  /** The secondary has reported over Corosync that it too hears nothing on the sync link. See `confirmLinkLoss`. */
  readonly is_silence_mutual?: boolean;
  /** The primary is to give up its replica, because of protect=false. */
  readonly gives_up_replica?: boolean;
  /** The resource may run in a cluster without fencing. */
  readonly allow_unfenced: boolean;
  /** A promotion is in progress, so this node's constraint is in use. */
  readonly promoting: boolean;
  /** Any node may boot the guest, because its disks are shared. */
  readonly boot_elsewhere: boolean;
}
