//! A model of the sync points, with a host or its disk alone that returns from a snapshot. It follows `disk/replication/sync_points.rs`.
//!
//! Either host may boot the guest, as after `kemari force-boot`. The main model covers caches and the order of writes, so each write
//! here is durable at once. `sample.rs` covers the sample, so the engine here notices each disk that has gone back alone.
//! `cold_boot/` adds a third host, clocks and file times.

use stateright::{Model, Property};

use crate::history::{BOOTS_MAX, History};

pub const EQUAL_COPIES: &str = "the copies of a protected guest are equal";
pub const NEWER_IS_KEPT: &str = "no resync overwrites a recorded write that its source has lost";
pub const NO_FALSE_ALARM: &str = "only a rollback causes a full resync or a refusal";
const RECOVERS: &str = "a guest is protected again after a rollback";

const BLOCKS: usize = 2;
const WRITES_MAX: u8 = 2;
const CRASHES_MAX: u8 = 1;

/// A safeguard that a test can remove.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Guard {
    /// The resync is full if either copy lacks writes that the other has shared.
    ComparePoints,
    /// `PointExchange::retain`.
    RetainClearedBits,
    /// The primary begins a point only after the answer to the last one.
    AwaitAnswer,
    /// The source of a resync records a new point.
    PointAtResync,
    /// `State::records_writes`.
    TargetMarksResync,
    /// `overwrite::admit`.
    RefuseOlderSource,
    /// A source that lacks writes of its target records no point.
    BehindStaysBehind,
    /// A cold boot appends to the list of boots.
    BootIsListed,
    /// A disk that has gone back alone gets a new replica ID.
    SampleRenewsId,
    /// A disk that has gone back alone loses its points and boots.
    SampleResetsHistory,
}

pub struct Rollback {
    pub missing: &'static [Guard],
}

/// One bit for each block.
type Bits = u8;

/// What a host has on stable storage.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Disk {
    /// The number of the last write to each block.
    blocks: [u8; BLOCKS],
    dirty: Bits,
    retained: [Bits; 2],
    id: u8,
    is_inconsistent: bool,
    history: History,
    /// One bit for each write in the history of this copy. No decision may read this.
    writes: u8,
    /// The part of `writes` that the common point stands for.
    vouched: u8,
}

impl Disk {
    fn marked(&self) -> Bits {
        self.dirty | self.retained[0] | self.retained[1]
    }

    fn write(&mut self, block: usize, number: u8) {
        self.blocks[block] = number;
        self.dirty |= 1 << block;
        self.writes |= 1 << number;
    }

    fn record(&mut self, own: u8, common: u8) {
        (self.history.own, self.history.common) = (own, common);
        self.retained = [0, self.retained[0]];
    }

    /// A restarted engine loads the retained bits as dirty ones.
    fn restarted(self) -> Self {
        Self {
            dirty: self.marked(),
            retained: [0; 2],
            ..self
        }
    }

    fn lacks(&self, other: &Self) -> bool {
        self.history.lacks(&other.history)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Phase {
    Solo,
    /// The primary has merged the bitmaps.
    Merged,
    Copying,
    Protected,
    /// Only the secondary has stored this block's write.
    Storing(usize),
}

/// How far the last point of the primary has come. `writes` is what both hosts had stored when it began.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Point {
    Answered,
    Recorded { writes: u8 },
    Accepted,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "the flags are independent facts"
)]
pub struct State {
    disks: [Disk; 2],
    primary: Option<usize>,
    phase: Phase,
    point: Point,
    snapshot: Option<(usize, Disk)>,
    has_rolled_back: bool,
    has_permit: bool,
    has_alarmed: bool,
    has_overwritten_newer: bool,
    writes: u8,
    crashes: u8,
    ids: u8,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Action {
    Write(usize),
    WriteBack,
    Merge,
    BeginResync,
    Copy(usize),
    CompleteResync,
    RecordPoint,
    AcceptPoint,
    TakeAnswer,
    Crash(usize),
    TakeSnapshot(usize),
    RollBack,
    RollBackDisk,
    Boot(usize),
    Permit,
}

impl Rollback {
    fn has(&self, guard: Guard) -> bool {
        !self.missing.contains(&guard)
    }

