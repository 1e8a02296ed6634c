//! Dispatches the frames received from the primary.

use std::sync::Arc;

use super::resync_request::{ResyncReason, ResyncRequest};
use super::test_restore::Verdict;
use super::{Connection, Engine, Ports, Secondary, TestRestoreStage, drive_change};
use crate::compare::Reason;
use crate::control::messages::Subsystem;
use crate::disk::{DiskReplicas, Storage};
use crate::guest::{Devices, Memory, Ram, TestRestore};
use crate::link::LinkError;
use crate::role::host_clocks::Arrival;
use crate::role::replica::ReplicaState;
use crate::support::fault::{Fault, is_injected};
use crate::support::report::ReasonCode;
use crate::wire::disk_copies::decode_copies;
use crate::wire::scrub::decode_request;
use crate::wire::{
    Committed, ControlKind, FrameKind, Header, Sources, Step, TrialResult, Violation, addresses,
};

/// Rejects frames that are invalid in this state. After a switchover, the old primary cannot send guest state. An
/// initial sync cannot use an older generation than the connection's.
fn check_frame_allowed(
    state: ReplicaState,
    generation: u64,
    found: &Header,
) -> Result<(), LinkError> {
    let allowed_after_switchover = matches!(
        found.kind,
        FrameKind::Input | FrameKind::Heartbeat | FrameKind::OutdateNotice
    );
    let state = if state == ReplicaState::HandedOver && !allowed_after_switchover {
        "the guest has been handed over to this side"
    } else if found.kind == FrameKind::SyncBegin && found.generation < generation {
        "the connection has a newer generation"
    } else {
        return Ok(());
    };
    Err(LinkError::unexpected(found.kind, state))
}

/// Parses the generation of a role reversal. Any other payload is a protocol error.
fn read_generation(found: FrameKind, payload: &[u8]) -> Result<u64, LinkError> {
    let bytes = <[u8; 8]>::try_from(payload)
        .map_err(|_| LinkError::unexpected(found, "its payload is not an 8-byte generation"))?;
    Ok(u64::from_le_bytes(bytes))
}

/// Adds an entry of the primary's change record to the local one.
fn import_changes(disks: &impl Storage, header: &Header, entry: &[u8]) -> Result<(), LinkError> {
    let added = disks.with_changes(|record, _| record.import(header.generation, entry));
    let state = "its change record is invalid";
    added.ok_or(LinkError::unexpected(header.kind, state))
}

impl<P: Ports> Secondary<P> {
    /// Performs non-blocking I/O on the link, and handles the received frames. Closes the link if it has failed.
    pub(super) fn serve_link(&mut self, engine: &Engine<P>) {
        let handled = self.handle_frames(engine);
        self.settle(engine, handled);
    }

    fn handle_frames(&mut self, engine: &Engine<P>) -> Result<(), LinkError> {
        let Some(link) = self.peer.link() else {
            return Ok(());
        };
        link.flush(&[])?;
        // Frames received before a disconnection are still valid, so handle them before reporting the error.
        let filled = link.fill();
        if matches!(filled, Ok(true)) {
            self.ingress_buffer.record_traffic(engine.now());
        }
        while self.handle_frame(engine)? {}
        filled.map(|_| ())
    }

