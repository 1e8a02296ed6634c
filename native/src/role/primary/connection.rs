//! The life of a link: its start, its frames and its end. A part returns a [`Failure`], and only this file reacts to it.

use super::output_commit::Progress;
use super::{Demotion, Engine, Failure, Fatal, InitialSync, Ports, Primary};
use crate::control::Event;
use crate::control::messages::Subsystem;
use crate::disk::{DiskReplicas, Storage};
use crate::guest::dirty::Purpose;
use crate::guest::{Devices, Memory, Network};
use crate::limits::TEST_RESTORE_BACKOFF;
use crate::link::LinkError;
use crate::support::fault::{Fault, is_injected};
use crate::support::report::{self, Cause};
use crate::wire::compare::{decode_count, decode_unmatched};
use crate::wire::disk_copies::decode_marks;
use crate::wire::{ControlKind, FrameKind, Header, TrialResult, Welcome};

impl<P: Ports> Primary<P> {
    /// Sends heartbeats, enforces the timeouts, and dials if a new link is needed.
    pub(super) fn maintain_link(&mut self, engine: &mut Engine<P>) -> Result<(), Fatal> {
        (self.peer).prompt_if_due(engine, self.guest.generation(), self.guest.disks());
        self.peer.advance_probe(engine.now());
        let kept = self.peer.keep_alive(engine, &mut self.output);
        self.settle(engine, kept.map_err(Failure::Link))?;
        if let Some(accepted) = self.peer.take_dial_result(engine, &self.output) {
            self.close_link(engine, None);
            let welcome = self.peer.connect(engine, accepted);
            let outcome = self.on_connected(engine, &welcome);
            self.settle(engine, outcome)?;
            self.publish_status(engine);
        }
        let (may_replace, gets_all_writes) =
            (self.may_replace_link(), self.replicates_all_writes());
        // The target would take a new connection as proof that the guest still runs here.
        // A replica would rely on the shared disks, which lack the writes of a failover journal.
        // With a replica, a locked disk would cause a failover to a node that cannot write either.
        let disks = self.guest.disks();
        if !self.is_offered() && !disks.has_journal() && !disks.is_locked() {
            (self.peer).dial_if_due(engine, &self.guest, &self.output, may_replace);
        }
        self.peer.send_changes(&self.guest, gets_all_writes);
        if gets_all_writes {
            self.peer.send_addresses(engine, self.guest.generation());
        }
        if (self.initial_sync.as_ref()).map_or(gets_all_writes, InitialSync::has_begun_disks) {
            self.peer.send_sync_points(engine, &self.guest);
        }
        Ok(())
    }

    /// Continues the replica on a new link, or starts an initial sync.
    fn on_connected(&mut self, engine: &mut Engine<P>, welcome: &Welcome) -> Result<(), Failure> {
        self.capture.reset_for_new_link();
        match (self.peer).epoch_to_continue(engine, &self.guest, &self.output, welcome) {
            Some(epoch) => {
                tracing::info!(
                    node = welcome.node,
                    epoch,
                    owed = self.capture.pending().count(),
                    "reconnected to the existing replica"
                );
                self.output.continue_from(epoch);
                // The replica is in use again, so an earlier outdate notice no longer applies.
                self.peer.clear_outdated();
            }
            // The `EndAck` was lost, or the secondary restarted. No replica remains that could resume the powered-off
            // guest.
            None if self.guest.lifecycle.is_over()
                && welcome.replica.is_none()
                && !is_injected(Fault::SyncPoweredOffGuest) =>
            {
                self.finish_shutdown(engine);
            }
            None => self.begin_initial_sync(engine, welcome)?,
        }
        Ok(())
    }

    /// Whether the pending and dirty pages are all that the secondary lacks. See `peer/base.rs`.
    fn has_base(&mut self, engine: &mut Engine<P>, welcome: &Welcome) -> Result<bool, Failure> {
        if !self.peer.take_base(engine, welcome) || self.scrub.distrusts_base() {
            return Ok(false);
        }
        // The scan shows whether dirty tracking has failed since the last checkpoint.
        match self.checkpoints().scan(engine, Purpose::Capture) {
            Err(Failure::Tracking(_)) => {
                Ok(is_injected(Fault::BaseWithoutTracking) && self.guest.vm.track().is_ok())
            }
            scanned => scanned.map(|_| true),
        }
    }

