//! The secondary's event loop. [`Secondary::step`] shows the order of events.

use std::time::Duration;

use super::follower::FOLLOWER_LOST;
use super::resync_request::{ResyncReason, ResyncRequest};
use super::role_reversal::forward;
use super::{Engine, Fatal, Next, Ports, Secondary, StepOutcome, Tracking, disks, ingress};
use crate::disk::{DiskReplicas, ServedRole, Storage};
use crate::guest::{Devices, RunControl};
use crate::limits::HEARTBEAT;
use crate::link::{Accept, LinkError};
use crate::role::replica::ReplicaState;
use crate::role::{Ready, RoleServices, Runtime};
use crate::support::report::ReasonCode;

impl<P: Ports> Secondary<P> {
    /// Runs one iteration of the event loop.
    ///
    /// # Errors
    /// [`Fatal`] if QEMU or its swtpm is lost.
    pub fn step(
        mut self: Box<Self>,
        engine: &mut Engine<P>,
        ready: Ready,
    ) -> Result<StepOutcome<P>, Fatal> {
        engine.shared_status.beat();

        // The primary and the replica.
        if ready.link {
            self.serve_link(engine);
        }
        self.answer_health_checks()?;
        self.report_durable(engine)?;
        // After a switchover, the peer is no longer a primary.
        if self.replica.state == ReplicaState::InSync {
            let sent = (self.references).answer_reads(self.replica.generation, &mut self.peer);
            self.settle(engine, sent);
        }
        self.repair_disks(engine);
        self.advance_follower(engine);
        let (guest, peer) = (&mut self.guest, &mut self.peer);
        let sent = (self.role_reversal).advance(engine, guest, &self.replica, peer);
        self.settle(engine, sent);
        let (guest, assembly, peer) = (&mut self.guest, &mut self.assembly, &mut self.peer);
        let sent = (self.drive_changes).advance(guest, assembly, self.replica.generation, peer);
        self.settle(engine, sent);
        let kept = self.peer.keep_alive(engine);
        self.settle(engine, kept);

        // What a promotion needs.
        self.serve_network(engine, ready)?;
        if (self.disks.open_until).is_some_and(|until| engine.now() >= until) {
            self.disks.close(self.guest.disks());
        }
        if ready.guest_exited {
            return Err(self.guest.exit_error().into());
        }
        if let Err(lost) = self.guest.check_helpers() {
            // This replica can never resume. The notice lets the primary continue unprotected without delay.
            if self.replica.is_complete() {
                self.peer.send_outdate_notice(engine, &self.replica);
            }
            return Err(lost.into());
        }

        // Connections and the supervisor.
        if ready.commands {
            while let Some(caller) = engine.listener.caller() {
                if let Some(caller) = self.handle_connection(engine, caller) {
                    self.close_link(engine, Some(&LinkError::Replaced));
                    self.discard_replica();
                    self.publish_status(engine);
                    engine.handle_memory();
                    return Ok(StepOutcome::Leave(Next::Secondary(Some(caller))));
                }
            }
            if let Some(verdict) = self.test_restore.poll() {
                let code = verdict.1.is_some().then_some(ReasonCode::RestoreFailed);
                let sent = self.finish_test_restore(engine, verdict, code);
                self.settle(engine, sent);
            }
            while let Ok(order) = engine.commands.try_recv() {
                match self.dispatch(engine, order)? {
                    StepOutcome::Stay(secondary) => self = secondary,
                    leave @ StepOutcome::Leave(_) => return Ok(leave),
                }
            }
        }
        Ok(StepOutcome::Stay(self))
    }

    /// Reports durable writes to the primary. A write error invalidates the replica but never stops the guest.
    fn report_durable(&mut self, engine: &Engine<P>) -> Result<(), Fatal> {
        let (disks, is_complete) = (self.guest.disks(), self.replica.is_complete());
        if is_complete && !self.peer.is_connected() {
            // This may be the only copy of the guest. Keep it; a promotion checks whether the disks can be recovered.
            return Ok(());
        }
        // Replace a storage daemon that has died between two epochs. The next write would otherwise cost the replica. A
        // promotion starts its own daemons.
        if is_complete && self.disks.open_until.is_none() {
            disks.reopen_lost_replicas();
        }
        let generation = self.replica.generation;
        let sent = match disks.stored() {
            Ok(stored) => (self.disks).report(engine, disks, stored, generation, &mut self.peer),
            // The outdate notice lets the primary continue unprotected without delay.
            Err(lost) if is_complete => {
                disks::forget_changes(disks);
                self.peer.send_outdate_notice(engine, &self.replica);
                return Err(lost.into());
            }
            // The result of a test restore also rejects an initial sync for other reasons.
            Err(lost) => {
                let why = disks::explain(engine, &lost);
                let code = lost.code().or(Some(ReasonCode::DiskFailing));
                self.finish_test_restore(engine, (self.replica.epoch + 1, Some(why)), code)
            }
        };
        self.settle(engine, sent);
        Ok(())
    }

