//! Takes one checkpoint.
//!
//! ```text
//!  pre-copy ──► stop, save, drain, seal, scan, copy ── cont ──► encode and send ──► commit frame
//!               └──────── the guest is paused ─────────┘
//! ```
//! Pages that do not fit in the staging area are sent in small chunks before `cont`. Their encoding buffers are reserved
//! before the stop. TLS allocates a temporary buffer for each record. Nothing else allocates during the pause.

use std::time::{Duration, Instant, SystemTime};

use super::pre_copy::PreCopy;
use crate::checkpoint::{Commit, Part, Stopwatch};
use crate::clock::Clock;
use crate::disk::Storage;
use crate::fault::{Fault, is_injected};
use crate::guest::{AfterSave, Devices, GuestError, Memory, RunControl, SaveReadiness};
use crate::link::LinkError;
use crate::release::{Awaited, Solo};
use crate::role::primary::{Engine, Failure, Fatal, Mode, Ports, Primary, alive};
use crate::wire::TransactionHeader;

impl<P: Ports> Primary<P> {
    /// Whether a checkpoint can be taken now.
    pub(in crate::role::primary) fn is_ready_for_checkpoint(&self) -> bool {
        matches!(self.output.mode(), Mode::Replicated)
            && (self.output.in_flight().is_none() || self.may_overlap())
            && !self.output.is_writing_back()
            && self.initial_sync.is_none()
            && self.peer.is_idle()
            && !self.lifecycle.is_power_off_announced()
    }

    /// Whether a checkpoint is due.
    pub(in crate::role::primary) fn wants_checkpoint(&self, engine: &Engine<P>) -> bool {
        (self.checkpoint_due()).is_some_and(|due| engine.now() >= due)
    }

    /// When the next checkpoint is due, if one can be taken. It is due immediately if it is the final one, if the guest
    /// is paused or if the disks or the comparison request it. Otherwise the policy decides.
    pub(in crate::role::primary) fn checkpoint_due(&self) -> Option<Instant> {
        let is_last = self.lifecycle.is_halted() || self.is_leaving();
        if !self.is_ready_for_checkpoint()
            || (is_last && self.lifecycle.is_final_released())
            || self.guest.delays_save()
        {
            None
        } else if is_last
            || self.pause_reasons.any()
            || self.guest.disks().wants_checkpoint()
            || self.comparison.wants_checkpoint()
        {
            Some(self.policy.last_capture())
        } else if self.comparison.is_active() {
            Some(self.policy.bound_reached())
        } else {
            Some(self.policy.due())
        }
    }

    /// Takes the checkpoint that completes an initial sync. Output is buffered from here on. `stopping_for` is the result of
    /// [`Self::prepare_save`].
    pub(in crate::role::primary) fn first_checkpoint(
        &mut self,
        engine: &mut Engine<P>,
        stopping_for: Duration,
    ) -> Result<(), Failure> {
        let fallback = self.output.start_buffering();
        match self.capture_and_send(engine, fallback, PreCopy::Skipped, stopping_for) {
            // Guest errors occur only before the commit frame is encoded. No complete replica exists then, even in the
            // frozen state, so this guest must survive.
            Err(Failure::Fatal(Fatal::Guest(error)))
                if !is_injected(Fault::KillOnFailedCheckpoint) =>
            {
                self.peer.forget_replica();
                Err(Failure::Save(error))
            }
            sent => sent,
        }
    }

    /// Takes a checkpoint of a guest that has a replica.
    pub(in crate::role::primary) fn checkpoint(
        &mut self,
        engine: &mut Engine<P>,
    ) -> Result<(), Failure> {
        let overlaps = self.output.in_flight().is_some();
        let pre_copy = if overlaps {
            PreCopy::Skipped
        } else {
            self.pre_copy(engine)?
        };
        let SaveReadiness::Ready(stopping_for) = self.prepare_save(engine)? else {
            if pre_copy == PreCopy::Staged {
                self.capture.roll_back();
            }
            return Ok(());
        };
        if overlaps {
            self.begin_overlap();
        }
        self.capture_and_send(engine, None, pre_copy, stopping_for)
    }

