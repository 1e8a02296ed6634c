//! Promotion. A hot promotion resumes a complete replica, and a cold promotion boots the guest from its disks.

use std::sync::Arc;

use super::super::PrimaryBuffers;
use super::super::primary::{PeerReplica, PrimaryInit};
use super::super::replica::ReplicaState;
use super::super::{Engine, Fatal, Next, Ports, Primary};
use super::Secondary;
use super::role_reversal::{ReplicaHolder, Tracking};
use crate::control::messages::PromotionTimes;
use crate::control::{ErrorCode, PromoteMode, ReplyHandle};
use crate::disk::{DiskReplicas, OtherHolders, Storage, Writes};
use crate::fault::{Fault, is_injected};
use crate::guest::{Devices, Drives, GuestError, Memory, Network, RunControl, Vm};
use crate::limits::{DISK_IO_TIMEOUT, PROMOTION_TIMEOUT};
use crate::release::{Promoted, Solo};
use crate::report;

impl<P: Ports> Secondary<P> {
    pub(super) fn refuse_hot(
        &self,
        engine: &Engine<P>,
        generation: u64,
        known_connections: Option<u64>,
    ) -> Option<(ErrorCode, String)> {
        let is_known = known_connections.is_none_or(|known| known == engine.connections());
        if !is_known && !is_injected(Fault::StaleEarlyResume) {
            let message = format!(
                "promotion cancelled: a primary of {} has connected since the request",
                engine.spec.resource
            );
            return Some((ErrorCode::PeerIsPrimary, message));
        }
        if !self.replica.is_complete() && !is_injected(Fault::PromoteAnything) {
            let how_far = match self.replica.state {
                ReplicaState::Receiving => {
                    format!("receiving, {}%", self.progress(engine.now()).percent)
                }
                _ => "empty".to_owned(),
            };
            let message = format!(
                "the replica of {} on {} is not complete ({how_far}); wait for the initial sync",
                engine.spec.resource, engine.spec.node
            );
            return Some((ErrorCode::ReplicaIncomplete, message));
        }
        if let Some(ReplicaHolder {
            generation: due, ..
        }) = self.replica_holder
            && generation != due
        {
            let message = format!(
                "the switchover requires generation {due}, not {generation}: the former primary holds a replica for it"
            );
            return Some((ErrorCode::StaleGeneration, message));
        }
        (generation <= self.replica.generation).then(|| {
            let message = format!(
                "generation {generation} is not above the replica's generation {}",
                self.replica.generation
            );
            (ErrorCode::StaleGeneration, message)
        })
    }

    /// Opens the disks and replays the last epoch's writes, as the first step of a promotion. The disks stay open for a
    /// limited time. On failure, returns the reason and leaves the replica intact.
    pub(super) fn take_over_disks(&mut self, engine: &Engine<P>) -> Option<(ErrorCode, String)> {
        self.cut_link(engine);
        let refusal = self.prepare_follower();
        if refusal.is_some() || self.disks_until.is_some() {
            return refusal;
        }
        let forgotten = is_injected(Fault::ForgetWrites).then(Writes::default);
        let last = forgotten.as_ref().unwrap_or(&self.replica.writes);
        // In a switchover, the former primary would time out during a key derivation.
        let mut connection = self.link.take();
        let refusal = self.open_disks(engine, last, OtherHolders::Gone, &mut || {
            if let Some(connection) = &mut connection {
                connection.link.send_heartbeat(engine.now());
            }
        });
        self.link = connection;
        if refusal.is_none() {
            self.replica.writes = Arc::default();
            let has_copies = self.guest.disks().copies() > 0;
            self.stored_epoch = has_copies.then_some(self.replica.epoch);
            self.disks_until = Some(engine.now() + PROMOTION_TIMEOUT);
        }
        refusal
    }

    /// Disconnects the old primary. After a switchover the link stays open to carry forwarded packets.
    fn cut_link(&mut self, engine: &Engine<P>) {
        if self.replica.state != ReplicaState::HandedOver && self.link.take().is_some() {
            self.assembly.abandon();
            self.tracking = Tracking::Off;
            self.interrupt_drive_change();
            engine.publish_peer(false, None, None);
        }
    }