    fn clear(&self, disk: &mut Disk, bits: Bits) {
        if self.has(Guard::RetainClearedBits) {
            disk.retained[0] |= disk.dirty & bits;
        } else if disk.dirty & bits != 0 {
            // A bit beyond the disk keeps the points coming.
            disk.retained[0] |= 1 << BLOCKS;
        }
        disk.dirty &= !bits;
    }

    fn merge(&self, state: &mut State, ours: &mut Disk, theirs: &Disk) {
        let is_in_step = !ours.lacks(theirs) && !theirs.lacks(ours);
        *ours = ours.restarted();
        ours.dirty |= theirs.marked();
        if ours.id != theirs.id || (!is_in_step && self.has(Guard::ComparePoints)) {
            state.has_alarmed = true;
            state.ids += 1;
            (ours.id, ours.dirty) = (state.ids, Bits::MAX);
        }
        ours.dirty &= (1 << BLOCKS) - 1;
        let stays = ours.lacks(theirs) && self.has(Guard::BehindStaysBehind);
        if self.has(Guard::PointAtResync) && !stays {
            ours.history.own = ours.history.own.max(theirs.history.own) + 1;
        }
        (state.phase, state.point) = (Phase::Merged, Point::Answered);
    }

    fn begin_resync(&self, state: &mut State, ours: &Disk, theirs: &mut Disk) {
        let may_lose = theirs.is_inconsistent || state.has_permit;
        if ours.lacks(theirs) && !may_lose && self.has(Guard::RefuseOlderSource) {
            (state.phase, state.has_alarmed) = (Phase::Solo, true);
            return;
        }
        state.has_overwritten_newer |= !may_lose && theirs.vouched & !ours.writes != 0;
        *theirs = Disk {
            blocks: theirs.blocks,
            id: ours.id,
            is_inconsistent: true,
            history: ours.history.shared(),
            ..Disk::default()
        };
        (state.phase, state.has_permit) = (Phase::Copying, false);
    }

    fn replicate(
        &self,
        state: &mut State,
        action: Action,
        [ours, theirs]: [&mut Disk; 2],
    ) -> Option<()> {
        let is_linked = !matches!(state.phase, Phase::Solo | Phase::Merged);
        match (action, state.phase, state.point) {
            (Action::Write(block), Phase::Solo | Phase::Copying, _) => {
                state.writes += 1;
                ours.write(block, state.writes);
            }
            (Action::Write(block), Phase::Protected, _) => {
                state.writes += 1;
                self.clear(theirs, Bits::MAX);
                theirs.write(block, state.writes);
                state.phase = Phase::Storing(block);
            }
            (Action::WriteBack, Phase::Storing(block), _) => {
                ours.write(block, state.writes);
                self.clear(ours, Bits::MAX);
                state.phase = Phase::Protected;
            }
            (Action::Merge, Phase::Solo, _) => self.merge(state, ours, theirs),
            (Action::BeginResync, Phase::Merged, _) => self.begin_resync(state, ours, theirs),
            (Action::Copy(block), Phase::Copying, _) if ours.dirty & 1 << block != 0 => {
                theirs.blocks[block] = ours.blocks[block];
                theirs.dirty |= Bits::from(self.has(Guard::TargetMarksResync)) << block;
                self.clear(theirs, Bits::MAX);
                self.clear(ours, 1 << block);
            }
            (Action::CompleteResync, Phase::Copying, _) if ours.dirty == 0 => {
                (theirs.is_inconsistent, theirs.writes) = (false, ours.writes);
                state.phase = Phase::Protected;
            }
            (Action::RecordPoint, _, point) if is_linked && ours.retained != [0; 2] => {
                (point == Point::Answered || !self.has(Guard::AwaitAnswer)).then_some(())?;
                ours.record(ours.history.own + 1, ours.history.own);
                let writes = ours.writes & theirs.writes;
                state.point = Point::Recorded { writes };
            }
            (Action::AcceptPoint, _, Point::Recorded { writes }) if is_linked => {
                theirs.record(ours.history.own, ours.history.own);
                (theirs.vouched, state.point) = (writes, Point::Accepted);
            }
            (Action::TakeAnswer, _, Point::Accepted) => state.point = Point::Answered,
            _ => return None,
        }
        Some(())
    }

    fn roll_back_disk(&self, state: &mut State) -> Option<()> {
        let (host, old) = state.snapshot.take()?;
        let disk = &mut state.disks[host];
        (disk.blocks != old.blocks).then_some(())?;
        (disk.blocks, disk.writes, disk.vouched) = (old.blocks, old.writes, 0);
        if self.has(Guard::SampleRenewsId) {
            state.ids += 1;
            disk.id = state.ids;
        }
        if self.has(Guard::SampleResetsHistory) {
            disk.history = History::rolled_back();
        }
        state.has_rolled_back = true;
        Self::crash(state, host);
        Some(())
    }

