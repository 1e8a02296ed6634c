//! The state of the two hosts, their links and the CIB.
//!
//! The model does not count packets. `Host::current` records whether a host's copy, in memory or on disk, covers all
//! released output. An unprotected guest is assumed to send immediately, which is the worst case.

use super::rollback::{DiskState, Snapshot};

/// One of the two nodes.
pub type Node = usize;

pub const NODES: [Node; 2] = [0, 1];

/// The CIB epoch saturates at this value.
const EPOCHS_MAX: u8 = 4;

/// An abandoned attempt to enter solo also consumes a generation. Only a livelock caused by a missing guard reaches this
/// limit.
pub const GENERATIONS_MAX: u8 = 13;

/// A forced boot starts a new era of this many generations.
pub const ERA_GENERATIONS: u8 = 16;

pub fn era_of(generation: u8) -> u8 {
    generation / ERA_GENERATIONS
}

pub fn other(node: Node) -> Node {
    1 - node
}

/// `sync` of state.json; a guest that powers itself off is not in the model, so there is no `clean`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Sync {
    None,
    /// The disks have data, but the node has no record of the guest.
    Unknown,
    Protected,
    Solo,
    Outdated,
}

/// state.json
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct PersistentState {
    pub generation: u8,
    pub owner: Node,
    pub sync: Sync,
    pub outdated_through: u8,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Mode {
    Solo,
    Syncing,
    Protected,
    /// Outputs are held: the replica may be gone, or the first ack of a new one has not come.
    Frozen,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Engine {
    /// Dead, or never started.
    None,
    Empty,
    Receiving {
        generation: u8,
    },
    InSync {
        generation: u8,
    },
    /// In sync, but the link failed while the primary prepared role reversal for generation `swap`.
    Offered {
        generation: u8,
        swap: u8,
    },
    HandedOver {
        generation: u8,
        /// The generation agreed for role reversal, or 0 without it.
        swap: u8,
    },
    Parked {
        generation: u8,
    },
    Primary {
        mode: Mode,
        generation: u8,
    },
}

/// A Xen domain whose engine has died.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Orphan {
    None,
    Running,
    /// `xl` cannot destroy it.
    Stuck,
}

/// Why a primary may go solo.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Proof {
    /// The secondary sent an outdate notice before it closed the sync link.
    OutdateNotice,
    OutdateAck,
    Fenced,
    Stopped,
}

/// A supervisor's progress through a multi-step operation. A crash loses it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Step {
    Idle,
    /// The new generation is persisted, but the engine has not started it.
    SoloWritten {
        generation: u8,
        proof: Proof,
        /// No connection was made after the proof was obtained.
        is_proven: bool,
    },
    /// The first promotion check passed. `constraint` is the owner and generation of the constraint seen then.
    PromotionAllowed {
        constraint: Option<(Node, u8)>,
    },
    PromotionClaimed {
        generation: u8,
    },
    PromotionWritten {
        generation: u8,
        /// The promotion is a cold start.
        boots: bool,
    },
    /// The target has received the guest, but the source has not persisted that yet.
    TokenGiven,
    /// The switchover target has persisted the new generation. Pacemaker has not promoted it yet.
    EarlyResumeWritten {
        generation: u8,
    },
}

/// `kemari-ask` and `kemari-outdated`: a generation, and whether the nonce is that of the engine that runs on the asking node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct OutdateAttribute {
    pub generation: u8,
    pub nonce_is_current: bool,
}

/// Last operation of the resource on a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Operation {
    Stopped,
    Unpromoted,
    Promoted,
    /// A start, promote or demote is in progress.
    Pending,
}

/// forced-boot.json
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct ForcedBoot {
    pub generation: u8,
    /// The last generation whose output the chosen disks cover.
    pub includes: Option<u8>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "the flags are independent facts"
)]
pub struct Host {
    pub powered: bool,
    /// Corosync runs and has seen all nodes since its start, so that it has quorum: one node alone keeps it in `two_node` mode.
    pub joined: bool,
    pub persisted: PersistentState,
    pub engine: Engine,
    /// The engine's copy of `outdated_through`.
    pub engine_outdated: u8,
    pub orphan: Orphan,
    pub step: Step,
    /// The local executor's view. The CIB is updated later.
    pub operation: Operation,
    pub outdate_request: Option<OutdateAttribute>,
    pub outdate_ack: Option<OutdateAttribute>,
    /// `kemari-dead`: the generation of a guest that has died with its engine.
    pub dead_guest: Option<u8>,
    /// This host's copy of the guest covers all released output.
    pub current: bool,
    /// The disks have data that the peer lacks, and the operator has not discarded it. No decision may read this.
    pub has_unique_data: bool,
    /// The peer has recorded a later sync point with this host than this host has.
    pub is_behind: bool,
    /// This host has booted the guest while it was behind. Its list of boots shows that.
    pub has_run_since: bool,
    pub disk: DiskState,
    /// All files have the time of a recent copy.
    pub has_lost_file_times: bool,
    pub forced_boot: Option<ForcedBoot>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Constraint {
    pub generation: u8,
    pub owner: Node,
    /// The nonce is that of the engine that runs on the owner.
    pub nonce_is_current: bool,
    /// The owner has not completed a restore.
    pub is_restoring: bool,
}

/// A node's copy of the CIB.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Cib {
    /// Changes of the configuration since both copies were the same.
    pub epoch: u8,
    /// It takes precedence over `epoch`.
    pub admin_epoch: u8,
    pub constraint: Option<Constraint>,
    /// `node_state` shows the node as expectedly down, and the fencing history confirms it.
    pub fenced: [bool; 2],
    /// `node_state` looks the same, but only because the status section was lost.
    pub forgotten: [bool; 2],
    pub operations: [Operation; 2],
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each component fails and recovers independently"
)]
pub struct State {
    pub hosts: [Host; 2],
    pub cib: [Cib; 2],
    /// The DC while both nodes are in one partition.
    pub dc: Node,
    pub sync_link: bool,
    pub cluster_link: bool,
    /// The two engines are connected.
    pub connected: bool,
    /// The primary has received an outdate notice.
    pub outdate_notice: bool,
    pub fencing_works: bool,
    /// A supervisor has discarded the last in-memory copy of the guest.
    pub last_copy_discarded: bool,
    /// The era of the last forced boot. It stands for the clocks.
    pub eras: u8,
    /// The node whose restore has left the shared disks inconsistent.
    pub restoring: Option<Node>,
    pub snapshot: Option<Snapshot>,
    /// The pair has recorded a point while the primary's clock was ahead.
    pub has_clock_stepped: bool,
    /// Number of failures and administrator commands so far.
    pub events: u8,
}

