//! The state of the two hosts, their backends and the externally visible flushes.

use std::collections::VecDeque;

/// Blocks of the disk.
pub const BLOCKS: usize = 2;
pub const HOSTS: usize = 2;

/// The sequence number of the last write to each block.
pub type Contents = [u8; BLOCKS];
pub type Parts = [bool; BLOCKS];

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Write {
    Block(usize, u8),
    Flush,
}

/// One backend operation. Power can fail between any two.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Step {
    /// `Bitmap::mark`
    Mark(Parts),
    Write(Write),
    /// A resync starts. The disk replica is inconsistent until the first epoch.
    BeginResync,
    /// An epoch starts. The disk replica is consistent, and both hosts have all earlier writes.
    BeginEpoch,
    /// A resync batch is durable.
    Copied(usize),
    /// An epoch is durable.
    Stored,
}

/// A backend with a volatile write cache.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Backend {
    pub cached: Contents,
    pub durable: Contents,
}

/// A dirty bitmap. The real file clears bits lazily. The model clears them immediately, which is the worst case.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Bitmap {
    pub dirty: Parts,
    pub is_consistent: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Mode {
    /// Unprotected: writes go directly to the backend.
    Through,
    Held,
}

/// An unacknowledged transaction.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct InFlight {
    /// The epoch's writes.
    pub writes: Vec<Write>,
    /// The disk contents that the guest expects at this checkpoint.
    pub expected: Contents,
    /// This is the first checkpoint, so no replica exists unless it arrives.
    pub is_first: bool,
    pub has_arrived: bool,
}

/// A resync in progress.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct Sending {
    pub pending: Parts,
    /// Read and not confirmed.
    pub sent: Vec<usize>,
}

/// The guest and its engine's buffers.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Guest {
    pub host: usize,
    /// The disk contents that the guest expects.
    pub expected: Contents,
    pub mode: Mode,
    pub open: Vec<Write>,
    /// The contents reported as flushed in packets of the current epoch. `reported_sealed` covers the sealed epoch.
    pub reported_open: Contents,
    pub reported_sealed: Contents,
    pub in_flight: Option<InFlight>,
    /// Pending backend operations.
    pub due: VecDeque<Step>,
    /// The packets of an acknowledged epoch wait for write-back.
    pub is_storing: bool,
    /// A promoted replica is replaying its writes. The promotion is not visible until the replay completes.
    pub takes_over: bool,
    /// The peer's disk replica has stored the last epoch.
    pub peer_has_stored: bool,
    pub sending: Option<Sending>,
}

/// A complete replica.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Replica {
    pub host: usize,
    pub expected: Contents,
    /// The writes of the last epoch only.
    pub writes: Vec<Write>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct State {
    pub backends: [Backend; HOSTS],
    pub bitmap: [Bitmap; HOSTS],
    /// `None` if no host runs the guest.
    pub guest: Option<Guest>,
    pub replica: Option<Replica>,
    /// Pending operations on the peer's disk replica.
    pub receiving: VecDeque<Step>,
    /// The peer's disk replica has stored an epoch since its resync.
    pub has_good_copy: bool,
    /// The hosts that may cold-start the guest.
    pub may_boot: [bool; HOSTS],
    /// The contents that released packets have reported as durable.
    pub seen: Contents,
    pub writes: u8,
    pub failures: u8,
    /// A failover has occurred.
    pub was_promoted: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Action {
    GuestWrites {
        block: usize,
    },
    /// The guest flushes its disk and reports that in a packet.
    GuestReportsFlush,
    /// Starts a resync with the peer's dirty bitmap.
    BeginInitialSync,
    SendPart {
        block: usize,
    },
    FirstCheckpoint,
    Checkpoint,
    TakeTransaction,
    TakeAck,
    /// Performs the primary's next backend operation.
    WriteBack,
    /// Performs the secondary's next backend operation.
    StoreCopy,
    LoseLink,
    /// The other host has dropped its replica, or is proven to be gone.
    GoSolo,
    /// `hosts` lose power. `kept` has one bit for each unflushed block that survives.
    PowerFails {
        hosts: [bool; HOSTS],
        kept: u8,
    },
    PromoteHot,
    Boot {
        host: usize,
    },
}

impl Backend {
    pub const fn of(contents: Contents) -> Self {
        Self {
            cached: contents,
            durable: contents,
        }
    }

    pub fn write(&mut self, write: Write) {
        match write {
            Write::Block(block, number) => self.cached[block] = number,
            Write::Flush => self.durable = self.cached,
        }
    }
}

impl State {
    /// The host that does not run the guest.
    pub fn receiver(&self) -> Option<usize> {
        let guest = self.guest.as_ref().map(|guest| 1 - guest.host);
        guest.or_else(|| self.replica.as_ref().map(|replica| replica.host))
    }

    /// A newly booted guest. The peer's disk has unrelated contents.
    pub fn solo() -> Self {
        Self {
            backends: [Backend::of([0; BLOCKS]), Backend::of([u8::MAX; BLOCKS])],
            bitmap: [Bitmap {
                dirty: [true; BLOCKS],
                is_consistent: true,
            }; HOSTS],
            guest: Some(Guest::on(0, [0; BLOCKS])),
            replica: None,
            receiving: VecDeque::new(),
            has_good_copy: false,
            may_boot: [false; HOSTS],
            seen: [0; BLOCKS],
            writes: 0,
            failures: 0,
            was_promoted: false,
        }
    }
}

impl Guest {
    pub const fn on(host: usize, expected: Contents) -> Self {
        Self {
            host,
            expected,
            mode: Mode::Through,
            open: Vec::new(),
            reported_open: [0; BLOCKS],
            reported_sealed: [0; BLOCKS],
            in_flight: None,
            due: VecDeque::new(),
            is_storing: false,
            takes_over: false,
            peer_has_stored: false,
            sending: None,
        }
    }
}
