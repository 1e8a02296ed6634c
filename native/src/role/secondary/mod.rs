//! The secondary role: receives, acknowledges and applies transactions until it is promoted.
//!
//! `Secondary` owns the parts and calls them. A part never sees `Secondary`: it borrows what it needs and returns what happened.
//! Only these files implement `Secondary`, and each calls only those below it:
//!
//! | File | Job |
//! |---|---|
//! | `event_loop` | The order of events in one iteration |
//! | `commands` | The supervisor's commands |
//! | `promotion` | The change to the primary role |
//! | `frames` | The primary's frames |
//! | `connection` | The start and the end of a link |
//! | this one | The parts, the changes of the replica that concern several of them, and the status |

mod checks;
mod commands;
mod connection;
mod disk_repair;
mod disks;
mod drive_change;
mod event_loop;
mod follower;
mod frames;
mod ingress;
mod machine;
mod peer;
mod promotion;
mod receive_memory;
mod references;
mod resync_request;
mod role_reversal;
mod test_restore;

use std::time::Instant;

use self::disk_repair::DiskRepair;
use self::disks::DiskState;
use self::drive_change::DriveChanges;
use self::follower::Comparison;
use self::peer::{Connection, Peer};
use self::receive_memory::ReceiveMemory;
use self::references::References;
use self::resync_request::ResyncRequest;
use self::role_reversal::{RoleReversal, Tracking};
use self::test_restore::TestRestoreStage;
use super::buffers::PrimaryBuffers;
use super::ingress_buffer::IngressBuffer;
use super::ram_hasher::RamHasher;
use super::refusals::Refusals;
use super::replica::{Replica, ReplicaState};
use super::{
    BufferSizes, Engine, Fatal, Next, Ports, RetainedReplica, RoleStatus, SecondaryBuffers,
};
use crate::control::messages::{GuestState, Subsystem, SyncProgress};
use crate::control::{ReplyHandle, Role};
use crate::disk::Storage;
use crate::guest::{Devices, Memory, Ram, RunControl, Vm};
use crate::limits::FORWARD_TIMEOUT;
use crate::link::LinkError;
use crate::support::fault::{Fault, is_injected};
use crate::wire::{Assembler, Fingerprint};

/// The state machine of the node that holds the replica.
pub struct Secondary<P: Ports> {
    guest: P::Vm,
    fingerprint: Fingerprint,
    assembly: Assembler,
    memory: ReceiveMemory,
    resync_request: Option<ResyncRequest>,
    replica: Replica,
    hasher: RamHasher,
    peer: Peer<P>,
    test_restore: TestRestoreStage<P::TestRestore>,
    receiving_since: Instant,
    ingress_buffer: IngressBuffer,
    refusals: Refusals,
    /// Health checks that await QEMU's reply.
    health_checks: Vec<ReplyHandle>,
    comparison: Comparison<P>,
    disks: DiskState,
    disk_repair: DiskRepair,
    references: References,
    drive_changes: DriveChanges,
    role_reversal: RoleReversal,
    /// Buffers for a later promotion.
    primary_buffers: PrimaryBuffers,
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