impl Host {
    /// Whether vCPUs of the guest execute on this host.
    pub fn runs_guest(&self) -> bool {
        self.engine.is_primary() || self.orphan != Orphan::None
    }
}

impl Cib {
    /// Increments the epoch. It can saturate because only the order of the two copies matters.
    pub fn change(&mut self) {
        self.epoch = (self.epoch + 1).min(EPOCHS_MAX);
    }
}

impl Engine {
    /// The generation for which the switchover source may keep a replica.
    pub fn kept_for(self) -> Option<u8> {
        match self {
            Self::Offered { swap, .. } | Self::HandedOver { swap, .. } => {
                Some(swap).filter(|&swap| swap > 0)
            }
            _ => None,
        }
    }

    pub fn is_primary(self) -> bool {
        matches!(self, Self::Primary { .. })
    }

    /// Whether the engine releases output, immediately or at the next ack.
    pub fn releases(self) -> bool {
        matches!(
            self,
            Self::Primary {
                mode: Mode::Solo | Mode::Syncing | Mode::Protected,
                ..
            }
        )
    }

    /// The generation of a resumable copy.
    pub fn complete(self) -> Option<u8> {
        match self {
            Self::InSync { generation }
            | Self::Offered { generation, .. }
            | Self::HandedOver { generation, .. }
            | Self::Parked { generation } => Some(generation),
            _ => None,
        }
    }

    /// Generation of a primary that holds its outputs.
    pub fn frozen(self) -> Option<u8> {
        match self {
            Self::Primary {
                mode: Mode::Frozen,
                generation,
            } => Some(generation),
            _ => None,
        }
    }
}

impl State {
    /// Whether any host has a running or resumable copy in memory.
    pub fn has_copy(&self) -> bool {
        self.hosts.iter().any(Host::has_copy)
    }

    /// Two nodes on which the resource was just started, and no guest has ever run.
    pub fn new(dc: Node) -> Self {
        let mut state = Self::first(dc);
        // No output has been released yet.
        state.hosts[1].current = true;
        state.hosts[0] = state.hosts[1];
        for cib in &mut state.cib {
            cib.operations = [Operation::Unpromoted; 2];
        }
        state
    }

    /// A guest that was just started on node 0, and an empty secondary.
    pub fn first(dc: Node) -> Self {
        let host = Host {
            powered: true,
            joined: true,
            persisted: PersistentState {
                generation: 0,
                owner: 0,
                sync: Sync::None,
                outdated_through: 0,
            },
            engine: Engine::Empty,
            engine_outdated: 0,
            orphan: Orphan::None,
            step: Step::Idle,
            operation: Operation::Unpromoted,
            outdate_request: None,
            outdate_ack: None,
            dead_guest: None,
            current: false,
            has_unique_data: false,
            is_behind: false,
            has_run_since: false,
            disk: DiskState::Intact,
            has_lost_file_times: false,
            forced_boot: None,
        };
        let primary = Host {
            persisted: PersistentState {
                generation: 1,
                sync: Sync::Solo,
                ..host.persisted
            },
            engine: Engine::Primary {
                mode: Mode::Solo,
                generation: 1,
            },
            operation: Operation::Promoted,
            current: true,
            ..host
        };
        let cib = Cib {
            epoch: 0,
            admin_epoch: 0,
            constraint: None,
            fenced: [false; 2],
            forgotten: [false; 2],
            operations: [Operation::Promoted, Operation::Unpromoted],
        };
        Self {
            hosts: [primary, host],
            cib: [cib; 2],
            dc,
            sync_link: true,
            cluster_link: true,
            connected: false,
            outdate_notice: false,
            fencing_works: true,
            last_copy_discarded: false,
            eras: 0,
            restoring: None,
            snapshot: None,
            has_clock_stepped: false,
            events: 0,
        }
    }
}