    /// Handles one frame. Returns false if none is available.
    #[expect(clippy::too_many_lines, reason = "one arm for each kind of frame")]
    fn handle_frame(&mut self, engine: &Engine<P>) -> Result<bool, LinkError> {
        let Some(Connection {
            link,
            engine_id,
            generation,
            node,
            ..
        }) = self.peer.connection.as_mut()
        else {
            return Ok(false);
        };
        let Some(frame) = link.reader.next()? else {
            return Ok(false);
        };
        let header = frame.header;
        check_frame_allowed(self.replica.state, *generation, &header)?;
        if header.kind.is_transaction() || header.kind == FrameKind::SyncPages {
            (self.test_restore).check_frame(header.kind, self.replica.is_complete())?;
        }
        if header.kind.is_transaction() || header.kind == FrameKind::DiskCopy {
            let batch_bytes = self.disks.batch_bytes();
            if let Err(error) = self.memory.check(engine, &mut self.assembly, batch_bytes) {
                let request = ResyncRequest::new(ResyncReason::Memory, *generation, engine.now());
                self.resync_request = Some(request);
                return Err(error);
            }
        }
        match header.kind {
            kind if kind.is_transaction() => {
                if is_injected(Fault::ApplyBeforeCommit) && header.kind == FrameKind::Pages {
                    let pages = self.guest.pages() as u64;
                    self.replica
                        .apply_sync_pages(self.guest.ram_mut(), frame.payload, pages)?;
                }
                let read_ram = &|offset, into: &mut [u8]| self.guest.ram().copy_out(offset, into);
                let sources = (self.references.window()).map(|window| Sources { window, read_ram });
                let step = self.assembly.feed_with(&header, frame.payload, sources);
                if let Err(Violation::Reference(error)) = step {
                    let peer = &mut self.peer;
                    (self.references).note_failure(engine, error, header.generation, peer)?;
                }
                if step? == Step::Complete {
                    let settled = self.settle_drive_change(engine);
                    settled.inspect_err(|_| self.assembly.reject())?;
                    self.handle_transaction(engine, &header)?;
                }
            }
            FrameKind::SyncPages if self.replica.state == ReplicaState::Receiving => {
                let pages = self.guest.pages() as u64;
                let before = self.replica.sync_bytes >> 24;
                self.replica
                    .apply_sync_pages(self.guest.ram_mut(), frame.payload, pages)?;
                if self.replica.sync_bytes >> 24 != before {
                    self.publish_status(engine);
                }
            }
            FrameKind::Input => {
                self.replica.note_input(frame.payload);
                if (self.comparison.following.as_mut())
                    .is_some_and(|it| !it.push_input(frame.payload))
                {
                    (self.comparison).end(
                        &self.replica,
                        &mut self.peer,
                        Reason::Overflow.into(),
                    )?;
                }
            }
            FrameKind::Blocks => self.references.receive_blocks(engine, frame.payload)?,
            FrameKind::ReadRequest => {
                self.references
                    .start_read(engine, self.guest.disks(), frame.payload)?;
            }
            FrameKind::Follow => {
                let (comparison, replica) = (&mut self.comparison, &self.replica);
                let request = comparison.parse(replica, &header, frame.payload)?;
                if let Some(why) =
                    comparison.follow(engine, &self.guest, &self.fingerprint, &request)
                {
                    comparison.end(replica, &mut self.peer, why)?;
                }
            }
            FrameKind::Candidate => {
                if let Some(following) = &mut self.comparison.following {
                    following.offer(frame.payload);
                }
            }
            // The answer to a prompt lets TCP notice a lost ack.
            FrameKind::Heartbeat if header.generation != 0 => link.send_heartbeat_now(0, 1),
            FrameKind::Heartbeat => {}
            FrameKind::SyncBegin => {
                // The primary may have entered solo mode with a new generation since the handshake.
                *generation = header.generation;
                let primary = *engine_id;
                self.begin_initial_sync(engine, &header, primary)?;
            }
            FrameKind::DiskBegin if self.replica.state == ReplicaState::Receiving => {
                let copies = decode_copies(frame.payload).ok_or(LinkError::unexpected(
                    FrameKind::DiskBegin,
                    "its list of disks is truncated",
                ))?;
                self.guest.disks().receive(copies);
            }
            FrameKind::DiskCopy if self.replica.state == ReplicaState::Receiving => {
                self.disks.handle_copy(self.guest.disks(), frame.payload)?;
            }
            FrameKind::SyncPoint if frame.payload.len() == 1 => {
                (self.guest.disks()).accept_point(frame.payload[0], header.epoch);
            }
            FrameKind::DiskChanges if self.replica.is_complete() => {
                import_changes(self.guest.disks(), &header, frame.payload)?;
            }
            FrameKind::Addresses => {
                let invalid =
                    LinkError::unexpected(header.kind, "its list of addresses is invalid");
                (engine.egress).set_addresses(&addresses::decode(frame.payload).ok_or(invalid)?);
            }
            FrameKind::ScrubRequest if self.replica.is_complete() => {
                let pages = decode_request(frame.payload, self.guest.pages())
                    .ok_or(LinkError::unexpected(header.kind, "its range is invalid"))?;
                let digests: Vec<_> = self.hasher.digests(self.guest.ram(), &pages).collect();
                let (kind, payload) = (ControlKind::ScrubDigests, digests.as_flattened());
                (self.peer).send(|encoder| encoder.control(kind, header.generation, 0, payload))?;
            }
            FrameKind::TrialState => {
                let limit = engine.sizes.device_state_bytes;
                self.test_restore.append_state(frame.payload, limit)?;
            }
            FrameKind::Trial => {
                if let Some(verdict) = self.test_restore.begin(header.epoch)? {
                    self.finish_test_restore(engine, verdict, None)?;
                }
            }
            FrameKind::Handover if self.replica.can_be_handed_over(&header) => {
                let keeps = match frame.payload {
                    [] => None,
                    payload => Some(read_generation(header.kind, payload)?),
                };
                self.role_reversal.accept(&mut self.replica, node, keeps)?;
                self.confirm(engine, ControlKind::HandoverAck, &header)?;
            }
            FrameKind::Prepare if self.replica.state == ReplicaState::InSync => {
                let generation = read_generation(header.kind, frame.payload)?;
                (self.role_reversal).prepare(engine, &mut self.guest, generation);
            }
            FrameKind::DriveChange if self.replica.state == ReplicaState::InSync => {
                let (changes, guest, number) =
                    (&mut self.drive_changes, &mut self.guest, header.epoch);
                changes.cancel(guest, &mut self.assembly);
                if let Err(why) =
                    changes.prepare(engine, guest, &self.fingerprint, number, frame.payload)
                {
                    drive_change::send_result(
                        &mut self.peer,
                        self.replica.generation,
                        number,
                        &why,
                    )?;
                }
            }
            FrameKind::DriveChange => return Err(drive_change::unexpected(header.kind)),
            FrameKind::DriveChangeCommit => self.commit_drive_change(engine)?,
            FrameKind::DriveChangeCancel => {
                (self.drive_changes).cancel(&mut self.guest, &mut self.assembly);
            }
            // The former primary has discarded the replica that it retained.
            FrameKind::OutdateNotice if self.role_reversal.holder.take().is_some() => {
                self.publish_status(engine);
                return Err(LinkError::Closed);
            }
            FrameKind::End if header.generation == self.replica.generation => {
                // The guest powered off, so this replica must never resume.
                self.discard_replica();
                self.confirm(engine, ControlKind::EndAck, &header)?;
            }
            found => {
                return Err(LinkError::unexpected(found, "this side is a secondary"));
            }
        }
        Ok(true)
    }

