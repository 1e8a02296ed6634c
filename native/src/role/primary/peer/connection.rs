//! Maintains the link to the secondary, dispatches its frames and handles disconnection.

use std::mem;
use std::time::Duration;

use super::ack_timeout::AckTimeout;
use super::dial_errors::DialErrors;
use crate::control::Event;
use crate::disk::DiskReplicas;
use crate::fault::{Fault, is_injected};
use crate::guest::{Devices, Memory, Network};
use crate::limits::{PEER_QUIET, TEST_RESTORE_BACKOFF};
use crate::link::LinkError;
use crate::release::PeerOutdated;
use crate::report;
use crate::role::primary::initial_sync::InitialSync;
use crate::role::primary::{Engine, Failure, Fatal, Mode, PeerLink, Ports, Primary};
use crate::wire::compare::{decode_count, decode_unmatched};
use crate::wire::disk_copies::decode_marks;
use crate::wire::{ControlKind, FrameKind, TrialResult, Welcome};

impl<P: Ports> Primary<P> {
    /// Sends heartbeats, enforces the timeouts, and dials if a new link is needed.
    pub(in crate::role::primary) fn maintain_link(
        &mut self,
        engine: &mut Engine<P>,
    ) -> Result<(), Fatal> {
        if let Some(link) = &mut self.peer.link {
            let now = engine.now();
            let stalled = link.stalled(now);
            let silent = if let Some(waited) = self.overdue(engine) {
                Some(LinkError::Silent {
                    what: "acknowledged",
                    waited,
                })
            } else {
                let is_over =
                    self.peer
                        .ack_timeout
                        .is_over(stalled, engine.spec.ack_timeout(), now);
                is_over.then_some(LinkError::Silent {
                    what: "accepted any data",
                    waited: stalled,
                })
            };
            let kept = match (silent, &mut self.peer.link) {
                (Some(error), _) => Err(error),
                (None, Some(link)) => {
                    let kept = link.keep_alive(engine.now());
                    engine
                        .shared_status
                        .record_peer_activity(link.last_received_at());
                    kept
                }
                (None, None) => Ok(()),
            };
            if let Err(error) = kept {
                self.close_link(engine, Some(&error));
            }
        }
        let outcome = self.take_dial_result(engine);
        self.settle(engine, outcome)?;
        self.dial_if_due(engine);
        Ok(())
    }

    /// Returns the time waited if the ack has timed out.
    fn overdue(&mut self, engine: &Engine<P>) -> Option<Duration> {
        let link = self.peer.link.as_ref()?;
        let (waited, now) = self.output.ack_wait(link.sent_at_most(), &engine.clock)?;
        let timer = &mut self.peer.ack_timeout;
        timer.watch_queue(waited, now, || link.queued_bytes());
        let is_over = timer.is_over(waited, engine.spec.ack_timeout(), now);
        is_over.then_some(waited)
    }

    /// Whether other peers may be dialed. This requires that no replica of this generation can exist.
    pub(in crate::role::primary) fn may_dial_others(&self) -> bool {
        matches!(self.output.mode(), Mode::Solo(_)) || is_injected(Fault::DialOtherPeers)
    }

    /// Reports an unresponsive secondary to the supervisor. The cluster may confirm the node's failure well before the
    /// link times out.
    pub(in crate::role::primary) fn note_silence(&mut self, engine: &Engine<P>) {
        let silent = self.is_peer_silent();
        let mut was_silent = silent;
        engine
            .shared_status
            .update(|status| was_silent = mem::replace(&mut status.peer.silent, silent));
        if silent && !was_silent && matches!(self.output.mode(), Mode::Replicated) {
            self.probe_disks();
            engine.events.send(Event::PeerSilent {
                generation: self.generation,
            });
        }
    }

    pub(in crate::role::primary) fn is_peer_silent(&self) -> bool {
        self.peer
            .link
            .as_ref()
            .is_some_and(|link| link.silence() >= PEER_QUIET)
    }

