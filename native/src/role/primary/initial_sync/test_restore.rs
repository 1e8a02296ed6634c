//! Test restore: checks that the secondary can load the guest's state. It runs before output buffering starts, so
//! clients do not wait for it.
//!
//! ```text
//!  rounds ─ few pages left ─► stop, save, scan, copy, cont ─► SyncPages, TrialState, Trial ─► … ─► passed: more rounds,
//!                             (output is unaffected)          nothing else is sent                 first checkpoint
//! ```

use std::time::{Duration, Instant};

use crate::checkpoint::{Part, Stopwatch};
use crate::guest::{AfterSave, Devices, TestRestore};
use crate::limits::TEST_RESTORE_TIMEOUT;
use crate::link::LinkError;
use crate::role::primary::epoch::pages_in;
use crate::role::primary::{Engine, Failure, Mode, Ports, Primary, alive};
use crate::wire::{ControlKind, FrameKind, Header, TrialResult, limits::MAX_HELLO};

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

impl<P: Ports> Primary<P> {
    /// Captures the guest and asks the secondary for a test restore. The guest does not wait for the result.
    pub(super) fn begin_test_restore(
        &mut self,
        engine: &mut Engine<P>,
        stopping_for: Duration,
    ) -> Result<(), Failure> {
        let resumes = !self.lifecycle.is_halted() && !self.pause_reasons.any();
        self.reserve_parts(engine);
        let (asked_at, paused_at) = Self::pause_start(engine, stopping_for);
        let mut stopwatch = Stopwatch::start(asked_at);
        if let Err(error) = self.guest.stop_and_save(if resumes {
            AfterSave::Resume
        } else {
            AfterSave::StayPaused
        }) {
            return Err(Failure::Save(error));
        }
        let saved_at = engine.now();
        self.policy.interrupted(saved_at);
        self.handle_events(engine);
        self.pause_timer
            .record_stop(&mut stopwatch, (asked_at, paused_at), saved_at);
        self.drain_outputs(engine)?;
        stopwatch.lap(Part::Drain, engine.now());
        // A guest that has just powered off and buffers no output needs no replica.
        let has_ended =
            self.lifecycle.is_powered_off() && matches!(self.output.mode(), Mode::Solo(_));
        let staged = (!has_ended).then(|| self.capture_for_test_restore(engine, &mut stopwatch));
        stopwatch.lap(Part::Copy, engine.now());
        let held = self.guest.end_capture();
        if resumes {
            self.policy.resumed(engine.now());
        }
        self.time_pause(paused_at, stopwatch);
        if let Err(error) = held {
            return Err(Failure::Save(error));
        }
        // Read the device state even after an error, because QEMU blocks until it is read.
        let saved = (self.capture.read_device_state(&mut self.guest))
            .and_then(|state| self.guest.confirm_state().map(|()| state));
        let state = match saved {
            Ok(state) => state,
            Err(error) => return Err(Failure::Save(error)),
        };
        if staged.transpose()?.is_none() {
            return Ok(());
        }
        let (generation, epoch) = (self.generation, self.output.acked_epoch() + 1);
        self.encode_for_test_restore();
        if let (Some(link), Some(initial_sync)) = (self.peer.sender(), &mut self.initial_sync) {
            let mut encoder = link.encoder();
            for piece in self.capture.staging().body()[state].chunks(MAX_HELLO) {
                encoder.control(ControlKind::TrialState, generation, epoch, piece);
            }
            encoder.control(ControlKind::Trial, generation, epoch, &[]);
            initial_sync.test_restore = TestRestoreStage::Running {
                since: engine.now(),
            };
            let test = P::TestRestore::NAME;
            tracing::info!(generation, "requested a {test} on the secondary");
        }
        self.flush_link();
        Ok(())
    }

    /// Stages the paused guest's pending pages. Pages that do not fit are sent in small chunks first.
    fn capture_for_test_restore(
        &mut self,
        engine: &Engine<P>,
        stopwatch: &mut Stopwatch,
    ) -> Result<(), Failure> {
        let found = self
            .capture
            .collect_pending(&mut self.guest, &mut alive(engine, self.peer.sender()));
        stopwatch.lap(Part::Scan, engine.now());
        found.map_err(Failure::Tracking)?;
        let (limit, chunk) = (
            self.capture.staging().pages(),
            engine.sizes.initial_sync_chunk_pages,
        );
        let mut excess = self.capture.pending().count().saturating_sub(limit);
        let mut from = 0;
        let mut sent = Ok(());
        while sent.is_ok()
            && excess > 0
            && let Some(next) = self
                .capture
                .stage_pending(&mut self.guest, from, excess.min(chunk))
        {
            excess -= pages_in(self.capture.staging().runs());
            from = next;
            self.encode_for_test_restore();
            sent = self.flush_link_now(engine);
        }
        if sent.is_ok() {
            self.capture.stage_pending(&mut self.guest, from, limit);
        }
        self.capture.mark_all_sent();
        sent.map_err(Failure::Link)
    }

    /// Encodes the staged pages if the initial sync is still active.
    fn encode_for_test_restore(&mut self) {
        if let (Some(link), Some(initial_sync)) = (self.peer.sender(), &mut self.initial_sync) {
            let (body, runs) = (self.capture.staging().body(), self.capture.staging().runs());
            initial_sync.note_sent(runs);
            link.encoder()
                .sync_pages(self.generation, self.output.acked_epoch() + 1, body, runs);
        }
    }

    /// Handles the result of the test restore.
    pub(in crate::role::primary) fn handle_test_restore_result(
        &mut self,
        engine: &Engine<P>,
        header: &Header,
        result: TrialResult,
    ) -> Result<(), LinkError> {
        match (&mut self.initial_sync, self.peer.link()) {
            // The secondary may reject the initial sync at any time.
            (Some(_), _) if result.failure.is_some() => {
                self.sync_rejection = result.failure;
                Ok(())
            }
            (Some(initial_sync), Some(link))
                if matches!(initial_sync.test_restore, TestRestoreStage::Running { .. })
                    && header.generation == self.generation
                    && header.epoch == self.output.acked_epoch() + 1 =>
            {
                initial_sync.pass_test_restore(link.outgoing.bytes_encoded(), engine.now());
                Ok(())
            }
            _ => Err(LinkError::UnexpectedFrame {
                found: FrameKind::TrialResult,
                state: "no test restore is in progress",
            }),
        }
    }

    /// Fails if the test restore has failed or timed out.
    pub(in crate::role::primary) fn check_test_restore(
        &mut self,
        engine: &Engine<P>,
    ) -> Result<(), Failure> {
        let stage = self
            .initial_sync
            .as_ref()
            .map(|initial_sync| initial_sync.test_restore);
        let waited = stage.and_then(|stage| stage.overdue(engine.now()));
        let why = match (self.sync_rejection.take(), waited) {
            (Some(reason), _) => reason,
            (None, Some(waited)) => {
                format!("the test restore timed out after {} s", waited.as_secs())
            }
            (None, None) => return Ok(()),
        };
        let message = format!("{} cannot host a replica: {why}", self.peer_name());
        Err(Failure::Sync(message))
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
