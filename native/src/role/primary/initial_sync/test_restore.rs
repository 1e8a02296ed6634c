//! Test restore: checks that the secondary can load the guest's state. It runs before output buffering starts, so
//! clients do not wait for it.
//!
//! ```text
//!  rounds ─ few pages left ─► stop, save, scan, copy, cont ─► SyncPages, TrialState, Trial ─► … ─► passed: more rounds,
//!                             (output is unaffected)          nothing else is sent                 first checkpoint
//! ```

use std::time::{Duration, Instant};

use super::InitialSync;
use crate::checkpoint::Part;
use crate::guest::{Devices, TestRestore};
use crate::limits::TEST_RESTORE_TIMEOUT;
use crate::role::primary::epoch::Pages;
use crate::role::primary::execution::Pause;
use crate::role::primary::{Checkpoints, Engine, Failure, Ports};
use crate::wire::{ControlKind, limits::MAX_HELLO};

/// Progress of the test restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TestRestoreStage {
    /// Waiting for pre-copy to converge.
    NotStarted,
    /// The secondary is loading the state.
    Running { since: Instant },
    /// The secondary loaded the state.
    Passed,
}

impl TestRestoreStage {
    /// Returns the time waited if the test restore has timed out.
    fn overdue(self, now: Instant) -> Option<Duration> {
        let Self::Running { since } = self else {
            return None;
        };
        let waited = now.saturating_duration_since(since);
        (waited >= TEST_RESTORE_TIMEOUT).then_some(waited)
    }
}

impl InitialSync {
    /// Captures the guest and asks the secondary for a test restore. The guest does not wait for the result.
    pub(super) fn begin_test_restore<P: Ports>(
        &mut self,
        engine: &mut Engine<P>,
        parts: &mut Checkpoints<P>,
        stopping_for: Duration,
    ) -> Result<(), Failure> {
        let resumes = parts.guest.may_run();
        parts.reserve_parts(engine);
        let stopped = parts.guest.stop_and_save(engine, stopping_for, resumes);
        let mut pause = stopped.map_err(Failure::Save)?;
        parts.guest.policy.interrupted(pause.saved_at);
        parts.output.drain(engine, parts.guest)?;
        pause.stopwatch.lap(Part::Drain, engine.now());
        // A guest that has just powered off and buffers no output needs no replica.
        let has_ended = parts.guest.lifecycle.is_powered_off() && parts.output.is_solo();
        let staged = (!has_ended).then(|| self.stage_pending(engine, parts, &mut pause));
        pause.stopwatch.lap(Part::Copy, engine.now());
        let held = parts.guest.vm.end_capture();
        if resumes {
            parts.guest.policy.resumed(engine.now());
        }
        parts.guest.time_pause(&pause);
        let saved = held.and_then(|()| parts.capture.finish_save(&mut parts.guest.vm));
        let state = saved.map_err(Failure::Save)?;
        if staged.transpose()?.is_none() {
            return Ok(());
        }
        self.encode_pages(parts);
        let (generation, epoch) = (parts.guest.generation(), parts.output.acked_epoch() + 1);
        for piece in parts.capture.staged()[state].chunks(MAX_HELLO) {
            (parts.peer).queue(ControlKind::TrialState, generation, epoch, piece);
        }
        parts.peer.queue(ControlKind::Trial, generation, epoch, &[]);
        let (since, test) = (engine.now(), P::TestRestore::NAME);
        self.test_restore = TestRestoreStage::Running { since };
        tracing::info!(generation, "requested a {test} on the secondary");
        parts.flush();
        Ok(())
    }

    /// Stages the paused guest's pending pages.
    fn stage_pending<P: Ports>(
        &mut self,
        engine: &Engine<P>,
        parts: &mut Checkpoints<P>,
        pause: &mut Pause,
    ) -> Result<(), Failure> {
        let found = parts.collect(engine);
        pause.stopwatch.lap(Part::Scan, engine.now());
        found.map_err(Failure::Tracking)?;
        let sent = parts.stage_all(engine, Pages::Pending, |parts| self.encode_pages(parts));
        parts.capture.mark_all_sent();
        sent.map_err(Failure::Link)
    }

    pub fn awaits_test_restore(&self) -> bool {
        matches!(self.test_restore, TestRestoreStage::Running { .. })
    }

    /// Returns the reason for an abort if the test restore has timed out.
    pub fn test_restore_timeout(&self, now: Instant) -> Option<String> {
        let waited = self.test_restore.overdue(now)?.as_secs();
        Some(format!("the test restore timed out after {waited} s"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_running_test_restore_times_out() {
        let began = Instant::now();
        let late = began + TEST_RESTORE_TIMEOUT;
        let stage = TestRestoreStage::Running { since: began };
        assert_eq!(stage.overdue(late), Some(TEST_RESTORE_TIMEOUT));
        assert_eq!(stage.overdue(began + TEST_RESTORE_TIMEOUT / 2), None);
        assert_eq!(TestRestoreStage::NotStarted.overdue(late), None);
        assert_eq!(TestRestoreStage::Passed.overdue(late), None);
    }
}