    /// Name of the peer node that is connected or is being dialed.
    pub(in crate::role::primary) fn peer_name(&self) -> &str {
        self.peer.reconnect.node()
    }

    /// Continues the replica on a new link, or starts an initial sync.
    pub(super) fn on_connected(
        &mut self,
        engine: &mut Engine<P>,
        link: PeerLink<P>,
        welcome: &Welcome,
    ) -> Result<(), Failure> {
        self.peer.reconnect.connected();
        self.peer.kernel.clone_from(&welcome.kernel);
        self.peer.dial_errors = DialErrors::default();
        self.peer.changes_sent = 0;
        self.capture.reset_for_new_link();
        engine.publish_rdma(&link);
        self.peer.link = Some(link.with_protocol(welcome.protocol));
        self.peer.ack_timeout = AckTimeout::default();
        engine.publish_peer(true, Some(&welcome.node), Some(welcome.engine_id));
        match self.epoch_to_continue(engine, welcome) {
            Some(epoch) => {
                tracing::info!(
                    node = welcome.node,
                    epoch,
                    owed = self.capture.pending().count(),
                    "reconnected to the existing replica"
                );
                self.output.continue_from(epoch);
                // The replica is in use again, so an earlier outdate notice no longer applies.
                self.peer.outdated = None;
            }
            // The `EndAck` was lost, or the secondary restarted. No replica remains that could resume the powered-off
            // guest.
            None if self.is_over()
                && welcome.replica.is_none()
                && !is_injected(Fault::SyncPoweredOffGuest) =>
            {
                self.finish_shutdown(engine);
            }
            None => self.begin_initial_sync(engine, welcome)?,
        }
        self.publish_status(engine);
        Ok(())
    }

    /// Returns the secondary's last epoch if replication can continue from it without an initial sync.
    fn epoch_to_continue(&self, engine: &Engine<P>, welcome: &Welcome) -> Option<u64> {
        let replica = welcome.replica.as_ref()?;
        let ours = matches!(self.output.mode(), Mode::Replicated)
            && self.peer.replica_holder == Some(welcome.engine_id)
            && replica.primary_engine_id == engine.id
            && replica.generation == self.generation
            // The epoch was unbounded during shutdown. It may exceed the secondary's transaction size limit.
            && !(self.lifecycle.is_shutting_down() && self.policy.is_large());
        // The secondary is up to two epochs ahead if their acks were lost. Their output is released with the next epoch.
        let acked = self.output.acked_epoch();
        (ours && (acked..=acked + 2).contains(&replica.epoch)).then_some(replica.epoch)
    }

    fn begin_initial_sync(&mut self, engine: &Engine<P>, welcome: &Welcome) -> Result<(), Failure> {
        self.guest.track().map_err(Failure::Tracking)?;
        tracing::info!(
            node = welcome.node,
            generation = self.generation,
            "starting initial sync"
        );
        self.capture.mark_all_pending();
        self.output.forget_peer_disks();
        self.peer.replica_holder = Some(welcome.engine_id);
        if !is_injected(Fault::StaleOutdateNotice) {
            self.peer.outdated = None;
        }
        self.lifecycle.begin_initial_sync();
        self.sync_rejection = None;
        if let Some(link) = &mut self.peer.link {
            let link_bytes = link.outgoing.bytes_encoded();
            let pages = self.capture.staging().pages();
            let (compression, now) = (engine.tuning.compression, engine.now());
            let is_alone = engine.spec.supervisor.is_none();
            let initial_sync = InitialSync::new(is_alone, pages, compression, link_bytes, now);
            self.initial_sync = Some(initial_sync);
            link.encoder().control(
                ControlKind::SyncBegin,
                self.generation,
                self.output.acked_epoch() + 1,
                &[],
            );
        }
        self.flush_link();
        Ok(())
    }

    /// Writes queued data without blocking. Only records an error, so that the link never ends in the middle of an operation.
    pub(in crate::role::primary) fn flush_link(&mut self) {
        if let Some(link) = self.peer.sender() {
            self.peer.failure = link.flush(self.capture.staging().body()).err();
        }
    }