    fn begin_initial_sync(
        &mut self,
        engine: &mut Engine<P>,
        welcome: &Welcome,
    ) -> Result<(), Failure> {
        let has_base = self.has_base(engine, welcome)?;
        if !has_base {
            self.guest.vm.track().map_err(Failure::Tracking)?;
            self.capture.mark_all_pending();
        } else if is_injected(Fault::DropPendingAtResync) {
            self.capture.mark_all_sent();
        }
        let (generation, epoch) = (self.guest.generation(), self.output.acked_epoch() + 1);
        let pages = self.capture.pending().count();
        tracing::info!(
            node = welcome.node,
            generation,
            has_base,
            pages,
            "starting initial sync"
        );
        self.output.forget_peer_disks();
        self.peer.begin_replica(welcome.engine_id);
        self.scrub.begin_replica();
        self.guest.lifecycle.begin_initial_sync();
        self.sync_rejection = None;
        self.initial_sync = Some(InitialSync::new(
            engine.spec.supervisor.is_none(),
            engine.sizes.staging_pages,
            engine.tuning.compression,
            self.peer.bytes_encoded(),
            engine.now(),
        ));
        (self.peer).queue(ControlKind::SyncBegin, generation, epoch, &[]);
        self.peer.flush(self.capture.staged());
        Ok(())
    }

    /// Performs non-blocking I/O on the link, and handles the received frames. Closes the link if it has failed.
    pub(super) fn serve_link(&mut self, engine: &mut Engine<P>) {
        let exchanged = self.peer.exchange(self.capture.staged());
        // Frames received before the disconnection are still valid.
        if let Err(error) = self.handle_frames(engine).and(exchanged) {
            self.close_link(engine, Some(&error));
            self.peer.report_outdated(engine, &self.output);
        }
    }

    fn handle_frames(&mut self, engine: &mut Engine<P>) -> Result<(), LinkError> {
        while let Some(frame) = self.peer.next_frame()? {
            let (header, generation) = (frame.header, self.guest.generation());
            let is_acked =
                (header.generation, header.epoch) == (generation, self.output.acked_epoch());
            let unexpected = |state| LinkError::unexpected(header.kind, state);
            let require = |holds: bool, state| holds.then_some(()).ok_or_else(|| unexpected(state));
            match header.kind {
                FrameKind::Ack => {
                    let progress = self.checkpoints().handle_ack(engine, &header)?;
                    self.apply(engine, progress);
                    (self.peer).measure_ack(engine, self.output.awaits_peer_disks());
                    if self.peer.confirm() {
                        self.publish_status(engine);
                    }
                }
                FrameKind::DiskStored => {
                    self.output.confirm_peer_disks(header.epoch);
                    self.release_if_durable(engine);
                    if !self.output.awaits_peer_disks() {
                        self.peer.measure_disks(engine);
                    }
                }
                FrameKind::Matched => {
                    let (guest, output) = (&mut self.guest, &mut self.output);
                    let count = decode_count(frame.payload);
                    (self.comparison).handle_matched(engine, guest, output, &header, count)?;
                }
                FrameKind::Unmatched => {
                    let unmatched = decode_unmatched(frame.payload);
                    (self.comparison).handle_unmatched(engine.now(), &header, unmatched)?;
                }
                FrameKind::DiskMarks => {
                    let marked = decode_marks(frame.payload);
                    let awaited = self.initial_sync.as_mut().zip(marked);
                    let is_added = awaited.is_some_and(|(sync, marked)| {
                        sync.add_dirty_bitmap(self.guest.disks(), marked)
                    });
                    require(is_added, "no disk resync is waiting for a bitmap")?;
                }
                FrameKind::ScrubDigests if frame.payload.is_empty() => self.scrub.note_wrong_base(),
                FrameKind::ScrubDigests => {
                    let (ram, is_owed) = (self.guest.vm.ram(), |page| self.capture.is_owed(page));
                    let is_expected = self.scrub.compare(engine, ram, frame.payload, is_owed);
                    require(is_expected, "those digests were not requested")?;
                }
                FrameKind::ReferenceKey => {
                    let is_expected =
                        self.capture
                            .start_references(engine, self.guest.disks(), frame.payload);
                    require(is_expected, "that key is invalid or repeated")?;
                }
                FrameKind::ReadDigests => self.capture.note_read(header.epoch, frame.payload),
                FrameKind::SyncPoint if frame.payload.len() == 1 => {
                    (self.guest.disks()).note_point_answer(frame.payload[0], header.epoch);
                }
                FrameKind::DiskCopied => self.guest.disks().confirm(),
                FrameKind::TrialResult => {
                    let result = TrialResult::from_payload(frame.payload)?;
                    let is_expected = self.handle_test_restore_result(engine, &header, result);
                    require(is_expected, "no test restore is in progress")?;
                }
                FrameKind::DriveChangeResult => {
                    self.drive_changes.note_result(header.epoch, frame.payload);
                }
                FrameKind::Prepared => {
                    if let Some(demotion) = &mut self.demotion {
                        demotion.role_reversal.note_tracked();
                    }
                }
                FrameKind::HandoverAck => {
                    let demotion = self.demotion.as_mut().filter(|_| is_acked);
                    require(
                        demotion.is_some_and(Demotion::accept),
                        "no guest was offered",
                    )?;
                }
                FrameKind::EndAck => {
                    let is_announced = self.guest.lifecycle.is_power_off_announced();
                    let is_expected = is_announced && header.generation == generation;
                    require(is_expected, "no guest power-off was announced")?;
                    self.finish_shutdown(engine);
                }
                FrameKind::OutdateNotice => {
                    self.peer.note_outdated(&header, generation, &self.output);
                    return Err(LinkError::Closed);
                }
                FrameKind::Input if engine.egress.is_from_guest(frame.payload) => {}
                // The former primary forwarded this packet. It is dropped if the guest's queue is full.
                FrameKind::Input => _ = self.guest.vm.deliver(frame.payload)?,
                FrameKind::Heartbeat if is_acked => self.peer.record_progress(engine.now()),
                FrameKind::Heartbeat => {
                    self.peer.delay.answers |= header.epoch != 0 && header.generation == 0;
                }
                _ => return Err(unexpected("this side is a primary")),
            }
        }
        Ok(())
    }

