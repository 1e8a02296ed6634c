//! Promotion. A hot promotion resumes a complete replica, and a cold promotion boots the guest from its disks.

use super::checks::{Refusal, refuse_hot};
use super::role_reversal::ReplicaHolder;
use super::{Engine, Fatal, Next, Ports, PrimaryBuffers, Secondary, Tracking};
use crate::control::messages::PromotionTimes;
use crate::control::{ErrorCode, PromoteMode, ReplyHandle};
use crate::disk::{DiskReplicas, Storage};
use crate::guest::{Devices, Drives, GuestError, Memory, Network, RunControl, Vm};
use crate::release::{Promoted, Solo};
use crate::role::Primary;
use crate::role::primary::{PeerReplica, PrimaryInit};
use crate::role::replica::ReplicaState;
use crate::support::fault::{Fault, is_injected};
use crate::support::report;

impl<P: Ports> Secondary<P> {
    /// The first step of a hot promotion: disconnects the old primary and takes over the disks.
    pub(super) fn prepare_hot(
        &mut self,
        engine: &Engine<P>,
        generation: u64,
        connections: Option<u64>,
    ) -> Refusal {
        let (holder, percent) = (
            self.role_reversal.holder.as_ref(),
            self.progress(engine.now()).percent,
        );
        let refusal = refuse_hot(
            engine,
            &self.replica,
            holder,
            percent,
            generation,
            connections,
        );
        if refusal.is_some() {
            return refusal;
        }
        let loads_state = !self.comparison.is_ahead() && !self.replica.ended;
        if loads_state && self.replica.is_device_state_damaged() {
            return Some((ErrorCode::ReplicaIncomplete, self.discard_damaged(engine)));
        }
        // The old primary may be resizing a shared image.
        if self.disks.uses_journal() && self.drive_changes.is_active() {
            let message = "no failover journal is possible, because a drive change was in progress";
            return Some((ErrorCode::DiskUnavailable, message.to_owned()));
        }
        // After a switchover the link stays open to carry forwarded packets.
        if self.replica.state != ReplicaState::HandedOver {
            // A promotion abandons a role reversal that is only prepared.
            self.role_reversal.tracking = Tracking::Off;
            self.close_link(engine, None);
        }
        let (disks, replica, peer) = (self.guest.disks(), &mut self.replica, &mut self.peer);
        (self.comparison.prepare_promotion())
            .or_else(|| self.disks.take_over(engine, disks, replica, peer))
    }

    /// Discards a replica whose device state has changed in this node's RAM. It could corrupt the guest. Returns the reason.
    fn discard_damaged(&mut self, engine: &Engine<P>) -> String {
        engine.report_mismatch(None, 1);
        self.close_link(engine, None);
        self.discard_replica();
        self.publish_status(engine);
        let node = &engine.spec.node;
        format!("the replica's device state was damaged in memory: test the RAM of {node}")
    }

    pub(super) fn promote_hot(
        mut self,
        engine: &mut Engine<P>,
        generation: u64,
        reply: ReplyHandle,
    ) -> Result<Next<P>, Fatal> {
        engine.egress.set_active(true);
        let awaits_replay = self.defer_replay_if_locked();
        if self.comparison.is_ahead() {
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
        let is_kept =
            self.role_reversal.holder.is_some() && !is_injected(Fault::IgnoreSourceReplica);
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
        if !awaits_replay && (!is_kept || self.replica.state != ReplicaState::HandedOver) {
            self.send_unreleased(engine, promotion);
        }
        self.guest.announce()?;
        self.guest.resume()?;
        self.serve_link(engine);
        if permit.is_some() {
            self.peer.connection = None;
        }
        let [latest, earlier] = &self.replica.inputs;
        let mut buffered = 0;
        let is_inbound = |packet: &&[u8]| !engine.egress.is_from_guest(packet);
        for packet in earlier.iter().chain(latest.iter()).filter(is_inbound) {
            self.guest.deliver(packet).map_err(Fatal::Network)?;
        }
        for packet in self.ingress_buffer.recent(engine.now()).filter(is_inbound) {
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
        let primary = match (permit, self.role_reversal.holder.take()) {
            (Some(permit), _) if awaits_replay => {
                let unsent = &self.replica.unreleased;
                Primary::begin_with_backlog(engine, self.guest, permit, unsent, beginning)
            }
            (Some(permit), _) => Primary::begin(engine, self.guest, permit, beginning),
            (None, Some(ReplicaHolder { generation, node })) => {
                let (link, kernel) = match self.peer.connection.take() {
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

    /// Lets the guest resume although its disks are still locked. Returns true if they lack writes of the last epoch. Output
    /// must then wait, because it can confirm those writes (I6).
    fn defer_replay_if_locked(&self) -> bool {
        let (disks, last) = (self.guest.disks(), &self.replica.writes);
        let is_deferred = disks.is_locked() && !self.replica.ended;
        if is_deferred {
            disks.defer_replay(last.clone());
        }
        // An epoch can contain only a flush. That needs no wait, because all earlier epochs are durable.
        is_deferred && last.bytes() > 0
    }

    /// Promotes the follower, whose state is the only one that covers the matched output.
    ///
    /// The former primary holds no replica, even if it has prepared a role reversal. It offers the guest only after a final
    /// checkpoint, and that would have superseded the follower.
    fn promote_follower(
        mut self,
        engine: &mut Engine<P>,
        generation: u64,
        reply: ReplyHandle,
    ) -> Result<Next<P>, Fatal> {
        let started = engine.now();
        let follower = self.comparison.take_promotable();
        let follower = follower.expect("prepare_promotion has found the follower");
        self.guest.cancel_change();
        if let Err(error) = follower.vm.replace(&mut self.guest) {
            reply.error(ErrorCode::EngineFailed, report::chain(&error));
            return Err(error.into());
        }
        self.guest.announce()?;
        self.guest.resume()?;
        let buffered = self.ingress_buffer.recent(engine.now());
        let buffered = buffered.filter(|packet| !engine.egress.is_from_guest(packet));
        let queries = engine.egress.membership_queries();
        let inputs = follower.inputs.waiting().chain(buffered);
        for packet in inputs.chain(queries.iter().map(Vec::as_slice)) {
            self.guest.deliver(packet).map_err(Fatal::Network)?;
        }
        self.guest.start_vnc();
        let total = engine.now().saturating_duration_since(started);
        let total = u64::try_from(total.as_micros()).unwrap_or(u64::MAX);
        engine.promotion = Some(PromotionTimes { load: 0, total });
        tracing::info!(
            generation,
            from_epoch = self.replica.epoch,
            replayed = follower.unsent.len(),
            "promoted the follower"
        );
        let beginning = PrimaryInit {
            fingerprint: self.fingerprint,
            primary_buffers: self.primary_buffers,
        };
        let permit = Solo::promoted(Promoted::ordered(generation));
        let primary =
            Primary::begin_with_backlog(engine, self.guest, permit, &follower.unsent, beginning);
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
        self.peer.connection = None;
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
        engine.egress.set_addresses(&[]);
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
    let guest = engine.ports.start_cold(&engine.spec, waiting)?;
    guest.disks().record_boot()?;
    Ok(guest)
}
