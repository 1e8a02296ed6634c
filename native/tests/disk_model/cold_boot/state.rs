//! The state and the transitions of the model of the boots.

use crate::history::History;

const HOSTS_MAX: usize = 3;
/// The time that one step takes. It exceeds the number of points that a step records.
pub const TICK: u8 = 4;
/// A clock that is this far ahead shows a time that no run reaches.
const CLOCK_STEP: u8 = 100;

/// What a host has on stable storage.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Replica {
    pub history: History,
    /// The records of this host say that no copy is newer.
    pub may_boot: bool,
    /// The file time of the last change of role. Only the rule of release 0.8.0 needs it.
    pub began: u8,
    /// One bit for each write in this copy. No decision may read this or the following fields.
    pub writes: u8,
    /// The part of `writes` that the common point stands for.
    pub shared: u8,
    /// This copy descends from the snapshot.
    pub is_branch: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Clock {
    Right,
    Ahead,
    Corrected,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Past {
    Intact,
    /// `is_solo`: the host ran the guest without a secondary, so it may boot alone after a rollback.
    Snapshot {
        host: usize,
        replica: Replica,
        is_solo: bool,
    },
    /// `is_forced`: only `kemari force-boot` boots the old copy alone. The generations then protect its writes.
    RolledBack {
        is_forced: bool,
    },
    Restored,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct State {
    pub replicas: [Replica; HOSTS_MAX],
    pub primary: Option<usize>,
    pub secondary: Option<usize>,
    pub past: Past,
    pub clock: Clock,
    pub has_lost_file_times: bool,
    pub writes: u8,
    pub resyncs: u8,
    pub promotions: u8,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Action {
    Write,
    Resync(usize),
    LoseSecondary,
    FailOver,
    CutPower,
    Boot(usize),
    TakeSnapshot(usize),
    RollBack,
    RollBackDisk,
    Restore(usize),
    StepClock,
    LoseFileTimes(usize),
}

impl State {
    pub fn now(&self) -> u8 {
        let steps = self.writes + self.resyncs + self.promotions;
        TICK * (steps + 1) + CLOCK_STEP * u8::from(self.clock == Clock::Ahead)
    }

    /// `host` runs the guest, which outdates the other copies. A rollback hides the two branches from each other.
    pub fn run_alone(&mut self, host: usize) {
        let is_branch = self.replicas[host].is_branch;
        for replica in &mut self.replicas {
            replica.may_boot &= replica.is_branch != is_branch;
        }
        self.replicas[host].may_boot = true;
        (self.primary, self.secondary) = (Some(host), None);
    }
}