    /// Closes the disks after an abandoned promotion, so that another host can open them.
    pub(super) fn close_disks(&mut self) {
        if self.disks_until.take().is_some() {
            self.guest.disks().close();
        }
    }

    /// Checks that the disks can be opened before a cold start changes anything.
    pub(super) fn refuse_disks(&self, engine: &Engine<P>) -> Option<(ErrorCode, String)> {
        let refusal = self.open_disks(engine, &Writes::default(), OtherHolders::Live, &mut || ());
        if refusal.is_none() {
            self.guest.disks().close();
        }
        refusal
    }

    fn open_disks(
        &self,
        engine: &Engine<P>,
        last: &Writes,
        others: OtherHolders,
        on_wait: &mut dyn FnMut(),
    ) -> Option<(ErrorCode, String)> {
        engine.shared_status.beat_ahead(DISK_IO_TIMEOUT);
        let taken_over = self
            .guest
            .disks()
            .take_over_reporting(last, others, on_wait);
        engine.shared_status.beat();
        let error = taken_over.err()?;
        let message = format!(
            "{} cannot open the disks of {}: {}",
            engine.spec.node,
            engine.spec.resource,
            report::chain(&error)
        );
        // Prefer a retryable error, because a failed promotion would destroy the last copy of the guest.
        let code = if others == OtherHolders::Gone || error.is_transient() {
            ErrorCode::DiskUnavailable
        } else {
            ErrorCode::EngineFailed
        };
        Some((code, message))
    }

    pub(super) fn refuse_cold(&self, engine: &Engine<P>) -> Option<(ErrorCode, String)> {
        if let Some(connection) = &self.link {
            let message = format!(
                "cannot cold-start: {} is already running {}",
                connection.node, engine.spec.resource
            );
            return Some((ErrorCode::PeerIsPrimary, message));
        }
        self.replica.is_complete().then(|| {
            let message =
                "cannot cold-start: this node has a complete replica; use a hot promotion"
                    .to_owned();
            (ErrorCode::WrongRole, message)
        })
    }

    pub(super) fn promote_hot(
        mut self,
        engine: &mut Engine<P>,
        generation: u64,
        reply: ReplyHandle,
    ) -> Result<Next<P>, Fatal> {
        engine.egress.set_active(true);
        if self.is_follower_ahead() {
            return self.promote_follower(engine, generation, reply);
        }
        if self.replica.ended {
            return Ok(self.promote_powered_off(engine, generation, reply));
        }
        let started = engine.now();
        let captured = self
            .replica
            .captured
            .expect("a complete replica has a capture time");
        let gap = started.saturating_duration_since(captured.at);
        // If the former primary holds a replica, new output must wait for its acks. That includes the writes of the load.
        let is_kept = self.replica_holder.is_some() && !is_injected(Fault::IgnoreSourceReplica);
        if is_kept {
            self.guest.disks().hold();
        }
        if let Err(error) = self.guest.load(&self.replica.device_state, captured) {
            reply.error(ErrorCode::EngineFailed, report::chain(&error));
            return Err(error.into());
        }
        let load = engine.now().saturating_duration_since(started);
        let promotion = Promoted::ordered(generation);
        let permit = (!is_kept).then(|| Solo::promoted(promotion));
        // In a completed role reversal, the former primary has already released all output.
        if !is_kept || self.replica.state != ReplicaState::HandedOver {
            self.send_unreleased(engine, promotion);
        }
        self.guest.announce()?;
        self.guest.resume()?;
        self.serve_link(engine);
        if permit.is_some() {
            self.link = None;
        }
        let [latest, earlier] = &self.replica.inputs;
        let mut buffered = 0;
        for packet in earlier.iter().chain(latest.iter()) {
            self.guest.deliver(packet).map_err(Fatal::Network)?;
        }
        for packet in self.ingress_buffer.recent(engine.now()) {
            self.guest.deliver(packet).map_err(Fatal::Network)?;
            buffered += 1;
        }
        for packet in engine.egress.membership_queries() {
            self.guest.deliver(&packet).map_err(Fatal::Network)?;
        }
        self.guest.start_vnc();
        self.guest.cancel_change();
        let micros =
            |duration: std::time::Duration| u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        engine.promotion = Some(PromotionTimes {
            load: micros(load),
            total: micros(engine.now().saturating_duration_since(started)),
        });
        tracing::info!(
            generation,
            from_epoch = self.replica.epoch,
            replayed = self.replica.unreleased.len(),
            inputs = latest.len() + earlier.len(),
            strays = buffered,
            ?gap,
            host_clocks_agree = self.replica.clocks.agree(),
            "promoted"
        );
        let beginning = PrimaryInit {
            fingerprint: self.fingerprint,
            primary_buffers: self.primary_buffers,
        };
        let primary = match (permit, self.replica_holder.take()) {
            (Some(permit), _) => Primary::begin(engine, self.guest, permit, beginning),
            (None, Some(ReplicaHolder { generation, node })) => {
                let (link, kernel) = match self.link.take() {
                    Some(connection) => (Some(connection.link), connection.kernel),
                    None => (None, None),
                };
                let kept = PeerReplica {
                    generation,
                    holder: self.replica.primary_engine_id,
                    node,
                    kernel,
                    link,
                };
                Primary::begin_protected(engine, self.guest, kept, beginning)
            }
            // The former primary has just sent an outdate notice. The resumed guest has released no output yet.
            (None, None) => {
                let permit = Solo::promoted(promotion);
                self.guest.disks().enable_write_through(&permit);
                Primary::begin(engine, self.guest, permit, beginning)
            }
        };
        reply.promoted(PromoteMode::Hot);
        Ok(Next::Primary(Box::new(primary)))
    }