    /// Invalidates the replica for an initial sync from the engine `primary`.
    fn begin_initial_sync(
        &mut self,
        engine: &Engine<P>,
        header: &Header,
        primary: uuid::Uuid,
    ) -> Result<(), LinkError> {
        self.assembly.expect(header.generation, header.epoch);
        self.replica.begin(header.generation, primary);
        self.comparison.following = None;
        self.settle_drive_change(engine)?;
        self.receiving_since = engine.now();
        self.test_restore = TestRestoreStage::prepare(engine, &self.guest);
        (self.disks).begin_resync(self.guest.disks(), header.generation, &mut self.peer)?;
        self.publish_status(engine);
        Ok(())
    }

    /// Verifies, acknowledges and applies a complete transaction.
    fn handle_transaction(&mut self, engine: &Engine<P>, header: &Header) -> Result<(), LinkError> {
        let Some(link) = self.peer.link() else {
            return Ok(());
        };
        let transaction = self.assembly.transaction().expect("the step was Complete");
        let arrival = Arrival {
            at: engine.now(),
            wall: engine.wall(),
        };
        let ram = self.guest.ram();
        let holds = |committed| self.replica.holds(ram, committed) || is_injected(Fault::StaleBase);
        let acknowledgement = match transaction.acknowledgement(holds) {
            Ok(acknowledgement) => acknowledgement,
            Err(base) => {
                self.reject_transaction(engine, base)?;
                return Err(LinkError::BaseMismatch { base });
            }
        };
        // A staged and verified transaction cannot fail to apply, so acknowledge it first.
        link.encoder().ack(acknowledgement);
        let sent = link.flush(&[]);
        let first = !self.replica.is_complete();
        for packet in transaction.packets() {
            engine.egress.observe(packet);
        }
        if let Some(following) = &mut self.comparison.following {
            following.supersede(transaction);
        }
        // Keep sending heartbeats while applying a large transaction.
        let meanwhile = || {
            engine.shared_status.beat();
            link.send_progress_heartbeat(engine.now(), header.generation, header.epoch);
        };
        self.replica
            .apply(self.guest.ram_mut(), transaction, arrival, meanwhile);
        self.replica.writes = Arc::new(self.assembly.reset());
        (self.disks).store_epoch(self.guest.disks(), &self.replica, first);
        if first {
            self.publish_status(engine);
        } else {
            let epoch = self.replica.epoch;
            let offset_s = self.replica.clocks.offset_s();
            (engine.shared_status)
                .update(|status| (status.epoch, status.clock_offset_s) = (epoch, offset_s));
        }
        // Report a send error last. The transaction must be applied even if the ack was lost.
        sent?;
        (self.references).offer(
            engine,
            self.guest.disks(),
            header.generation,
            &mut self.peer,
        )
    }

