//! The secondary role: receives, acknowledges and applies transactions until it is promoted.

mod commands;
mod connection;
mod disks;
mod drive_change;
mod event_loop;
mod follower;
mod frames;
mod ingress;
mod machine;
mod promotion;
mod role_reversal;
mod test_restore;

use std::time::Instant;

use self::connection::Connection;
use self::drive_change::NextDrive;
use self::follower::Following;
use self::role_reversal::{ReplicaHolder, Tracking};
use self::test_restore::TestRestoreStage;
use super::buffers::PrimaryBuffers;
use super::ingress_buffer::IngressBuffer;
use super::refusals::Refusals;
use super::replica::{Replica, ReplicaState};
use super::{
    BufferSizes, Engine, Fatal, Next, PeerCaller, Ports, Ready, RoleStatus, SecondaryBuffers,
};
use crate::control::messages::{GuestState, SyncProgress};
use crate::control::{ReplyHandle, Role};
use crate::disk::{Storage, Writes};
use crate::guest::{Devices, Memory, Ram, RunControl, Start, Vm};
use crate::link::{Accept, LinkError};
use crate::wire::{Assembler, Fingerprint};

/// The state machine of the node that holds the replica.
pub struct Secondary<P: Ports> {
    guest: P::Vm,
    fingerprint: Fingerprint,
    assembly: Assembler,
    replica: Replica,
    link: Option<Connection<P>>,
    test_restore: TestRestoreStage<P::TestRestore>,
    receiving_since: Instant,
    ingress_buffer: IngressBuffer,
    refusals: Refusals,
    /// Health checks that await QEMU's reply.
    health_checks: Vec<ReplyHandle>,
    /// The last epoch that is durable on the local disk replicas.
    stored_epoch: Option<u64>,
    /// The last epoch that was queued for them.
    queued_epoch: Option<u64>,
    following: Option<Following<P::Vm>>,
    /// The disk resync batch being received.
    copied: Writes,
    next_drive: Option<NextDrive>,
    tracking: Tracking,
    /// The former primary, if it may hold a replica after a role reversal.
    replica_holder: Option<ReplicaHolder>,
    /// After a role reversal, inbound packets are forwarded to the new primary until this time.
    forwarding_until: Option<Instant>,
    /// Buffers for a later promotion.
    primary_buffers: PrimaryBuffers,
    /// The disks are open for a promotion. They are closed if it has not happened by this time.
    disks_until: Option<Instant>,
}

/// The result of one event loop iteration.
pub enum StepOutcome<P: Ports> {
    /// The engine remains a secondary.
    Stay(Box<Secondary<P>>),
    /// The secondary role has ended.
    Leave(Next<P>),
}

impl<P: Ports> Secondary<P> {
    /// Takes over a QEMU that is waiting for an incoming migration.
    ///
    /// # Errors
    /// If the files that the guest boots from cannot be read.
    pub fn new(engine: &Engine<P>, guest: P::Vm) -> Result<Self, Fatal> {
        let fingerprint = guest.fingerprint(&engine.spec)?;
        let measures = BufferSizes::new(
            engine.sizes,
            &engine.spec,
            guest.pages(),
            guest.disks().sizes(),
        );
        let secondary_buffers = SecondaryBuffers::new(measures).map_err(Fatal::Staging)?;
        let secondary = Self::from_parts(engine, guest, fingerprint, secondary_buffers);
        engine.publish_peer(false, None, None);
        secondary.publish_status(engine);
        Ok(secondary)
    }

    fn from_parts(
        engine: &Engine<P>,
        guest: P::Vm,
        fingerprint: Fingerprint,
        SecondaryBuffers {
            assembly,
            primary_buffers,
        }: SecondaryBuffers,
    ) -> Self {
        let now = engine.now();
        let secondary = Self {
            assembly,
            primary_buffers,
            guest,
            fingerprint,
            replica: Replica::default(),
            link: None,
            test_restore: TestRestoreStage::Absent,
            receiving_since: now,
            ingress_buffer: IngressBuffer::new(
                engine.spec.guest_addresses(),
                engine.spec.silence(),
                now,
            ),
            refusals: Refusals::default(),
            health_checks: Vec::new(),
            stored_epoch: None,
            queued_epoch: None,
            following: None,
            copied: Writes::default(),
            next_drive: None,
            tracking: Tracking::default(),
            replica_holder: None,
            forwarding_until: None,
            disks_until: None,
        };
        engine.publish_guest(&secondary.guest);
        engine.shared_status.update(|status| {
            (status.held_packets, status.held_bytes) = (0, 0);
            (status.paused_percent, status.guest_lag_ms) = (None, None);
            status.checkpoint_bound = false;
            status.disks_wait_ms = 0;
        });
        engine.shared_status.forget_checkpoint();
        secondary
    }

