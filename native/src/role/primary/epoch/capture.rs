//! One checkpoint from the stop of the vCPUs to the release of its outputs.
//!
//! ```text
//!  stop, save, drain, scan, copy ── cont ──► frames ──► commit sent ──► ack ──► release
//!  └────────── the guest is paused ───────┘     │ link lost: pages are owed again, outputs wait for the next one (I5)
//! ```
//! Of more pages than the staging area holds, what is too much is sent before `cont`, in small parts. The memory to encode a part
//! has been taken before the stop; TLS takes some more for each record, and gives it back when the kernel has that. Otherwise nothing
//! is allocated in a pause.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use crate::checkpoint::{Commit, Part, Stopwatch};
use crate::clock::Clock;
use crate::disk::{Storage, Writes};
use crate::fault::{Fault, makes};
use crate::guest::{AfterSave, GuestError, Vm};
use crate::link::LinkError;
use crate::release::{Acked, Awaited, Solo};
use crate::role::primary::{Engine, Fatal, Halt, Mode, Ports, Primary, ack_timeout, alive};
use crate::wire::{FrameKind, Header};

/// The transaction that awaits its ack. There is at most one.
#[derive(Debug)]
pub struct InFlight {
    pub awaited: Awaited,
    /// The epoch's disk writes.
    pub writes: Arc<Writes>,
    /// Set for the first checkpoint of a solo primary. It returns to solo mode if the commit frame is never sent.
    fallback: Option<Solo>,
    /// This is the final checkpoint of a halted guest.
    last: bool,
    /// Offset of the transaction in the link's byte stream.
    pub(super) begins_at: u64,
    /// Offset of the end of the commit frame, once that is encoded.
    pub(super) commit_ends_at: Option<u64>,
    /// When sending started. `None` if part of the transaction was sent during the pause.
    pub(super) burst_from: Option<Instant>,
    /// When sending finished. The ack timeout runs from here.
    written_at: Option<Instant>,
}

impl InFlight {
    /// Whether the primary was solo at the capture. The guest does not count as protected until the ack.
    pub fn may_fall_back(&self) -> bool {
        self.fallback.is_some()
    }

    /// Size and send time of the transaction, if it was sent in one burst.
    pub fn whole_burst(&self) -> Option<(u64, Instant)> {
        let bytes = self.commit_ends_at? - self.begins_at;
        self.burst_from.map(|at| (bytes, at))
    }

    /// Whether the secondary may have the whole transaction.
    fn may_be_there(&self, sent: u64) -> bool {
        self.commit_ends_at.is_some_and(|end| sent >= end)
    }
}

impl<P: Ports> Primary<P> {
    /// Whether a checkpoint can be taken now.
    pub(in crate::role::primary) fn is_ready_for_checkpoint(&self) -> bool {
        matches!(self.mode, Mode::Guarded)
            && self.in_flight.is_none()
            && self.storing.is_none()
            && self.baseline.is_none()
            && self
                .link
                .as_ref()
                .is_some_and(|link| link.outgoing.is_empty())
            && !self.end_told
    }

    /// Whether a checkpoint is due.
    pub(in crate::role::primary) fn wants_checkpoint(&self, engine: &Engine<P>) -> bool {
        (self.checkpoint_due()).is_some_and(|due| engine.now() >= due)
    }

    /// When the next checkpoint is due, if one can be taken. It is due immediately if it is the final one, if the guest
    /// is paused or if the disks request it. Otherwise the policy decides.
    pub(in crate::role::primary) fn checkpoint_due(&self) -> Option<Instant> {
        let is_last = self.halt.is_some() || self.is_leaving();
        if !self.is_ready_for_checkpoint() || (is_last && self.last_acked) {
            None
        } else if is_last || self.standing.still() || self.guest.disks().wants_checkpoint() {
            Some(self.policy.last_capture())
        } else {
            Some(self.policy.due())
        }
    }

    /// Takes the checkpoint that completes an initial sync. Output is buffered from here on.
    pub(in crate::role::primary) fn first_checkpoint(
        &mut self,
        engine: &mut Engine<P>,
    ) -> Result<(), Fatal> {
        let fallback = match std::mem::replace(&mut self.mode, Mode::Guarded) {
            Mode::Solo(permit) => Some(permit),
            other => {
                self.mode = other;
                None
            }
        };
        match self.capture_and_send(engine, fallback) {
            // Guest errors occur only before the commit frame is encoded. No complete replica exists then, even in the
            // frozen state, so this guest must survive.
            Err(Fatal::Guest(error)) if !makes(Fault::EndTheOnlyCopy) => {
                self.replica_holder = None;
                self.fail_save(engine, error)
            }
            sent => sent,
        }
    }

    /// Takes a checkpoint of a guest that has a replica.
    pub(in crate::role::primary) fn checkpoint(
        &mut self,
        engine: &mut Engine<P>,
    ) -> Result<(), Fatal> {
        self.capture_and_send(engine, None)
    }