    /// Rejects a transaction whose `base` differs. The primary reconnects, and then sends its pages whole. Only a scrub can find
    /// further wrong pages, so the replica is discarded without one.
    fn reject_transaction(&mut self, engine: &Engine<P>, base: Committed) -> Result<(), LinkError> {
        self.assembly.reject();
        let page = match base {
            Committed::Page { page, .. } => Some(page),
            Committed::DeviceState { .. } => None,
        };
        engine.report_mismatch(page, 1);
        if page.is_some() && P::Vm::HAS_SCRUB {
            let (kind, generation) = (ControlKind::ScrubDigests, self.replica.generation);
            return (self.peer).send(|encoder| encoder.control(kind, generation, 0, &[]));
        }
        self.discard_replica();
        Ok(())
    }

    /// Sends a confirmation. Publishes the status first, because the confirmation may trigger an immediate status
    /// query.
    fn confirm(
        &mut self,
        engine: &Engine<P>,
        kind: ControlKind,
        header: &Header,
    ) -> Result<(), LinkError> {
        self.publish_status(engine);
        (self.peer).send(|encoder| encoder.control(kind, header.generation, header.epoch, &[]))
    }

    /// Sends the result of the test restore. A failure discards the replica.
    pub(super) fn finish_test_restore(
        &mut self,
        engine: &Engine<P>,
        (epoch, failure): Verdict,
        code: Option<ReasonCode>,
    ) -> Result<(), LinkError> {
        let generation = self.replica.generation;
        self.test_restore = TestRestoreStage::Passed;
        if let Some(why) = &failure {
            self.discard_replica();
            let node = &engine.spec.node;
            let cause = code.map(|code| code.on(node));
            engine.report(
                Subsystem::Replication,
                format!("{node} cannot host a replica: {why}"),
                cause,
            );
        } else {
            tracing::info!(generation, epoch, "{} passed", P::TestRestore::NAME);
        }
        if let Some(connection) = &mut self.peer.connection {
            // The primary will disconnect. That error must not replace this one in the status.
            connection.sync_rejected = failure.is_some();
        }
        let payload =
            (TrialResult { failure, code }.to_payload()).expect("the message is truncated to fit");
        let kind = ControlKind::TrialResult;
        (self.peer).send(|encoder| encoder.control(kind, generation, epoch, &payload))?;
        self.publish_status(engine);
        Ok(())
    }
}