    /// Creates an in-sync secondary from the state retained in a role reversal.
    pub fn from_retained(engine: &Engine<P>, retained: RetainedReplica<P>) -> Self {
        let mut secondary = Self::from_parts(
            engine,
            retained.guest,
            retained.fingerprint,
            retained.secondary_buffers,
        );
        let RetainedReplica {
            generation,
            new_primary,
            ..
        } = retained;
        // The standby QEMU may have started before the limit changed.
        (secondary.guest).set_time_catch_up(engine.spec.time_catch_up_max());
        secondary.assembly.expect(generation, 1);
        secondary.replica.begin(generation, new_primary);
        secondary
            .replica
            .keep(retained.device_state, retained.captured);
        secondary.role_reversal.forwarding_until = Some(engine.now() + FORWARD_TIMEOUT);
        secondary.peer.connection = retained.link.map(|link| Connection {
            link,
            generation,
            engine_id: new_primary,
            node: retained.node,
            kernel: retained.kernel,
            sync_rejected: false,
            is_silent: false,
        });
        secondary.publish_status(engine);
        secondary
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
            memory: ReceiveMemory::new(engine.sizes.growth_step_bytes),
            resync_request: None,
            primary_buffers,
            guest,
            fingerprint,
            replica: Replica::default(),
            hasher: RamHasher::default(),
            peer: Peer { connection: None },
            test_restore: TestRestoreStage::Absent,
            receiving_since: now,
            ingress_buffer: IngressBuffer::new(
                engine.spec.guest_addresses(),
                engine.spec.silence(),
                now,
            ),
            refusals: Refusals::default(),
            health_checks: Vec::new(),
            comparison: Comparison { following: None },
            disks: DiskState::default(),
            disk_repair: DiskRepair::default(),
            references: References::default(),
            drive_changes: DriveChanges::default(),
            role_reversal: RoleReversal::default(),
        };
        engine.publish_guest(&secondary.guest);
        engine.shared_status.update(|status| {
            (status.held_packets, status.held_bytes) = (0, 0);
            (status.paused_percent, status.guest_lag_ms) = (None, None);
            status.checkpoint_bound = false;
            status.slowdown = None;
            status.disks_wait_ms = 0;
        });
        engine.shared_status.forget_checkpoint();
        secondary
    }

    /// The replica that a promotion would resume.
    pub fn replica(&self) -> &Replica {
        &self.replica
    }

    /// Whether a primary is connected.
    pub fn is_connected(&self) -> bool {
        self.peer.is_connected()
    }

    /// Whether the follower is ahead, and whether it is lost.
    #[cfg(test)]
    pub(crate) fn follower_state(&self) -> (bool, bool) {
        (self.comparison.is_ahead(), self.comparison.is_lost())
    }

    /// Discards an outdated replica, but keeps its RAM as the base of a resync.
    fn outdate_replica(&mut self) {
        self.replica.base = self.replica.held();
        self.discard_replica();
    }

    /// Discards the replica and the result of its test restore.
    fn discard_replica(&mut self) {
        self.replica.discard();
        self.comparison.following = None;
        (self.drive_changes).cancel(&mut self.guest, &mut self.assembly);
        self.role_reversal.holder = None;
        self.test_restore = TestRestoreStage::Absent;
    }

    /// Records that the primary's guest has the prepared drive change.
    fn commit_drive_change(&mut self, engine: &Engine<P>) -> Result<(), LinkError> {
        self.drive_changes.commit(&self.guest, &mut self.assembly)?;
        if is_injected(Fault::ReplaceBeforeCheckpoint) {
            return self.settle_drive_change(engine);
        }
        Ok(())
    }

    /// Gives the waiting QEMU the drives of the primary's guest. Call this when that guest's state is about to replace the
    /// replica.
    fn settle_drive_change(&mut self, engine: &Engine<P>) -> Result<(), LinkError> {
        let Some(next) = (self.drive_changes).settle(&mut self.guest, &mut self.assembly)? else {
            return Ok(());
        };
        // The follower has the previous drives. The checkpoint that is about to be applied supersedes it.
        self.comparison.following = None;
        (self.fingerprint, self.role_reversal.tracking) = (next.fingerprint, Tracking::Off);
        (self.guest).set_time_catch_up(engine.spec.time_catch_up_max());
        if let Err(error) = engine.ports.record_drive_change(&next.change) {
            let message =
                format!("{error}; a cold boot on this node may restore the previous medium");
            engine.report(Subsystem::Disks, message, None);
        }
        engine.publish_guest(&self.guest);
        tracing::info!(change = ?next.change, "changed a drive of the replica");
        Ok(())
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
            .role_reversal
            .holder
            .as_ref()
            .map(|replica_holder| replica_holder.generation);
        self.comparison.publish(engine);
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
