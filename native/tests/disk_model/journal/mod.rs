//! A model of the failover journal (`disk/journal`), from the moment at which the guest resumes on the survivor.
//!
//! The old primary writes the last epoch until it is fenced. A batch can end after any request. The survivor's engine or
//! its power can fail at every step, and the storage can lose its cache with it. A flush covers the writes of both hosts.
//! `cluster_model/journal` checks whether a journal may be merged at all.

mod merge;
mod properties;
mod state;
mod tests;
mod workload;

use stateright::{Model, Property};

use self::state::{Action, Batch, Engine, Log, Phase, SharedDisk, State};
use self::workload::{BLOCKS, Request, Workload};

/// A safeguard that a test can remove.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Guard {
    /// The first batch is durable before the guest resumes.
    EpochIsSynced,
    ReadsUseOverlay,
    /// Only the merge writes to the shared disk while the journal exists.
    WritesStayInJournal,
    FlushSyncsJournal,
    MergeWaitsForFencing,
    /// A batch and its `Merging` record are durable before the batch is written.
    MergingIsSynced,
    MergeKeepsFlushes,
    BatchEndsWithFlush,
    /// The merge finds how much of the last epoch the old primary has written.
    FirstBatchIsReplayed,
    /// A recovery finds how much of the last begun batch is written.
    InterruptedBatchIsReplayed,
    /// The replay position may rest on writes that are only in the storage's cache.
    FlushBeforeReplay,
    /// The guest's requests wait from the last cut until the file is deleted.
    FinishBlocksWrites,
    DeletionIsDurable,
    RecoverySyncsFile,
    /// A cold boot that finds no file makes the deletion durable, because it writes `state.json` in the same folder.
    RecoverySyncsFolder,
    RecoverySkipsMergedBatches,
}

/// Model parameters. `missing` is the disabled guard.
#[derive(Debug, Clone)]
struct Journal {
    workload: Workload,
    missing: Option<Guard>,
    crashes_max: u8,
}

impl Journal {
    fn has_guard(&self, guard: Guard) -> bool {
        self.missing != Some(guard)
    }

    fn first_log(&self) -> Log {
        let requests = self.workload.epoch;
        Log {
            requests,
            cuts: 1 << requests,
            begun: 0,
        }
    }

    fn awaits_flush(&self, state: &State) -> bool {
        state.confirmed < state.issued && self.workload.is_flushed(state.issued)
    }

    fn issue(&self, state: &mut State) -> Option<()> {
        let engine = state.engine.as_ref().filter(|engine| engine.has_guest)?;
        let (phase, log) = (engine.phase, engine.log);
        require(!self.awaits_flush(state))?;
        let request = *self.workload.requests.get(state.issued)?;
        state.issued += 1;
        if let Request::Write(block, value) = request
            && (phase == Phase::Merged || !self.has_guard(Guard::WritesStayInJournal))
        {
            state.disk.write(block, value);
        }
        let requests = state.issued;
        match phase {
            Phase::Merged => Some(()),
            Phase::Unlinked => None,
            Phase::Finishing if self.has_guard(Guard::FinishBlocksWrites) => None,
            Phase::Merging | Phase::Finishing => state.append(Log { requests, ..log }),
        }
    }

    fn confirm_flush(&self, state: &mut State) -> Option<()> {
        let engine = state.engine.as_ref().filter(|engine| engine.has_guest)?;
        require(self.awaits_flush(state) && engine.phase != Phase::Unlinked)?;
        if engine.log.requests < state.issued {
            state.disk.flush();
        } else if engine.phase != Phase::Merged && self.has_guard(Guard::FlushSyncsJournal) {
            state.sync_file();
        }
        state.confirmed = state.issued;
        Some(())
    }

    fn cut(state: &mut State) -> Option<()> {
        let engine = state.engine.as_ref().filter(|engine| engine.has_guest)?;
        require(engine.phase == Phase::Merging && engine.log.cut() != engine.log)?;
        state.append(engine.log.cut())
    }

    fn crashes(state: &State, actions: &mut Vec<Action>) {
        for version in 0..state.file.len() {
            actions.extend([
                Action::CrashEngine(version),
                Action::CutPower(version, None),
            ]);
            let outcomes = state.disk.outcomes();
            actions.extend(outcomes.map(|left| Action::CutPower(version, Some(left))));
        }
    }
}

/// Each transition checks its own precondition, and returns `None` if it is not enabled.
impl Model for Journal {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let (log, epoch) = (self.first_log(), self.workload.epoch);
        let unsynced = (!self.has_guard(Guard::EpochIsSynced)).then_some(None);
        let flushed = (0..=epoch).rfind(|done| self.workload.is_flushed(*done));
        vec![State {
            disk: SharedDisk::holding([0; BLOCKS]),
            late: Some(self.workload.segments(0..epoch)),
            engine: Some(Engine {
                has_guest: true,
                log,
                phase: Phase::Merging,
                batch: Batch::Merged,
            }),
            file: unsynced.into_iter().chain([Some(log)]).collect(),
            issued: epoch,
            confirmed: flushed.unwrap_or(0),
            crashes: 0,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        for block in (0..BLOCKS).map(Some).chain([None]) {
            actions.extend(state.late.as_ref().map(|_| Action::LateStore(block)));
            actions.push(Action::Store(block));
        }
        actions.extend([Action::Issue, Action::ConfirmFlush, Action::Cut]);
        actions.extend([Action::Fence, Action::RecordMerging, Action::StartBatch]);
        actions.extend([Action::Unlink, Action::SyncFolder, Action::Recover]);
        if state.engine.is_some() && state.crashes < self.crashes_max {
            Self::crashes(state, actions);
        }
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = last.clone();
        match action {
            Action::LateStore(block) => state.disk.store(state.late.as_mut()?, block)?,
            Action::Fence => drop(state.late.take()?),
            Action::Issue => self.issue(&mut state)?,
            Action::ConfirmFlush => self.confirm_flush(&mut state)?,
            Action::Cut => Self::cut(&mut state)?,
            Action::RecordMerging => self.record_merging(&mut state)?,
            Action::StartBatch => self.start_batch(&mut state)?,
            Action::Store(block) => self.store(&mut state, block)?,
            Action::Unlink => Self::unlink(&mut state)?,
            Action::SyncFolder => self.sync_folder(&mut state)?,
            Action::CrashEngine(version) => state.crash_engine(version),
            Action::CutPower(version, left) => state.cut_power(version, left),
            Action::Recover => self.recover(&mut state)?,
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        properties::properties()
    }
}

/// Ends a transition whose precondition does not hold.
fn require(condition: bool) -> Option<()> {
    condition.then_some(())
}