    /// Returns false if the `result` is unexpected.
    fn handle_test_restore_result(
        &mut self,
        engine: &Engine<P>,
        header: &Header,
        result: TrialResult,
    ) -> bool {
        let requested = (self.guest.generation(), self.output.acked_epoch() + 1);
        match &mut self.initial_sync {
            // The secondary may reject the initial sync at any time.
            Some(_) if result.failure.is_some() => {
                self.sync_rejection = result.failure.map(|why| (why, result.code));
            }
            Some(sync)
                if sync.awaits_test_restore() && (header.generation, header.epoch) == requested =>
            {
                sync.pass_test_restore(self.peer.bytes_encoded(), engine.now());
            }
            _ => return false,
        }
        true
    }

    /// Releases the output whose disk writes have become durable.
    pub(super) fn release_if_durable(&mut self, engine: &mut Engine<P>) {
        let progress = self.output.release_if_durable(engine, self.guest.disks());
        self.apply(engine, progress);
    }

    /// Applies the progress of the output commit to the other parts.
    pub(super) fn apply(&mut self, engine: &mut Engine<P>, progress: Progress) {
        if progress.released {
            self.guest.policy.released();
        }
        if let Some(is_final) = progress.completed {
            self.guest
                .disks()
                .note_durable(self.capture.disk_transfer());
            // A replica that is still being built does not have this checkpoint.
            (self.guest.lifecycle).complete_checkpoint(is_final && self.initial_sync.is_none());
        }
        self.finish_shutdown_if_solo(engine);
    }