    /// Starts QEMU in incoming mode and handles the pending connection, if there is one.
    ///
    /// # Errors
    /// If QEMU fails to start.
    pub fn start(engine: &Engine<P>, caller: Option<PeerCaller<P>>) -> Result<Self, Fatal> {
        Self::with_guest(engine, engine.start_guest(Start::Incoming)?, caller)
    }

    /// Like [`Self::new`], and handles the pending connection, if there is one.
    ///
    /// # Errors
    /// If the files that the guest boots from cannot be read.
    pub fn with_guest(
        engine: &Engine<P>,
        guest: P::Vm,
        caller: Option<PeerCaller<P>>,
    ) -> Result<Self, Fatal> {
        let mut secondary = Self::new(engine, guest)?;
        if let Some(caller) = caller {
            // If QEMU must restart once more, the connection closes and the primary redials.
            drop(secondary.handle_connection(engine, caller));
        }
        Ok(secondary)
    }

    /// The replica that a promotion would resume.
    pub fn replica(&self) -> &Replica {
        &self.replica
    }

    /// Whether a primary is connected.
    pub fn is_connected(&self) -> bool {
        self.link.is_some()
    }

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
        if ready.link {
            self.serve_link(engine);
        }
        self.answer_health_checks()?;
        self.restart_storage_daemons();
        self.report_durable(engine)?;
        self.advance_follower(engine);
        self.advance_tracking(engine);
        self.advance_drive_change(engine);
        self.maintain_link(engine);
        if ready.inbound {
            self.read_inbound(engine)?;
        }
        if !self.is_forwarding(engine.now()) {
            engine.egress.set_active(false);
        }
        self.notice_silence(engine);
        if self.disks_until.is_some_and(|until| engine.now() >= until) {
            self.close_disks();
        }
        if ready.guest_exited {
            return Err(self.guest.exit_error().into());
        }
        if let Err(lost) = self.guest.check_helpers() {
            // This replica can never resume. The notice lets the primary continue unprotected without delay.
            if self.replica.is_complete() {
                self.send_outdate_notice(engine);
            }
            return Err(lost.into());
        }
        if ready.commands {
            while let Some(caller) = engine.listener.caller() {
                if let Some(caller) = self.handle_connection(engine, caller) {
                    self.lose_link(engine, &LinkError::Replaced);
                    self.discard_replica();
                    self.publish_status(engine);
                    engine.handle_memory();
                    return Ok(StepOutcome::Leave(Next::Secondary(Some(caller))));
                }
            }
            self.advance_test_restore(engine);
            while let Ok(order) = engine.commands.try_recv() {
                match self.dispatch(engine, order)? {
                    StepOutcome::Stay(secondary) => self = secondary,
                    leave @ StepOutcome::Leave(_) => return Ok(leave),
                }
            }
        }
        Ok(StepOutcome::Stay(self))
    }

    fn publish_status(&self, engine: &Engine<P>) {
        engine.publish_status(RoleStatus {
            role: Role::Secondary,
            state: self.replica.state.shown(),
            guest: GuestState::Incoming,
            generation: self.replica.generation,
            epoch: self.replica.epoch,
        });
        // Disks are synchronized first, and only the primary knows their progress.
        let is_receiving =
            self.replica.state == ReplicaState::Receiving && self.replica.sync_bytes > 0;
        let progress = is_receiving.then(|| self.progress(engine.now()));
        let swap_generation = self
            .replica_holder
            .as_ref()
            .map(|replica_holder| replica_holder.generation);
        self.publish_follower(engine);
        let half_copies = !self.guest.disks().are_consistent();
        engine.shared_status.update(|status| {
            status.half_copies = half_copies;
            (status.sync_progress, status.swap_generation) = (progress, swap_generation);
        });
    }

    fn progress(&self, now: Instant) -> SyncProgress {
        let bytes = self.replica.sync_bytes;
        let total = self.guest.ram().bytes() as u64;
        let elapsed = now.saturating_duration_since(self.receiving_since);
        let elapsed_us = u64::try_from(elapsed.as_micros())
            .unwrap_or(u64::MAX)
            .max(1);
        let bytes_per_second = bytes.saturating_mul(1_000_000) / elapsed_us;
        let remaining_bytes = total.saturating_sub(bytes);
        SyncProgress {
            percent: u8::try_from((bytes * 100 / total).min(99)).unwrap_or(99),
            round: u32::try_from(bytes / total)
                .unwrap_or(u32::MAX)
                .saturating_add(1),
            bytes,
            bytes_per_second,
            // This excludes pages that were dirtied again, which only the primary knows.
            remaining_bytes,
            remaining_seconds: (bytes_per_second > 0 && remaining_bytes > 0)
                .then(|| remaining_bytes.div_ceil(bytes_per_second)),
            brake_percent: 0,
        }
    }
}