    fn crash(state: &mut State, host: usize) {
        state.disks[host] = state.disks[host].restarted();
        state.primary.take_if(|primary| *primary == host);
        // A primary that loses its replica stores the epoch that the replica has acknowledged.
        if let (Some(primary), Phase::Storing(block)) = (state.primary, state.phase) {
            state.disks[primary].write(block, state.writes);
        }
        (state.phase, state.point) = (Phase::Solo, Point::Answered);
    }
}

impl Model for Rollback {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        // Host 0 has booted the guest, and its first resync has recorded point 1.
        let mut history = History::default();
        if self.has(Guard::BootIsListed) {
            history.boot(0, BOOTS_MAX);
        }
        history.own = 1;
        vec![State {
            disks: [history, history.shared()].map(|history| Disk {
                history,
                ..Disk::default()
            }),
            primary: Some(0),
            phase: Phase::Protected,
            point: Point::Answered,
            snapshot: None,
            has_rolled_back: false,
            has_permit: false,
            has_alarmed: false,
            has_overwritten_newer: false,
            writes: 0,
            crashes: 0,
            ids: 0,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        use Action::{AcceptPoint, BeginResync, CompleteResync, Merge, RecordPoint, TakeAnswer};
        actions.extend([Merge, BeginResync, CompleteResync, Action::WriteBack]);
        actions.extend([RecordPoint, AcceptPoint, TakeAnswer]);
        actions.extend((0..BLOCKS).map(Action::Copy));
        if state.writes < WRITES_MAX {
            actions.extend((0..BLOCKS).map(Action::Write));
        }
        if state.crashes < CRASHES_MAX {
            actions.extend((0..2).map(Action::Crash));
        }
        if state.primary.is_none() {
            let hosts = (0..2).filter(|&host| !state.disks[host].is_inconsistent);
            actions.extend(hosts.map(Action::Boot));
        }
        match (state.snapshot, state.has_rolled_back) {
            (None, false) => actions.extend((0..2).map(Action::TakeSnapshot)),
            (Some(_), _) => actions.extend([Action::RollBack, Action::RollBackDisk]),
            (None, true) if state.has_alarmed => actions.push(Action::Permit),
            (None, true) => {}
        }
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = *last;
        match action {
            Action::Crash(host) => {
                state.crashes += 1;
                Self::crash(&mut state, host);
            }
            Action::TakeSnapshot(host) => state.snapshot = Some((host, state.disks[host])),
            Action::RollBack => {
                let (host, disk) = state.snapshot.take()?;
                (state.disks[host], state.has_rolled_back) = (disk, true);
                Self::crash(&mut state, host);
            }
            Action::RollBackDisk => self.roll_back_disk(&mut state)?,
            Action::Boot(host) => {
                state.primary = Some(host);
                if self.has(Guard::BootIsListed) {
                    // Each boot follows another crash or the rollback.
                    let id = state.crashes + u8::from(state.has_rolled_back);
                    state.disks[host].history.boot(id, BOOTS_MAX);
                }
            }
            Action::Permit => state.has_permit = true,
            _ => {
                let primary = state.primary?;
                let mut disks = state.disks;
                let both = disks.get_disjoint_mut([primary, 1 - primary]).ok()?;
                self.replicate(&mut state, action, both)?;
                state.disks = disks;
            }
        }
        Some(state)
    }

    /// A refused primary repeats its attempt without end.
    fn within_boundary(&self, state: &State) -> bool {
        state.ids <= 3 && state.disks.iter().all(|disk| disk.history.own < 20)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(EQUAL_COPIES, |_, state: &State| {
                state.phase != Phase::Protected || state.disks[0].blocks == state.disks[1].blocks
            }),
            Property::always(NEWER_IS_KEPT, |_, state: &State| {
                !state.has_overwritten_newer
            }),
            Property::always(NO_FALSE_ALARM, |_, state: &State| {
                state.has_rolled_back || !state.has_alarmed
            }),
            Property::sometimes(RECOVERS, |_, state: &State| {
                state.has_alarmed && state.phase == Phase::Protected
            }),
        ]
    }
}