    /// Replays acknowledged output that the primary may not have released.
    fn send_unreleased(&self, engine: &mut Engine<P>, permit: Promoted) {
        if !is_injected(Fault::NoReplay) {
            engine.egress.replay(permit, &self.replica.unreleased);
        }
    }

    /// Promotes the replica of a guest that had already powered off. Replays its final output and completes the
    /// shutdown.
    fn promote_powered_off(
        mut self,
        engine: &mut Engine<P>,
        generation: u64,
        reply: ReplyHandle,
    ) -> Next<P> {
        self.link = None;
        let promotion = Promoted::ordered(generation);
        self.send_unreleased(engine, promotion);
        tracing::info!(
            generation,
            from_epoch = self.replica.epoch,
            replayed = self.replica.unreleased.len(),
            "promoted, but the guest had already powered off"
        );
        let beginning = PrimaryInit {
            fingerprint: self.fingerprint,
            primary_buffers: self.primary_buffers,
        };
        let permit = Solo::promoted(promotion);
        let primary = Primary::begin_ended(engine, self.guest, permit, beginning);
        reply.promoted(PromoteMode::Hot);
        Next::Primary(Box::new(primary))
    }

    pub(super) fn promote_cold(
        self,
        engine: &mut Engine<P>,
        generation: u64,
        reply: ReplyHandle,
    ) -> Result<Next<P>, Fatal> {
        engine.handle_memory();
        let sized_for = self.guest.pages();
        let mut guest = match start_configured(engine, self.guest) {
            Ok(guest) => guest,
            Err(error) => {
                reply.error(ErrorCode::EngineFailed, report::chain(&error));
                return Err(error.into());
            }
        };
        // The QEMU binary may have been upgraded since the secondary started.
        let fingerprint = guest.fingerprint(&engine.spec)?;
        let primary_buffers = if guest.pages() == sized_for {
            self.primary_buffers
        } else {
            let hold_bytes = engine.spec.limits.hold_bytes;
            PrimaryBuffers::new(engine.sizes, hold_bytes, guest.pages()).map_err(Fatal::Staging)?
        };
        guest.resume()?;
        guest.start_vnc();
        let permit = Solo::cold_start(generation);
        let beginning = PrimaryInit {
            fingerprint,
            primary_buffers,
        };
        let primary = Primary::begin(engine, guest, permit, beginning);
        reply.promoted(PromoteMode::Cold);
        Ok(Next::Primary(Box::new(primary)))
    }
}

/// Starts QEMU for a cold boot. This node's configuration replaces the definition of the previous guest.
fn start_configured<P: Ports>(engine: &mut Engine<P>, waiting: P::Vm) -> Result<P::Vm, GuestError> {
    if let Some(machine) = engine.ports.configured_machine()? {
        engine.spec.machine = machine;
    }
    engine.handle_memory();
    engine.ports.start_cold(&engine.spec, waiting)
}