    fn capture_and_send(
        &mut self,
        engine: &mut Engine<P>,
        fallback: Option<Solo>,
    ) -> Result<(), Fatal> {
        if self.is_leaving() {
            // This is the final checkpoint. The guest does not resume on this host.
            self.halt.get_or_insert(Halt::Demoted);
        }
        if self.halt.is_some() {
            self.guest.discard_agent_input();
        }
        let is_first = fallback.is_some();
        let awaited = Awaited {
            generation: self.generation,
            epoch: self.epoch + 1,
        };
        self.prepare_sending(engine);
        self.make_room(engine)?;
        let asked_at = engine.now();
        let paused_at = engine.clock.wall();
        let mut stopwatch = Stopwatch::start(asked_at);
        let commit = engine.tuning.commit;
        let goes_on = self.halt.is_none() || makes(Fault::RunOnAlthoughHalted);
        let runs_on = goes_on && !self.standing.still() && commit == Commit::Pipelined;
        if let Err(error) = self.guest.stop_and_save(if runs_on {
            AfterSave::RunOn
        } else {
            AfterSave::Stay
        }) {
            if let Some(permit) = fallback {
                // Release the output that was buffered for this checkpoint.
                self.go_solo(engine, permit);
            }
            return Err(error.into());
        }
        let saved_at = engine.now();
        // The guest may have powered off just before the pause. QEMU then keeps it stopped, and this checkpoint is
        // final.
        self.take_events(engine);
        self.note_stop(&mut stopwatch, (asked_at, paused_at), saved_at);
        let all_taken = self.drain_outputs(engine)?;
        let writes = self.seal(awaited.epoch, is_first);
        let copied = self.send_rest_of_copies(engine);
        self.mirrored = 0;
        let opening = self.opening(paused_at);
        stopwatch.lap(Part::Drain, engine.now());
        std::mem::swap(&mut self.captured, &mut self.owed);
        self.owed.clear();
        let collected = self.collect_captured(engine);
        let pages = self.captured.count();
        stopwatch.lap(Part::Scan, engine.now());
        self.in_flight = Some(InFlight {
            awaited,
            writes,
            fallback,
            // Output that did not fit in the buffer needs one more checkpoint.
            last: self.halt.is_some()
                && !self.agent_may_send_more()
                && (all_taken || makes(Fault::LastAlthoughOutputsWait)),
            begins_at: self
                .link
                .as_ref()
                .map_or(0, |link| link.outgoing.bytes_encoded()),
            commit_ends_at: None,
            burst_from: None,
            written_at: None,
        });
        if let Err(error) = collected {
            return self.abandon_capture(engine, runs_on, error);
        }
        let scan = stopwatch.part(Part::Scan);
        let ran = self.policy.captured(pages, scan, asked_at);
        self.standing.for_ack = commit == Commit::Sync;
        engine.statistics.record_checkpoint(pages);
        if !is_first {
            engine.statistics.record_epoch(ran);
        }
        let excess = copied.and_then(|()| self.send_excess(engine, awaited, &opening));
        if let Ok(rest) = &excess {
            let most = self.staging.pages();
            self.staging.copy(
                |offset, into| self.guest.capture(offset, into),
                &self.captured,
                rest.unwrap_or(0),
                most,
            );
        }
        stopwatch.lap(Part::Copy, engine.now());
        // Resume the guest before encoding and sending the staged pages.
        self.release(engine, runs_on, paused_at, stopwatch)?;
        match excess {
            Ok(rest) => {
                if rest.is_none() {
                    self.encode_begin(awaited, &opening);
                }
                self.encode_pages(engine);
                self.send_pages(engine, rest.is_none());
                self.encode_state()?;
                self.flush_link(engine);
                self.encode_commit(engine)?;
                self.flush_link(engine);
            }
            Err(error) => {
                // QEMU and the guest block until the device state is read.
                self.staging.read_device_state(&mut self.guest)?;
                self.guest.confirm_state()?;
                self.lose_link(engine, &error);
            }
        }
        #[cfg(test)]
        if makes(Fault::ReleaseWhenSent) {
            let ack = Header::forged_ack(awaited.generation, awaited.epoch);
            let _ = self.take_ack(engine, &ack);
        }
        Ok(())
    }

    /// The pages that the guest has written since they were last asked for.
    fn collect_captured(&mut self, engine: &Engine<P>) -> Result<(), GuestError> {
        let mut alive = alive(engine, self.link.as_mut());
        self.guest.collect_dirty(&mut self.captured, &mut alive)
    }

    /// Abandons a checkpoint whose dirty-page scan failed.
    fn abandon_capture(
        &mut self,
        engine: &mut Engine<P>,
        runs_on: bool,
        error: GuestError,
    ) -> Result<(), Fatal> {
        self.guest.release()?;
        self.staging.read_device_state(&mut self.guest)?;
        self.guest.confirm_state()?;
        self.lose_tracking(engine, error)?;
        self.standing.for_epoch = false;
        if runs_on {
            self.policy.resumed(engine.now());
            return Ok(());
        }
        self.run_on(engine)
    }

