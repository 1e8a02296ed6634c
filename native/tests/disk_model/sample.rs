//! A model of the sample, which reveals a disk that has gone back in time without `DISK.marks`.
//!
//! The disk and the file have separate volatile caches. Any cached write can reach the medium at any time, and a power cut loses
//! the rest. Each write has different contents, so its number stands for its digest. The sample holds one entry, so a second
//! entry evicts the first.

use stateright::{Model, Property};

pub const NO_FALSE_ALARM: &str = "an honest power cut never looks like a rollback";
pub const ROLLBACK_IS_NOTICED: &str = "a rollback to before a recorded entry is noticed";
const REPORTS: &str = "the engine reports a rollback";

const BLOCKS: usize = 2;
const WRITES_MAX: u8 = 3;
const CRASHES_MAX: u8 = 2;

/// A safeguard that a test can remove.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Guard {
    /// The engine adds an entry only after a flush of the disk.
    AddAfterFlush,
    /// A flush counts only for the writes that completed before it began.
    WriteBeforeFlush,
    /// A write drops the candidate for its block.
    WriteDropsCandidate,
    /// The engine removes an entry before it writes the block.
    RemoveBeforeWrite,
    /// The write waits until the removal or the eviction is flushed.
    RemovalIsFlushed,
    /// The engine flushes the file at its start, because a killed engine may have left a removal in the cache.
    FlushAtStart,
    /// The engine compares the sample with the disk at its start.
    CompareAtStart,
    /// The engine records a mismatch in the same write that drops the entries.
    RecordMismatch,
}

pub struct Sample {
    pub missing: Option<Guard>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Entry {
    block: usize,
    write: u8,
}

/// `DISK.marks`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Marks {
    entry: Option<Entry>,
    is_rolled_back: bool,
}

/// How far a write has come on its way into the sample.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Stage {
    Written,
    Flushing,
    Flushed,
}

/// The engine's memory.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Engine {
    candidate: Option<(Entry, Stage)>,
    /// The writes that the present flush covers, one for each block.
    flushing: Option<[u8; BLOCKS]>,
    /// The blocks that may have an entry on the medium.
    listed: [bool; BLOCKS],
    is_rolled_back: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