    /// Asks the guest to get ready for a save. If it does, the caller must save it.
    pub(in crate::role::primary) fn prepare_save(
        &mut self,
        engine: &Engine<P>,
    ) -> Result<SaveReadiness, GuestError> {
        if self.lifecycle.is_powered_off() {
            // No replica resumes this state, and a guest that was forced off must not run again.
            return Ok(SaveReadiness::Ready(Duration::ZERO));
        }
        (self.guest).prepare_save(&mut alive(engine, self.peer.sender()))
    }

    /// The start of a pause that has lasted for `stopping_for`, on the monotonic clock and on the wall clock.
    pub(in crate::role::primary) fn pause_start(
        engine: &Engine<P>,
        stopping_for: Duration,
    ) -> (Instant, SystemTime) {
        let (now, wall) = (engine.now(), engine.clock.wall());
        (
            now.checked_sub(stopping_for).unwrap_or(now),
            wall.checked_sub(stopping_for).unwrap_or(wall),
        )
    }

    fn capture_and_send(
        &mut self,
        engine: &mut Engine<P>,
        fallback: Option<Solo>,
        pre_copy: PreCopy,
        stopping_for: Duration,
    ) -> Result<(), Failure> {
        if self.is_leaving() {
            // This is the final checkpoint. The guest does not resume on this host.
            self.lifecycle.demote();
        }
        if self.lifecycle.is_halted() {
            self.guest.discard_port_input();
        }
        let is_first = fallback.is_some();
        let awaited = Awaited {
            generation: self.generation,
            epoch: self.output.next_epoch(),
        };
        self.prepare_sending(engine);
        self.drain_before_pause(engine)?;
        let (asked_at, paused_at) = Self::pause_start(engine, stopping_for);
        let mut stopwatch = Stopwatch::start(asked_at);
        let commit = engine.tuning.commit;
        let continues = !self.lifecycle.is_halted() || is_injected(Fault::ResumeAfterHalt);
        let resumes = continues && !self.pause_reasons.any() && commit == Commit::Pipelined;
        if let Err(error) = self.guest.stop_and_save(if resumes {
            AfterSave::Resume
        } else {
            AfterSave::StayPaused
        }) {
            if let Some(permit) = fallback {
                // Release the output that was buffered for this checkpoint.
                self.switch_to_solo(engine, permit);
            }
            return Err(error.into());
        }
        let saved_at = engine.now();
        // The guest may have powered off just before the pause. QEMU then keeps it stopped, and this checkpoint is
        // final.
        self.handle_events(engine);
        self.pause_timer
            .record_stop(&mut stopwatch, (asked_at, paused_at), saved_at);
        let all_taken = self.drain_outputs(engine)?;
        let writes = self
            .output
            .seal(self.guest.disks(), awaited.epoch, is_first);
        let copied = self.send_remaining_disk_data(engine);
        self.ingress.start_epoch();
        let opening = self.transaction_header(awaited, paused_at);
        stopwatch.lap(Part::Drain, engine.now());
        let collected = self.collect_captured(engine);
        let pages = self.capture.captured.count();
        stopwatch.lap(Part::Scan, engine.now());
        // Output that did not fit in the buffer needs one more checkpoint.
        let last = self.lifecycle.is_halted()
            && !self.output.agent_may_send_more()
            && (all_taken || is_injected(Fault::LastAlthoughOutputsWait));
        let begins_at = self
            .peer
            .link()
            .map_or(0, |link| link.outgoing.bytes_encoded());
        self.output
            .begin_transaction(awaited, writes, fallback, last, begins_at);
        if let Err(error) = collected {
            return self.abandon_capture(engine, resumes, error);
        }
        let scan = stopwatch.part(Part::Scan);
        let ran = self.policy.captured(pages, scan, asked_at);
        self.pause_reasons.for_ack = commit == Commit::Sync;
        engine.statistics.record_checkpoint(pages);
        if !is_first {
            engine.statistics.record_epoch(ran);
            engine.shared_status.record_checkpoint(saved_at);
        }
        let excess = copied.and_then(|()| self.copy_pages(engine, awaited, &opening, pre_copy));
        self.capture.pending.clear();
        stopwatch.lap(Part::Copy, engine.now());
        // Resume the guest before encoding and sending the staged pages.
        self.end_capture(engine, resumes, paused_at, stopwatch)?;
        let faults = self.guest.take_write_faults();
        // The faults before the first checkpoint belong to the whole initial sync.
        if !is_first {
            self.policy.record_faults(faults.count, faults.each);
        }
        match excess {
            Ok(rest) => {
                if rest.is_none() {
                    self.encode_begin(awaited, &opening);
                }
                self.send_pages(engine, rest.is_none());
                self.encode_state()?;
                self.flush_early();
                self.encode_commit(engine)?;
                self.flush_link();
            }
            Err(error) => {
                // QEMU and the guest block until the device state is read.
                self.capture.read_device_state(&mut self.guest)?;
                self.guest.confirm_state()?;
                return Err(Failure::Link(error));
            }
        }
        #[cfg(test)]
        if is_injected(Fault::ReleaseWhenSent) {
            let ack = crate::wire::Header::forged_ack(awaited.generation, awaited.epoch);
            let _ = self.handle_ack(engine, &ack);
        }
        Ok(())
    }

