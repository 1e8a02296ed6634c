//! The merge, and the recovery that repeats it after a crash.

use super::state::{Batch, Engine, Log, Phase, State};
use super::workload::{BLOCKS, Contents, Segment, combined};
use super::{Guard, Journal, require};

impl Journal {
    /// Begins the next batch. If no closed batch is left, closes the open one.
    pub(super) fn record_merging(&self, state: &mut State) -> Option<()> {
        require(state.late.is_none() || !self.has_guard(Guard::MergeWaitsForFencing))?;
        let engine = state.engine.as_mut()?;
        require(engine.batch == Batch::Merged && engine.phase == Phase::Merging)?;
        let mut log = engine.log;
        if log.batch(log.begun).is_none() {
            engine.phase = Phase::Finishing;
            if log.cut() == log {
                return Some(());
            }
            log = log.cut();
            state.file.push(Some(log));
        }
        engine.batch = Batch::Recorded;
        let begun = log.begun + 1;
        state.append(Log { begun, ..log })
    }

    pub(super) fn start_batch(&self, state: &mut State) -> Option<()> {
        let Engine { log, batch, .. } = state.engine.clone()?;
        let is_replayed = match batch {
            Batch::Recorded => log.begun == 1 && self.has_guard(Guard::FirstBatchIsReplayed),
            Batch::Interrupted => self.has_guard(Guard::InterruptedBatchIsReplayed),
            Batch::Writing(_) | Batch::Merged => return None,
        };
        if batch == Batch::Recorded && self.has_guard(Guard::MergingIsSynced) {
            state.sync_file();
        }
        let mut due = self.workload.segments(log.batch(log.begun - 1)?);
        if !self.has_guard(Guard::MergeKeepsFlushes) {
            due = vec![combined(&due)];
        }
        if is_replayed {
            due = self.replay(&due, state.disk.cached);
        }
        state.engine.as_mut()?.batch = Batch::Writing(due);
        Some(())
    }

    /// `replay_position` and `remaining_segments`.
    fn replay(&self, segments: &[Segment], found: Contents) -> Vec<Segment> {
        let is_explained = |done: &usize| {
            let (there, next) = (combined(&segments[..*done]), segments.get(*done));
            (0..BLOCKS).all(|block| {
                let is_next = next.is_some_and(|next| next[block] == Some(found[block]));
                is_next || there[block].is_none_or(|value| value == found[block])
            })
        };
        let position = (1..=segments.len()).rev().find(is_explained);
        let Some(done) = position.filter(|_| segments.len() > 1) else {
            return segments.to_vec();
        };
        let flush = (self.has_guard(Guard::FlushBeforeReplay)).then_some([None; BLOCKS]);
        let rewritten = flush.into_iter().chain([combined(&segments[..done])]);
        rewritten.chain(segments[done..].iter().copied()).collect()
    }

    pub(super) fn store(&self, state: &mut State, block: Option<usize>) -> Option<()> {
        let engine = state.engine.as_mut()?;
        let Batch::Writing(due) = &mut engine.batch else {
            return None;
        };
        let end = engine.log.batch(engine.log.begun - 1)?.end;
        let skips_flush = *due == [[None; BLOCKS]]
            && !self.workload.is_flushed(end)
            && !self.has_guard(Guard::BatchEndsWithFlush);
        if due.is_empty() || skips_flush {
            due.clear();
        } else {
            state.disk.store(due, block)?;
        }
        if due.is_empty() {
            engine.batch = Batch::Merged;
        }
        Some(())
    }

    pub(super) fn unlink(state: &mut State) -> Option<()> {
        let engine = state.engine.as_mut()?;
        require(engine.phase == Phase::Finishing && engine.batch == Batch::Merged)?;
        engine.phase = Phase::Unlinked;
        state.file.push(None);
        Some(())
    }

    pub(super) fn sync_folder(&self, state: &mut State) -> Option<()> {
        let engine = state.engine.as_mut()?;
        require(engine.phase == Phase::Unlinked)?;
        engine.phase = Phase::Merged;
        if self.has_guard(Guard::DeletionIsDurable) {
            state.sync_file();
        }
        Some(())
    }

    /// A cold boot on the survivor. It waits for the fencing.
    pub(super) fn recover(&self, state: &mut State) -> Option<()> {
        require(state.engine.is_none() && state.late.is_none())?;
        let found = *state.file.last()?;
        let guard = match found {
            Some(_) => Guard::RecoverySyncsFile,
            None => Guard::RecoverySyncsFolder,
        };
        if self.has_guard(guard) {
            state.sync_file();
        }
        let mut log = found.unwrap_or(self.first_log());
        if !self.has_guard(Guard::RecoverySkipsMergedBatches) {
            log.begun = log.begun.min(1);
        }
        let (phase, batch) = match found {
            None => (Phase::Merged, Batch::Merged),
            Some(_) if log.begun == 0 => (Phase::Merging, Batch::Merged),
            Some(_) => (Phase::Merging, Batch::Interrupted),
        };
        state.engine = Some(Engine {
            has_guest: false,
            log,
            phase,
            batch,
        });
        Some(())
    }
}