enum Past {
    #[default]
    Intact,
    Snapshot([u8; BLOCKS]),
    /// `is_before_entry`: the snapshot lacks the write that the recorded entry names.
    RolledBack {
        is_before_entry: bool,
    },
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct State {
    /// The number of the write that a read of each block returns.
    cached: [u8; BLOCKS],
    stored: [u8; BLOCKS],
    cached_marks: Marks,
    stored_marks: Marks,
    engine: Option<Engine>,
    past: Past,
    writes: u8,
    crashes: u8,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Action {
    Start,
    Write {
        block: usize,
        is_candidate: bool,
    },
    BeginFlush,
    EndFlush,
    AddEntry,
    RemoveEntry,
    FlushMarks,
    /// The disk stores a cached write on its own.
    StoreBlock(usize),
    /// The kernel writes the file back on its own.
    StoreMarks,
    KillEngine,
    CutPower,
    TakeSnapshot,
    RollBackDisk,
}

impl Engine {
    fn note_flushed(&mut self, marks: Marks) {
        self.listed = std::array::from_fn(|block| marks.lists(block));
    }

    fn advance(&mut self, from: Stage, to: Stage) {
        if let Some((_, stage)) = self.candidate.as_mut().filter(|it| it.1 == from) {
            *stage = to;
        }
    }
}

impl Marks {
    fn lists(self, block: usize) -> bool {
        self.entry.is_some_and(|entry| entry.block == block)
    }
}

impl Sample {
    fn has(&self, guard: Guard) -> bool {
        self.missing != Some(guard)
    }

    fn start(&self, state: &mut State) {
        let marks = &mut state.cached_marks;
        let differs = (marks.entry).is_some_and(|entry| state.cached[entry.block] != entry.write);
        let is_mismatch = differs && self.has(Guard::CompareAtStart);
        let mut engine = Engine {
            is_rolled_back: marks.is_rolled_back || is_mismatch,
            ..Engine::default()
        };
        if is_mismatch {
            (marks.entry, marks.is_rolled_back) = (None, self.has(Guard::RecordMismatch));
        }
        if is_mismatch || self.has(Guard::FlushAtStart) {
            state.stored_marks = *marks;
        }
        engine.note_flushed(*marks);
        state.engine = Some(engine);
    }

    fn may_write(&self, state: &State, engine: &Engine, block: usize) -> bool {
        let is_listed = if self.has(Guard::RemovalIsFlushed) {
            engine.listed[block]
        } else {
            state.cached_marks.lists(block)
        };
        !is_listed || !self.has(Guard::RemoveBeforeWrite)
    }

    fn run(&self, state: &mut State, engine: &mut Engine, action: Action) -> Option<()> {
        match action {
            Action::Write {
                block,
                is_candidate,
            } if self.may_write(state, engine, block) => {
                state.writes += 1;
                let write = state.writes;
                state.cached[block] = write;
                if is_candidate {
                    engine.candidate = Some((Entry { block, write }, Stage::Written));
                } else if self.has(Guard::WriteDropsCandidate) {
                    engine.candidate.take_if(|(entry, _)| entry.block == block);
                }
            }
            Action::BeginFlush if engine.flushing.is_none() => {
                engine.flushing = Some(state.cached);
                engine.advance(Stage::Written, Stage::Flushing);
            }
            Action::EndFlush => {
                for (stored, write) in state.stored.iter_mut().zip(engine.flushing.take()?) {
                    *stored = write.max(*stored);
                }
                engine.advance(Stage::Flushing, Stage::Flushed);
                if !self.has(Guard::WriteBeforeFlush) {
                    engine.advance(Stage::Written, Stage::Flushed);
                }
            }
            Action::AddEntry => {
                let (entry, progress) = engine.candidate.take()?;
                (progress == Stage::Flushed || !self.has(Guard::AddAfterFlush)).then_some(())?;
                state.cached_marks.entry = Some(entry);
                engine.listed[entry.block] = true;
            }
            Action::RemoveEntry => state.cached_marks.entry = None,
            Action::FlushMarks => {
                state.stored_marks = state.cached_marks;
                engine.note_flushed(state.stored_marks);
            }
            _ => return None,
        }
        Some(())
    }
}

impl Model for Sample {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        use Action::{AddEntry, BeginFlush, EndFlush, FlushMarks, RemoveEntry, StoreMarks};
        actions.extend([BeginFlush, EndFlush, AddEntry, RemoveEntry]);
        actions.extend([FlushMarks, StoreMarks]);
        actions.extend((0..BLOCKS).map(Action::StoreBlock));
        if state.writes < WRITES_MAX {
            for is_candidate in [false, true] {
                actions.extend((0..BLOCKS).map(|block| Action::Write {
                    block,
                    is_candidate,
                }));
            }
        }
        if state.crashes < CRASHES_MAX {
            actions.extend([Action::KillEngine, Action::CutPower]);
        }
        if state.past == Past::Intact {
            actions.push(Action::TakeSnapshot);
        }
        if state.engine.is_none() {
            actions.extend([Action::Start, Action::RollBackDisk]);
        }
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = *last;
        match action {
            Action::Start => self.start(&mut state),
            Action::StoreBlock(block) => state.stored[block] = state.cached[block],
            Action::StoreMarks => state.stored_marks = state.cached_marks,
            Action::KillEngine => (state.engine, state.crashes) = (None, last.crashes + 1),
            Action::CutPower => {
                (state.engine, state.crashes) = (None, last.crashes + 1);
                (state.cached, state.cached_marks) = (last.stored, last.stored_marks);
            }
            Action::TakeSnapshot => state.past = Past::Snapshot(last.stored),
            Action::RollBackDisk => {
                let Past::Snapshot(blocks) = last.past else {
                    return None;
                };
                // An entry counts as recorded once it is on the medium, and until the engine removes it.
                let entry =
                    (last.stored_marks.entry).filter(|_| last.stored_marks == last.cached_marks);
                let is_before_entry = entry.is_some_and(|entry| blocks[entry.block] < entry.write);
                (state.cached, state.stored) = (blocks, blocks);
                state.past = Past::RolledBack { is_before_entry };
            }
            _ => {
                let mut engine = state.engine?;
                self.run(&mut state, &mut engine, action)?;
                state.engine = Some(engine);
            }
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        fn reports(state: &State) -> bool {
            state.engine.is_some_and(|engine| engine.is_rolled_back)
        }
        vec![
            Property::always(NO_FALSE_ALARM, |_, state: &State| {
                !reports(state) || matches!(state.past, Past::RolledBack { .. })
            }),
            Property::always(ROLLBACK_IS_NOTICED, |_, state: &State| {
                let is_due =
                    matches!(state.past, Past::RolledBack { is_before_entry } if is_before_entry);
                !is_due || state.engine.is_none() || reports(state)
            }),
            Property::sometimes(REPORTS, |_, state: &State| reports(state)),
        ]
    }
}