    /// Reports read errors of the disk replicas, and requests the resync that repairs them.
    fn repair_disks(&mut self, engine: &Engine<P>) {
        // A resync must not interrupt a switchover or a drive change. A follower that is ahead needs the next checkpoint.
        let may_resync = self.replica.state == ReplicaState::InSync
            && self.peer.is_connected()
            && self.role_reversal.tracking == Tracking::Off
            && !self.drive_changes.is_active()
            && !self.comparison.is_ahead();
        if (self.disk_repair).check(engine, self.guest.disks(), may_resync) {
            let reason = ResyncReason::UnreadableDisk;
            let request = ResyncRequest::new(reason, self.replica.generation, engine.now());
            self.resync_request = Some(request);
            self.close_link(engine, Some(&LinkError::UnreadableDisk));
        }
    }

    fn advance_follower(&mut self, engine: &Engine<P>) {
        if self.comparison.following.is_none() {
            return;
        }
        let (is_stored, peer) = (self.disks.is_stored(), &mut self.peer);
        let sent = (self.comparison).advance(engine, &self.guest, &self.replica, is_stored, peer);
        self.settle(engine, sent);
        if self.comparison.is_lost() && !self.peer.is_connected() {
            engine.report_replication_error(format!("{FOLLOWER_LOST}; discarding the replica"));
            self.discard_replica();
            self.publish_status(engine);
        }
        self.comparison.apply_settings(engine);
        self.comparison.publish(engine);
    }

    /// Forwards, buffers or drops inbound packets.
    fn serve_network(&mut self, engine: &mut Engine<P>, ready: Ready) -> Result<(), Fatal> {
        if ready.inbound && self.is_forwarding(engine) {
            let (replica, peer) = (&mut self.replica, &mut self.peer);
            ingress::read_inbound(engine, |packet| forward(replica, peer, packet))?;
            self.serve_link(engine);
        } else if ready.inbound {
            let buffer = &mut self.ingress_buffer;
            ingress::read_inbound(engine, |packet| buffer.take(packet, engine.now()))?;
        }
        if !self.is_forwarding(engine) {
            engine.egress.set_active(false);
        }
        if self.replica.is_complete() && self.ingress_buffer.start_if_due(engine.now()) {
            ingress::flush_bridges(engine);
        }
        Ok(())
    }

    fn is_forwarding(&mut self, engine: &Engine<P>) -> bool {
        (self.role_reversal).is_forwarding(&self.replica, &self.peer, engine.now())
    }
}

impl<P: Runtime> Secondary<P> {
    /// Runs until promoted or stopped.
    ///
    /// # Errors
    /// [`Fatal`] if QEMU is lost.
    pub fn run(self, engine: &mut Engine<P>) -> Result<Next<P>, Fatal> {
        let mut secondary = Box::new(self);
        let mut services =
            (engine.ports).start_services(&engine.spec, &secondary.guest, ServedRole::Secondary);
        loop {
            let ready = secondary.wait(engine)?;
            services.serve_open_request(&secondary.guest, secondary.replica.is_complete());
            match secondary.step(engine, ready)? {
                StepOutcome::Stay(same) => secondary = same,
                StepOutcome::Leave(next) => return Ok(next),
            }
            let commits = secondary.replica.epoch + secondary.comparison.matched_packets();
            services.tune_cpus(&engine.spec, &secondary.guest, commits);
            services.release_memory_if_quiet(|| secondary.assembly.release_unused());
        }
    }

    fn wait(&self, engine: &Engine<P>) -> Result<Ready, Fatal> {
        let link = self
            .peer
            .connection
            .as_ref()
            .map(|connection| &connection.link);
        let (follower, follower_timeout) = self.comparison.interest();
        let timeout = (self.poll_timeout(engine)).min(follower_timeout.unwrap_or(Duration::MAX));
        (engine.ports).wait_as_secondary(&self.guest, follower, link, &engine.egress, timeout)
    }

    fn poll_timeout(&self, engine: &Engine<P>) -> Duration {
        if matches!(self.role_reversal.tracking, Tracking::Beginning { .. }) {
            return Duration::ZERO;
        }
        let now = engine.now();
        let until_silence = self
            .ingress_buffer
            .time_until_start(now)
            .filter(|_| self.replica.is_complete());
        let until_look = (self.peer.connection.as_ref())
            .map(|connection| connection.link.next_check().saturating_duration_since(now));
        [until_silence, until_look]
            .into_iter()
            .flatten()
            .fold(HEARTBEAT, Duration::min)
    }
}