    /// Blocks until all queued data is written.
    pub(in crate::role::primary) fn flush_link_now(
        &mut self,
        engine: &Engine<P>,
    ) -> Result<(), LinkError> {
        let link = self.peer.link.as_mut().ok_or(LinkError::Closed)?;
        let timeout = self
            .peer
            .ack_timeout
            .write_timeout(engine.spec.ack_timeout());
        link.flush_all(
            self.capture.staging().body(),
            timeout,
            &engine.clock,
            || {
                engine.shared_status.beat();
            },
        )
    }

    /// Performs non-blocking I/O on the link, and handles the received frames. Closes the link if it has failed.
    pub(in crate::role::primary) fn serve_link(&mut self, engine: &mut Engine<P>) {
        self.flush_link();
        let written = self.peer.failure.take().map_or(Ok(()), Err);
        // Read even after a failed write. The secondary may have sent an outdate notice, which permits solo mode.
        let filled = match &mut self.peer.link {
            Some(link) => link.fill(),
            None => return,
        };
        // Frames received before the disconnection are still valid.
        let taken = loop {
            match self.handle_frame(engine) {
                Ok(true) => {}
                Ok(false) => break Ok(()),
                Err(error) => break Err(error),
            }
        };
        if let Err(error) = taken.and(written).and(filled) {
            self.close_link(engine, Some(&error));
            if let (Mode::Replicated, Some(proof)) = (self.output.mode(), self.peer.outdated) {
                let generation = proof.generation();
                engine.events.send(Event::PeerOutdated { generation });
            }
        }
    }

    fn handle_frame(&mut self, engine: &mut Engine<P>) -> Result<bool, LinkError> {
        let Some(link) = &mut self.peer.link else {
            return Ok(false);
        };
        let Some(frame) = link.reader.next()? else {
            return Ok(false);
        };
        let header = frame.header;
        match header.kind {
            FrameKind::Ack => self.handle_ack(engine, &header)?,
            FrameKind::Matched => {
                let count = decode_count(frame.payload);
                self.handle_matched(engine, &header, count)?;
            }
            FrameKind::Unmatched => {
                let unmatched = decode_unmatched(frame.payload);
                self.handle_unmatched(engine, &header, unmatched)?;
            }
            FrameKind::TrialResult => {
                let result = TrialResult::from_payload(frame.payload)?;
                self.handle_test_restore_result(engine, &header, result)?;
            }
            FrameKind::HandoverAck => self.handle_handover_ack(&header)?,
            FrameKind::EndAck => self.handle_end_ack(engine, &header)?,
            FrameKind::OutdateNotice => {
                self.handle_outdate_notice(&header);
                return Err(LinkError::Closed);
            }
            FrameKind::DiskMarks => {
                let marked = decode_marks(frame.payload);
                self.handle_dirty_bitmap(marked)?;
            }
            FrameKind::DiskCopied => self.guest.disks().confirm(),
            FrameKind::DiskStored => self.handle_disk_stored(engine, header.epoch),
            FrameKind::DriveChangeResult => {
                self.drive_changes.note_result(header.epoch, frame.payload);
            }
            FrameKind::Prepared => {
                if let Some(demotion) = &mut self.demotion {
                    demotion.role_reversal.note_tracked();
                }
            }
            // The former primary forwarded this packet. It is dropped if the guest's queue is full.
            FrameKind::Input => {
                self.guest.deliver(frame.payload)?;
            }
            FrameKind::Heartbeat => {
                if (header.generation, header.epoch) == (self.generation, self.output.acked_epoch())
                {
                    self.peer.ack_timeout.record_progress(engine.now());
                }
            }
            found => {
                return Err(LinkError::UnexpectedFrame {
                    found,
                    state: "this side is a primary",
                });
            }
        }
        Ok(true)
    }