    /// Reacts to the `outcome` of a part's work, and to a power-off or a failed write that the part has recorded.
    pub(super) fn settle(
        &mut self,
        engine: &mut Engine<P>,
        outcome: Result<(), Failure>,
    ) -> Result<(), Fatal> {
        self.finish_shutdown_if_solo(engine);
        if self.peer.has_failed() {
            self.serve_link(engine);
        }
        match outcome {
            Ok(()) => {}
            Err(Failure::Fatal(fatal)) => return Err(fatal),
            Err(Failure::Link(error)) => self.close_link(engine, Some(&error)),
            Err(Failure::Sync(why, cause)) => self.abort_initial_sync(engine, &why, cause),
            // With a complete replica, a failover follows. Otherwise the guest keeps running, because it may be the only copy.
            Err(Failure::Tracking(error)) if self.peer.is_confirmed() => return Err(error.into()),
            Err(Failure::Tracking(error)) => {
                // The set of pending pages is unknown, so the replica cannot be reused.
                self.peer.forget_replica();
                let why = report::chain(&error);
                let why = format!("cannot build a replica: dirty-page tracking failed: {why}");
                self.abort_initial_sync(engine, &why, None);
            }
            // If QEMU recovers, only the initial sync is aborted, because the guest may be the only copy.
            Err(Failure::Save(error)) => {
                if self.guest.vm.abort_save().is_err() {
                    return Err(error.into());
                }
                self.guest.handle_events(engine);
                self.finish_shutdown_if_solo(engine);
                let why = report::chain(&error);
                let why = format!("cannot build a replica: failed to save the guest state: {why}");
                self.abort_initial_sync(engine, &why, None);
                self.guest.resume(engine)?;
            }
        }
        Ok(())
    }

    /// Aborts the initial sync and backs off before reconnecting. The guest keeps running.
    fn abort_initial_sync(&mut self, engine: &mut Engine<P>, why: &str, cause: Option<Cause>) {
        let message = format!("{why} (retrying in {} s)", TEST_RESTORE_BACKOFF.as_secs());
        self.close_link(engine, None);
        engine.report(Subsystem::Replication, message, cause);
        (self.peer).back_off(engine, &self.output, TEST_RESTORE_BACKOFF);
        self.publish_status(engine);
    }

    /// Ends the link and rolls back the operations in progress. Nothing else does. Reports the `error`, if the link has failed.
    /// If a replica may exist, output stays buffered (the frozen state).
    pub(super) fn close_link(&mut self, engine: &mut Engine<P>, error: Option<&LinkError>) {
        let Some(link) = self.peer.take_link() else {
            return;
        };
        self.checkpoints().roll_back(engine, link.sent_at_most());
        if self.initial_sync.take().is_some() {
            // A partial replica cannot be reused.
            self.peer.forget_replica();
        }
        self.comparison.lose_link();
        self.scrub.lose_link();
        self.capture.end_references(self.guest.disks());
        // Prefetched disk batches must not reach the next secondary, which counts the batches that it receives.
        self.guest.disks().end_sending();
        engine.publish_peer(false, None, None);
        if let Some(demotion) = &mut self.demotion {
            demotion.lose_link(self.peer.outdated().is_some());
        }
        self.guest.lifecycle.lose_link();
        drop(link);
        // The roll-back may have returned the primary to solo mode.
        self.finish_shutdown_if_solo(engine);
        if let Some(error) = error {
            if self.output.is_replicated() {
                self.disk_health.probe(self.guest.disks());
            }
            let (node, why) = (self.peer.name(), report::chain(error));
            let message = format!("the link to {node} was lost: {why}");
            // The secondary closes the old link when it accepts the new one.
            if self.peer.is_dialing() {
                tracing::info!("{message}");
            } else {
                let cause = error.reason_code().map(|code| code.on(node));
                engine.report(Subsystem::Replication, message, cause);
            }
            self.publish_status(engine);
        }
    }

    /// Completes the shutdown if the guest has powered off and has no replica. With a replica, the final output needs one more
    /// checkpoint. The secondary is notified after that.
    pub(super) fn finish_shutdown_if_solo(&mut self, engine: &mut Engine<P>) {
        if self.guest.lifecycle.is_powered_off() && self.output.is_solo() {
            // Drain the socket now, because `Mode::Ended` drops all output.
            if let Err(error) = self.output.drain(engine, &mut self.guest) {
                let why = report::chain(&error);
                let message = format!("failed to read the guest's final packets: {why}");
                engine.report(Subsystem::Guest, message, None);
            }
            self.finish_shutdown(engine);
        }
    }

    pub(super) fn finish_shutdown(&mut self, engine: &mut Engine<P>) {
        self.output.end();
        self.close_link(engine, None);
        self.publish_status(engine);
        let generation = self.guest.generation();
        engine.events.send(Event::GuestEnded { generation });
    }
}
