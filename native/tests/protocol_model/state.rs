//! The state of the replication model.

use std::collections::VecDeque;

/// Generation of the guest.
pub const GENERATION: u8 = 1;
/// Pages of the guest.
pub const PAGES: usize = 2;

pub type Ram = [u8; PAGES];
pub type Pages = [bool; PAGES];

/// The guest's state at a checkpoint, which the replica must equal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Snapshot {
    pub ram: Ram,
    pub moment: u8,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Frame {
    SyncBegin { epoch: u8 },
    SyncPages { page: usize, value: u8 },
    Begin { generation: u8, epoch: u8 },
    Pages { page: usize, value: u8 },
    Commit { epoch: u8, snapshot: Snapshot },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Mode {
    Solo,
    Guarded,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct InFlight {
    pub epoch: u8,
    pub fallback: bool,
    pub commit_written: bool,
}

/// The earlier of two checkpoints in flight.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Overlapped {
    pub captured: Pages,
    /// Its packets are the first ones in `sealed`.
    pub packets: usize,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Primary {
    pub ram: Ram,
    pub moment: u8,
    pub mode: Mode,
    pub epoch: u8,
    pub dirty: Pages,
    pub pending: Pages,
    pub captured: Pages,
    /// Logical times of the buffered packets.
    pub open: Vec<u8>,
    pub sealed: Vec<u8>,
    pub initial_sync: bool,
    pub in_flight: Option<InFlight>,
    pub overlapped: Option<Overlapped>,
    /// The current connection.
    pub link: Option<u8>,
    /// The secondary has started an initial sync from this engine instance.
    pub replica_holder: bool,
    /// The last acknowledged epoch of the replica that it gave up.
    pub base: Option<u8>,
    /// Dirty tracking has failed.
    pub is_untracked: bool,
    pub outgoing: VecDeque<Frame>,
    /// Number of the next frame of this connection.
    pub sequence: u8,
    /// Earlier transactions, kept for `RepeatTransaction`.
    pub sent: Vec<Vec<Frame>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ReplicaState {
    Empty,
    Receiving,
    InSync,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Secondary {
    pub state: ReplicaState,
    pub ram: Ram,
    pub epoch: u8,
    pub snapshot: Snapshot,
    /// The epoch of the outdated replica that RAM holds.
    pub base: Option<u8>,
    /// The staged pages of the open transaction.
    pub staged: Option<Vec<(usize, u8)>>,
    pub next_epoch: Option<u8>,
    pub next_sequence: u8,
    pub link: Option<u8>,
}

/// Both engines, the sync link and the released output.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct State {
    /// `None` after the primary has failed.
    pub primary: Option<Primary>,
    pub secondary: Secondary,
    /// Frames in flight, with their sequence numbers.
    pub to_secondary: VecDeque<(u8, Frame)>,
    /// Acks in flight.
    pub to_primary: VecDeque<u8>,
    pub connections: u8,
    pub checkpoints: u8,
    pub seen: u8,
    pub promoted: Option<u8>,
    /// Tampering has occurred in this run.
    pub tampered: bool,
    /// The primary has given up a replica in this run.
    pub has_had_outage: bool,
    /// The last initial sync had a base.
    pub is_resynced: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Action {
    GuestWrites { page: usize },
    GuestSends,
    GainLink,
    AdvanceInitialSync,
    Checkpoint,
    FlushLink,
    TakeFrame,
    TakeAck,
    LoseLinkAtPrimary,
    LoseLinkAtSecondary,
    PrimaryDies,
    PromoteHot,
    EnterSolo,
    TrackerFails,
    RestartQemu,
    SwapFrames,
    RepeatTransaction,
    SendForeignTransaction,
}

impl State {
    /// A guest that was just started, and a host without a replica.
    pub fn solo() -> Self {
        Self {
            primary: Some(Primary {
                ram: [0; PAGES],
                moment: 0,
                mode: Mode::Solo,
                epoch: 0,
                dirty: [true; PAGES],
                pending: [false; PAGES],
                captured: [false; PAGES],
                open: Vec::new(),
                sealed: Vec::new(),
                initial_sync: false,
                in_flight: None,
                overlapped: None,
                link: None,
                replica_holder: false,
                base: None,
                is_untracked: false,
                outgoing: VecDeque::new(),
                sequence: 0,
                sent: Vec::new(),
            }),
            secondary: Secondary {
                state: ReplicaState::Empty,
                // Stale contents from an earlier guest.
                ram: [u8::MAX; PAGES],
                epoch: 0,
                snapshot: Snapshot::default(),
                base: None,
                staged: None,
                next_epoch: None,
                next_sequence: 0,
                link: None,
            },
            to_secondary: VecDeque::new(),
            to_primary: VecDeque::new(),
            connections: 0,
            checkpoints: 0,
            seen: 0,
            promoted: None,
            tampered: false,
            has_had_outage: false,
            is_resynced: false,
        }
    }
}