    /// Handles an outdate notice: the secondary will never resume this generation.
    fn handle_outdate_notice(&mut self, header: &crate::wire::Header) {
        tracing::info!(
            generation = header.generation,
            "the secondary is stopping and has marked its replica outdated"
        );
        if let (Mode::Replicated, Some(proof)) = (
            self.output.mode(),
            PeerOutdated::from_frame(header, self.generation),
        ) {
            self.peer.outdated = Some(proof);
        }
    }

    /// Reacts to the `outcome` of a part's work, and to a power-off that the part has seen.
    pub(in crate::role::primary) fn settle(
        &mut self,
        engine: &mut Engine<P>,
        outcome: Result<(), Failure>,
    ) -> Result<(), Fatal> {
        self.finish_shutdown_if_solo(engine);
        match outcome {
            Ok(()) => {}
            Err(Failure::Fatal(fatal)) => return Err(fatal),
            Err(Failure::Link(error)) => self.close_link(engine, Some(&error)),
            Err(Failure::Sync(why)) => self.abort_initial_sync(engine, &why),
            // With a complete replica, a failover follows. Otherwise the guest keeps running, because it may be the only copy.
            Err(Failure::Tracking(error)) if self.peer.is_confirmed() => return Err(error.into()),
            Err(Failure::Tracking(error)) => {
                // The set of pending pages is unknown, so the replica cannot be reused.
                self.peer.forget_replica();
                let why = report::chain(&error);
                let why = format!("cannot build a replica: dirty-page tracking failed: {why}");
                self.abort_initial_sync(engine, &why);
            }
            // If QEMU recovers, only the initial sync is aborted, because the guest may be the only copy.
            Err(Failure::Save(error)) => {
                if self.guest.abort_save().is_err() {
                    return Err(error.into());
                }
                self.handle_events(engine);
                self.finish_shutdown_if_solo(engine);
                let why = report::chain(&error);
                let why = format!("cannot build a replica: failed to save the guest state: {why}");
                self.abort_initial_sync(engine, &why);
                self.resume_guest(engine)?;
            }
        }
        Ok(())
    }

    /// Aborts the initial sync and backs off before reconnecting. The guest keeps running.
    fn abort_initial_sync(&mut self, engine: &mut Engine<P>, why: &str) {
        let message = format!("{why} (retrying in {} s)", TEST_RESTORE_BACKOFF.as_secs());
        self.close_link(engine, None);
        engine.report_error(message);
        let (until, is_solo) = (engine.now() + TEST_RESTORE_BACKOFF, self.may_dial_others());
        self.peer.back_off(until, &engine.spec.peers, is_solo);
        self.publish_status(engine);
    }

    /// Ends the link and rolls back the operations in progress. Nothing else does. Reports the `error`, if the link has failed.
    /// If a replica may exist, output stays buffered (the frozen state).
    pub(in crate::role::primary) fn close_link(
        &mut self,
        engine: &mut Engine<P>,
        error: Option<&LinkError>,
    ) {
        let Some(link) = self.peer.take_link() else {
            return;
        };
        self.fail_in_flight(engine, link.sent_at_most());
        if self.initial_sync.take().is_some() {
            // A partial replica cannot be reused.
            self.peer.forget_replica();
        }
        self.comparison.lose_link();
        // Prefetched disk batches must not reach the next secondary, which counts the batches that it receives.
        self.guest.disks().end_sending();
        engine.publish_peer(false, None, None);
        self.fail_handover();
        self.lifecycle.lose_link();
        drop(link);
        // The roll-back may have returned the primary to solo mode.
        self.finish_shutdown_if_solo(engine);
        if let Some(error) = error {
            self.probe_disks();
            let (node, why) = (self.peer_name(), report::chain(error));
            let message = format!("the link to {node} was lost: {why}");
            // The secondary closes the old link when it accepts the new one.
            if self.peer.is_dialing() {
                tracing::info!("{message}");
            } else {
                engine.report_error(message);
            }
            self.publish_status(engine);
        }
    }
}