    /// Handles a dirty-tracking failure. With a complete replica it is fatal, which causes a failover. Otherwise the
    /// guest keeps running, because it may be the only copy.
    pub(in crate::role::primary) fn lose_tracking(
        &mut self,
        engine: &mut Engine<P>,
        error: GuestError,
    ) -> Result<(), Fatal> {
        if self.link.as_ref().is_some_and(|link| link.confirmed) {
            return Err(error.into());
        }
        self.give_up_tracking(engine, &error);
        Ok(())
    }

    /// The guest has been asked to stop then, by the engine's clock and by that of QEMU's events, and its state is saved: QEMU has
    /// said when it stood still.
    pub(in crate::role::primary) fn note_stop(
        &mut self,
        stopwatch: &mut Stopwatch,
        (asked_at, paused_at): (Instant, SystemTime),
        saved_at: Instant,
    ) {
        let stood_still = self
            .stood_still_at
            .take()
            .and_then(|at| at.duration_since(paused_at).ok());
        stopwatch.lap(Part::Stop, asked_at + stood_still.unwrap_or_default());
        stopwatch.lap(Part::Save, saved_at);
    }

    /// Arms the pause measurement, which QEMU's resume event completes. Long pauses with other causes are not measured.
    pub(in crate::role::primary) fn time_pause(
        &mut self,
        paused_at: SystemTime,
        stopwatch: Stopwatch,
    ) {
        if self.halt.is_none()
            && self.crash.is_none()
            && !self.standing.for_hold
            && !self.standing.for_freeze
        {
            self.pause = Some((paused_at, stopwatch));
        }
    }

    /// Unblocks QEMU after guest RAM has been copied. The guest resumes if `runs_on` is set.
    fn release(
        &mut self,
        engine: &Engine<P>,
        runs_on: bool,
        paused_at: SystemTime,
        stopwatch: Stopwatch,
    ) -> Result<(), Fatal> {
        let held = self.guest.release();
        if !makes(Fault::SendAlthoughItRanOn) {
            held?;
        }
        if runs_on {
            self.policy.resumed(engine.now());
        }
        self.end_epoch_pause(engine)?;
        self.time_pause(paused_at, stopwatch);
        Ok(())
    }

    /// Validates an ack and starts the release of its epoch.
    pub(in crate::role::primary) fn take_ack(
        &mut self,
        engine: &mut Engine<P>,
        header: &Header,
    ) -> Result<(), LinkError> {
        let out_of_turn = LinkError::Turn {
            found: FrameKind::Ack,
            state: "no matching transaction is in flight",
        };
        let Some(in_flight) = &self.in_flight else {
            return Err(out_of_turn);
        };
        let Some(permit) = Acked::from_frame(header, in_flight.awaited) else {
            return Err(out_of_turn);
        };
        // Include bytes buffered in the transport, because their send time is unknown.
        let written = (self.link.as_ref()).map_or(0, |link| link.outgoing.bytes_written());
        if !in_flight.may_be_there(written) {
            return Err(LinkError::Turn {
                found: FrameKind::Ack,
                state: "the transaction has not been fully sent",
            });
        }
        let acked_at = engine.now();
        self.epoch = permit.epoch();
        let last = in_flight.last;
        self.store(engine, permit, last);
        if let Some(in_flight) = self.in_flight.take() {
            // Do this after the release, so that it does not delay the output.
            self.learn(engine, &in_flight, acked_at);
        }
        self.captured.clear();
        if let Some(link) = &mut self.link
            && !link.confirmed
        {
            link.confirmed = true;
            self.show(engine);
        }
        Ok(())
    }

    /// Rolls back the transaction in flight: its pages and output join the next epoch (I5). A primary that was solo
    /// returns to solo mode if the secondary cannot have received the commit frame.
    pub(in crate::role::primary) fn fail_in_flight(&mut self, engine: &mut Engine<P>, sent: u64) {
        let Some(in_flight) = self.in_flight.take() else {
            return;
        };
        if !makes(Fault::ForgetOwedPages) {
            self.owed.union_with(&self.captured);
        }
        self.captured.clear();
        self.hold.unseal();
        self.guest.disks().unseal();
        self.policy.unsealed(engine.now());
        let may_be_there = in_flight.may_be_there(sent) && !makes(Fault::SoloAlthoughSent);
        if let Some(permit) = in_flight.fallback
            && !may_be_there
        {
            self.go_solo(engine, permit);
        }
    }

    /// Returns the time waited if the ack has timed out.
    pub(in crate::role::primary) fn overdue(&mut self, engine: &Engine<P>) -> Option<Duration> {
        let sent = self.link.as_ref()?.sent_at_most();
        let in_flight = self.in_flight.as_mut()?;
        if !in_flight.may_be_there(sent) {
            return None;
        }
        let now = engine.now();
        let written_at = *in_flight.written_at.get_or_insert(now);
        let waited = now.saturating_duration_since(written_at);
        let is_over = self.patience.is_over(waited, ack_timeout(engine), now);
        is_over.then_some(waited)
    }
}
