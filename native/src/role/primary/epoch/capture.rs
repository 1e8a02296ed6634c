//! Takes one checkpoint.
//!
//! ```text
//!  pre-copy ──► stop, save, drain, seal, scan, copy ── cont ──► encode and send ──► commit frame
//!               └──────── the guest is paused ─────────┘
//! ```
//! Pages that do not fit in the staging area are sent in small chunks before `cont`. Their encoding buffers are reserved
//! before the stop. TLS allocates a temporary buffer for each record. Apart from the pool of `sys::helpers`, nothing else
//! allocates during the pause.

use std::time::{Duration, SystemTime};

use super::encoding::nanoseconds;
use super::pre_copy::PreCopy;
use super::{Checkpoints, Pages};
use crate::checkpoint::{Commit, Part};
use crate::control::messages::PausedFor;
use crate::guest::{Devices, GuestError, Memory, RunControl, SaveReadiness};
use crate::link::LinkError;
use crate::release::{Awaited, Solo};
use crate::role::primary::execution::Pause;
use crate::role::primary::{Engine, Failure, Fatal, Ports};
use crate::support::fault::{Fault, is_injected};
use crate::wire::TransactionHeader;

impl<P: Ports> Checkpoints<'_, P> {
    /// Takes a checkpoint of a guest that has a replica. With `is_leaving`, the guest does not resume on this host.
    pub fn take(&mut self, engine: &mut Engine<P>, is_leaving: bool) -> Result<(), Failure> {
        let overlaps = self.output.in_flight().is_some();
        let pre_copy = if overlaps {
            PreCopy::Skipped
        } else {
            self.capture.resize_staging(engine);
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
        self.capture_and_send(engine, None, pre_copy, stopping_for, is_leaving)
    }

    /// Takes the checkpoint that completes an initial sync. Output is buffered from here on. `stopping_for` is the result of
    /// [`Self::prepare_save`].
    pub fn take_first(
        &mut self,
        engine: &mut Engine<P>,
        stopping_for: Duration,
        is_leaving: bool,
    ) -> Result<(), Failure> {
        let fallback = self.output.start_buffering();
        match self.capture_and_send(engine, fallback, PreCopy::Skipped, stopping_for, is_leaving) {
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

    /// Asks the guest to get ready for a save. If it does, the caller must save it.
    pub fn prepare_save(&mut self, engine: &Engine<P>) -> Result<SaveReadiness, GuestError> {
        if self.guest.lifecycle.is_powered_off() {
            // No replica resumes this state, and a guest that was forced off must not run again.
            return Ok(SaveReadiness::Ready(Duration::ZERO));
        }
        self.guest.vm.prepare_save(&mut self.peer.alive(engine))
    }

    fn capture_and_send(
        &mut self,
        engine: &mut Engine<P>,
        fallback: Option<Solo>,
        pre_copy: PreCopy,
        stopping_for: Duration,
        is_leaving: bool,
    ) -> Result<(), Failure> {
        if is_leaving {
            self.guest.lifecycle.demote();
        }
        if self.guest.lifecycle.is_halted() {
            self.guest.vm.discard_port_input();
        }
        let is_first = fallback.is_some();
        let (generation, epoch) = (self.guest.generation(), self.output.next_epoch());
        let awaited = Awaited { generation, epoch };
        self.request_reads(engine);
        self.prepare_sending(engine);
        self.output.drain_before_pause(engine, self.guest)?;
        let commit = engine.tuning.commit;
        let resumes = self.guest.may_run() && commit == Commit::Pipelined;
        let mut pause = match self.guest.stop_and_save(engine, stopping_for, resumes) {
            Ok(pause) => pause,
            Err(error) => {
                if let Some(permit) = fallback {
                    // Release the output that was buffered for this checkpoint.
                    self.output.fall_back(engine, self.guest.disks(), permit);
                }
                return Err(error.into());
            }
        };
        let all_taken = self.output.drain(engine, self.guest)?;
        let writes = self.output.seal(self.guest.disks(), epoch, is_first);
        let copied = self.send_remaining_disk_data(engine);
        self.ingress.start_epoch();
        let opening = self.transaction_header(awaited, pause.paused_at);
        pause.stopwatch.lap(Part::Drain, engine.now());
        // The checkpoint has the pending pages and those dirtied since the last scan.
        let collected = self.collect(engine);
        self.capture.captured.union_with(&self.capture.pending);
        self.add_wrong_pages();
        let pages = self.capture.captured.count();
        self.capture.last_pages = pages;
        pause.stopwatch.lap(Part::Scan, engine.now());
        // Output that did not fit in the buffer needs one more checkpoint.
        let last = self.guest.lifecycle.is_halted()
            && !self.output.agent_may_send_more()
            && (all_taken || is_injected(Fault::LastAlthoughOutputsWait));
        let begins_at = self.peer.bytes_encoded();
        (self.output).begin_transaction(awaited, writes, fallback, last, begins_at);
        if let Err(error) = collected {
            self.abandon_capture(engine, resumes)?;
            return Err(Failure::Tracking(error));
        }
        let scan = pause.stopwatch.part(Part::Scan);
        let ran = self.guest.policy.captured(pages, scan, pause.asked_at);
        self.guest.set_awaiting_ack(commit == Commit::Sync);
        engine.statistics.record_checkpoint(pages);
        if !is_first {
            engine.statistics.record_epoch(ran);
            engine.shared_status.record_checkpoint(pause.saved_at);
        }
        let has_begun = copied.and_then(|()| self.copy_pages(engine, awaited, &opening, pre_copy));
        self.capture.pending.clear();
        // Like the scrub, this needs each clean page to equal the replica's.
        if P::Vm::HAS_SCRUB {
            (self.capture.encoder).copy_neighbours(self.guest.vm.ram(), &self.capture.captured);
        }
        pause.stopwatch.lap(Part::Copy, engine.now());
        // Resume the guest before encoding and sending the staged pages.
        self.end_capture(engine, resumes, &pause)?;
        self.scrub.report(engine);
        let faults = self.guest.vm.take_write_faults();
        // The faults before the first checkpoint belong to the whole initial sync.
        if !is_first {
            self.guest.policy.record_faults(faults.count, faults.each);
        }
        let has_begun = match has_begun {
            Ok(has_begun) => has_begun,
            Err(error) => {
                self.capture.finish_save(&mut self.guest.vm)?;
                return Err(Failure::Link(error));
            }
        };
        if !has_begun {
            self.encode_begin(awaited, &opening);
        }
        self.send_staged(engine, !has_begun)?;
        self.flush();
        #[cfg(test)]
        if is_injected(Fault::ReleaseWhenSent) {
            let _ = self.handle_ack(engine, &crate::wire::Header::forged_ack(generation, epoch));
        }
        Ok(())
    }

    /// Adds the pages that the scrub has found to the checkpoint of the paused guest.
    fn add_wrong_pages(&mut self) {
        let capture = &mut *self.capture;
        for &(page, _) in self.scrub.confirm(self.guest.vm.ram(), &capture.captured) {
            // A pre-copy is completed from the pending pages.
            capture.pending.insert(page..page + 1);
            capture.captured.insert(page..page + 1);
            // The secondary's page may differ from its delta base too.
            capture.encoder.forget_page(page);
        }
    }

    /// Copies the checkpoint's pages from the paused guest. Returns true if that has begun the transaction, because the pages do
    /// not fit in the staging area.
    fn copy_pages(
        &mut self,
        engine: &Engine<P>,
        awaited: Awaited,
        opening: &TransactionHeader,
        pre_copy: PreCopy,
    ) -> Result<bool, LinkError> {
        if pre_copy == PreCopy::Staged && self.capture.complete_pre_copy(&mut self.guest.vm) {
            return Ok(false);
        }
        let has_excess = self.capture.excess(Pages::Captured) > 0;
        if has_excess {
            // On a slow link this pause is long, and the event loop publishes no status meanwhile.
            (engine.shared_status).update(|status| status.paused_for = Some(PausedFor::Epoch));
            self.encode_begin(awaited, opening);
        }
        self.stage_all(engine, Pages::Captured, Self::encode_excess)?;
        Ok(has_excess)
    }

    /// Abandons a checkpoint whose dirty-page scan failed.
    fn abandon_capture(&mut self, engine: &Engine<P>, resumes: bool) -> Result<(), GuestError> {
        self.guest.vm.end_capture()?;
        self.capture.finish_save(&mut self.guest.vm)?;
        // With a complete replica, the failure is fatal.
        if !self.peer.is_confirmed() {
            self.guest.clear_epoch_limit();
            if resumes {
                self.guest.policy.resumed(engine.now());
            } else {
                self.guest.resume(engine)?;
            }
        }
        Ok(())
    }

    /// Unblocks QEMU after guest RAM has been copied. The guest resumes if `resumes` is set, or if only the epoch limit has
    /// kept it paused.
    fn end_capture(
        &mut self,
        engine: &Engine<P>,
        resumes: bool,
        pause: &Pause,
    ) -> Result<(), GuestError> {
        let held = self.guest.vm.end_capture();
        if !is_injected(Fault::SendUnpausedCapture) {
            held?;
        }
        if resumes {
            self.guest.policy.resumed(engine.now());
        }
        if self.guest.clear_epoch_limit() {
            self.guest.resume(engine)?;
        }
        self.guest.time_pause(pause);
        Ok(())
    }

    /// Builds the transaction header for the paused guest. `requested_at` is the time of the stop request.
    fn transaction_header(&self, awaited: Awaited, requested_at: SystemTime) -> TransactionHeader {
        let captured_at = self.guest.vm.stopped_at().unwrap_or(requested_at);
        let since_1970 = captured_at.duration_since(SystemTime::UNIX_EPOCH);
        let lag = self.guest.vm.time().unwrap_or_default().lag;
        TransactionHeader {
            // The transaction replaces the secondary's copy of the unreleased output.
            released_epoch: awaited.epoch - 1,
            captured_ns: nanoseconds(since_1970.unwrap_or_default()),
            lag_ns: nanoseconds(lag),
            ended: self.guest.lifecycle.is_powered_off(),
        }
    }
}
