//! Updates the local disk replicas and tells the primary which writes are durable.

use super::super::{Engine, Fatal, Ports};
use super::Secondary;
use super::connection::Connection;
use crate::disk::{DiskReplicas, Storage, Stored, WritebackError, Writes, batch_charge_max};
use crate::fault::{Fault, is_injected};
use crate::guest::Devices;
use crate::link::LinkError;
use crate::report;
use crate::wire::{ControlKind, FrameKind};

impl<P: Ports> Secondary<P> {
    /// Sends the local dirty bitmaps at the start of an initial sync.
    pub(super) fn send_dirty_bitmaps(&mut self) -> Result<(), LinkError> {
        self.copied = Writes::new(self.guest.disks().sizes().len());
        (self.stored_epoch, self.queued_epoch) = (None, None);
        let marks = self.guest.disks().marks();
        if let Some(Connection { link, .. }) = &mut self.link {
            for marked in &marks {
                link.encoder().disk_marks(self.replica.generation, marked);
            }
            link.flush(&[])?;
        }
        Ok(())
    }

    /// Handles received resync data. A flush ends a batch.
    pub(super) fn handle_disk_copy(&mut self) -> Result<(), LinkError> {
        let disks = self.guest.disks();
        let sizes = disks.sizes();
        if self.copied.is_flushed() {
            disks.queue_batch(std::mem::replace(
                &mut self.copied,
                Writes::new(sizes.len()),
            ));
        } else if self.copied.charged() as u64 > batch_charge_max(&sizes) {
            return Err(LinkError::UnexpectedFrame {
                found: FrameKind::DiskCopy,
                state: "the disk resync batch exceeds its size limit",
            });
        }
        Ok(())
    }

    /// Drops the change record, because this host has missed writes.
    pub(super) fn forget_changes(&self) {
        self.guest.disks().with_changes(|record, _| record.clear());
    }

    /// Queues the disk writes of an acknowledged epoch. The `first` epoch also completes the resync.
    pub(super) fn store_epoch(&mut self, epoch: u64, first: bool) {
        let disks = self.guest.disks();
        if !is_injected(Fault::SkipCommittedChanges) {
            disks.with_changes(|record, _| record.mark(&self.replica.writes));
        }
        if disks.copies() > 0 && (first || !self.replica.writes.is_empty()) {
            disks.queue_epoch(epoch, &self.replica.writes);
            self.queued_epoch = Some(epoch);
        }
    }

    /// Replaces a storage daemon that has died between two epochs. The next write would otherwise cost the replica.
    /// A promotion starts its own daemons.
    pub(super) fn restart_storage_daemons(&self) {
        if self.replica.is_complete() && self.link.is_some() && self.disks_until.is_none() {
            self.guest.disks().reopen_lost_replicas();
        }
    }

    /// Reports durable writes to the primary. A write error invalidates the replica but never stops the guest.
    pub(super) fn report_durable(&mut self, engine: &Engine<P>) -> Result<(), Fatal> {
        if self.replica.is_complete() && self.link.is_none() {
            // This may be the only copy of the guest. Keep it; a promotion checks whether the disks can be recovered.
            return Ok(());
        }
        let Stored { batches, epoch } = match self.guest.disks().stored() {
            Ok(stored) => stored,
            // The outdate notice lets the primary continue unprotected without delay.
            Err(lost) if self.replica.is_complete() => {
                self.forget_changes();
                self.send_outdate_notice(engine);
                return Err(lost.into());
            }
            Err(foreign @ WritebackError::Foreign { .. }) => {
                let (node, resource) = (&engine.spec.node, &engine.spec.resource);
                let remedy =
                    format!("to overwrite it, run on {node}: kemari invalidate {resource}");
                self.reject_initial_sync(engine, format!("{foreign}; {remedy}"));
                return Ok(());
            }
            Err(lost) => {
                self.reject_initial_sync(engine, report::chain(&lost));
                return Ok(());
            }
        };
        if batches == 0 && epoch.is_none() {
            return Ok(());
        }
        self.stored_epoch = epoch.or(self.stored_epoch);
        // The disk replicas become consistent with the first epoch.
        let half_copies = !self.guest.disks().are_consistent();
        engine
            .shared_status
            .update(|status| status.half_copies = half_copies);
        let generation = self.replica.generation;
        let Some(Connection { link, .. }) = &mut self.link else {
            return Ok(());
        };
        for _ in 0..batches {
            link.encoder()
                .control(ControlKind::DiskCopied, generation, 0, &[]);
        }
        if let Some(epoch) = epoch {
            link.encoder()
                .control(ControlKind::DiskStored, generation, epoch, &[]);
        }
        if let Err(error) = link.flush(&[]) {
            self.lose_link(engine, &error);
        }
        Ok(())
    }

    /// Repeats the last `DiskStored` after a reconnection, in case it was lost.
    pub(super) fn resend_durable(&mut self) {
        if let (Some(epoch), Some(Connection { link, .. })) = (self.stored_epoch, &mut self.link) {
            link.encoder()
                .control(ControlKind::DiskStored, self.replica.generation, epoch, &[]);
        }
    }
}