    /// Adds the pending pages and those dirtied since the last scan to the checkpoint.
    fn collect_captured(&mut self, engine: &Engine<P>) -> Result<(), GuestError> {
        let mut alive = alive(engine, self.peer.sender());
        let capture = &mut self.capture;
        let collected = capture.collect_pending(&mut self.guest, &mut alive);
        capture.captured.union_with(&capture.pending);
        capture.last_pages = capture.captured.count();
        collected
    }

    /// Copies the checkpoint's pages from the paused guest. Returns the result of [`Self::send_excess`].
    fn copy_pages(
        &mut self,
        engine: &Engine<P>,
        awaited: Awaited,
        opening: &TransactionHeader,
        pre_copy: PreCopy,
    ) -> Result<Option<usize>, LinkError> {
        if pre_copy == PreCopy::Staged && self.capture.complete_pre_copy(&mut self.guest) {
            return Ok(None);
        }
        let rest = self.send_excess(engine, awaited, opening)?;
        let limit = self.capture.staging.pages();
        self.capture
            .stage_captured(&mut self.guest, rest.unwrap_or(0), limit);
        Ok(rest)
    }

    /// Abandons a checkpoint whose dirty-page scan failed.
    fn abandon_capture(
        &mut self,
        engine: &Engine<P>,
        resumes: bool,
        error: GuestError,
    ) -> Result<(), Failure> {
        self.guest.end_capture()?;
        self.capture.read_device_state(&mut self.guest)?;
        self.guest.confirm_state()?;
        // With a complete replica, the failure is fatal.
        if !self.peer.is_confirmed() {
            self.pause_reasons.for_epoch = false;
            if resumes {
                self.policy.resumed(engine.now());
            } else {
                self.resume_guest(engine)?;
            }
        }
        Err(Failure::Tracking(error))
    }

    /// Arms the pause measurement, which QEMU's resume event completes. Long pauses with other causes are not measured.
    pub(in crate::role::primary) fn time_pause(
        &mut self,
        paused_at: SystemTime,
        stopwatch: Stopwatch,
    ) {
        if !self.lifecycle.is_halted()
            && self.lifecycle.crash().is_none()
            && !self.pause_reasons.is_long_pause()
        {
            self.pause_timer.arm(paused_at, stopwatch);
        }
    }

    /// Unblocks QEMU after guest RAM has been copied. The guest resumes if `resumes` is set.
    fn end_capture(
        &mut self,
        engine: &Engine<P>,
        resumes: bool,
        paused_at: SystemTime,
        stopwatch: Stopwatch,
    ) -> Result<(), Fatal> {
        let held = self.guest.end_capture();
        if !is_injected(Fault::SendUnpausedCapture) {
            held?;
        }
        if resumes {
            self.policy.resumed(engine.now());
        }
        self.end_epoch_pause(engine)?;
        self.time_pause(paused_at, stopwatch);
        Ok(())
    }

    /// Builds the transaction header for the paused guest. `requested_at` is the time of the stop request.
    fn transaction_header(&self, awaited: Awaited, requested_at: SystemTime) -> TransactionHeader {
        let captured_at = self.guest.stopped_at().unwrap_or(requested_at);
        let since_1970 = captured_at.duration_since(SystemTime::UNIX_EPOCH);
        let lag = self.guest.time().unwrap_or_default().lag;
        TransactionHeader {
            // The transaction carries all output of earlier epochs that has not been released.
            released_epoch: awaited.epoch - 1,
            captured_ns: nanoseconds(since_1970.unwrap_or_default()),
            lag_ns: nanoseconds(lag),
            ended: self.lifecycle.is_powered_off(),
        }
    }
}

fn nanoseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}
