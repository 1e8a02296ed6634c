//! Updates the local disk replicas, tells the primary which writes are durable, and opens the disks for a promotion.

use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use super::checks::Refusal;
use super::{Engine, Peer, Ports};
use crate::control::ErrorCode;
use crate::disk::{
    JournalSettings, OtherHolders, Storage, Stored, WritebackError, Writes, batch_charge_max,
};
use crate::limits::{DISK_IO_TIMEOUT, PROMOTION_TIMEOUT};
use crate::link::LinkError;
use crate::role::replica::{Replica, ReplicaState};
use crate::support::fault::{Fault, is_injected};
use crate::support::report;
use crate::wire::limits::PROTOCOL_BOOTS;
use crate::wire::{ControlKind, FrameKind, disk_writes};

/// What the local disks have received and stored.
#[derive(Default)]
pub struct DiskState {
    /// The last epoch that is durable on the local disk replicas.
    stored_epoch: Option<u64>,
    /// The last epoch that was queued for them.
    queued_epoch: Option<u64>,
    /// The disk resync batch being received.
    copied: Writes,
    /// The disks are open for a promotion. They are closed if it has not happened by this time.
    pub open_until: Option<Instant>,
    /// The journal that the last `take-over-disks` has asked for. It also applies if the promotion must open the disks again.
    journal: Option<JournalSettings>,
}

impl DiskState {
    /// Whether every queued epoch is durable.
    pub fn is_stored(&self) -> bool {
        self.stored_epoch >= self.queued_epoch
    }

    /// Sends the local dirty bitmaps at the start of an initial sync.
    pub fn begin_resync<P: Ports>(
        &mut self,
        disks: &impl Storage,
        generation: u64,
        peer: &mut Peer<P>,
    ) -> Result<(), LinkError> {
        forget_changes(disks);
        self.copied = Writes::new(disks.sizes().len());
        (self.stored_epoch, self.queued_epoch) = (None, None);
        let mut marks = disks.marks();
        if peer
            .link()
            .is_some_and(|link| link.protocol < PROTOCOL_BOOTS)
        {
            for marked in &mut marks {
                marked.copy.drop_boots();
            }
        }
        peer.send(|encoder| {
            for marked in &marks {
                encoder.disk_marks(generation, marked);
            }
        })
    }

    /// The memory that the partial resync batch takes.
    pub fn batch_bytes(&self) -> usize {
        self.copied.charged()
    }

    /// Handles received resync data. A flush ends a batch.
    pub fn handle_copy(&mut self, disks: &impl Storage, payload: &[u8]) -> Result<(), LinkError> {
        let sizes = disks.sizes();
        disk_writes::decode(payload, &sizes, &mut self.copied)
            .map_err(|error| LinkError::Violation(error.into()))?;
        if self.copied.is_flushed() {
            let next = Writes::new(sizes.len());
            disks.queue_batch(std::mem::replace(&mut self.copied, next));
        } else if self.copied.charged() as u64 > batch_charge_max(&sizes) {
            let state = "the disk resync batch exceeds its size limit";
            return Err(LinkError::unexpected(FrameKind::DiskCopy, state));
        }
        Ok(())
    }

    /// Queues the disk writes of the replica's last epoch. The `first` epoch also completes the resync.
    pub fn store_epoch(&mut self, disks: &impl Storage, replica: &Replica, first: bool) {
        if !is_injected(Fault::SkipCommittedChanges) {
            disks.with_changes(|record, _| record.mark(&replica.writes));
        }
        if disks.copies() > 0 && (first || !replica.writes.is_empty()) {
            disks.queue_epoch(replica.epoch, &replica.writes);
            self.queued_epoch = Some(replica.epoch);
        }
    }

    /// Reports durable writes to the primary.
    pub fn report<P: Ports>(
        &mut self,
        engine: &Engine<P>,
        disks: &impl Storage,
        Stored { batches, epoch }: Stored,
        generation: u64,
        peer: &mut Peer<P>,
    ) -> Result<(), LinkError> {
        // The disks announce each epoch only once, so record it before a send can fail.
        self.stored_epoch = epoch.or(self.stored_epoch);
        let has_stored = batches > 0 || epoch.is_some();
        if has_stored {
            // The disk replicas become consistent with the first epoch.
            let half_copies = !disks.are_consistent();
            (engine.shared_status).update(|status| status.half_copies = half_copies);
        }
        while let Some((disk, point)) = disks.take_unsent_point() {
            peer.send(|encoder| {
                encoder.control(ControlKind::SyncPoint, generation, point, &[disk]);
            })?;
        }
        if !has_stored {
            return Ok(());
        }
        peer.send(|encoder| {
            for _ in 0..batches {
                encoder.control(ControlKind::DiskCopied, generation, 0, &[]);
            }
            if let Some(epoch) = epoch {
                encoder.control(ControlKind::DiskStored, generation, epoch, &[]);
            }
        })
    }

    /// Repeats the last `DiskStored` after a reconnection, in case it was lost.
    pub fn repeat_report<P: Ports>(&self, generation: u64, peer: &mut Peer<P>) {
        if let (Some(epoch), Some(link)) = (self.stored_epoch, peer.link()) {
            (link.encoder()).control(ControlKind::DiskStored, generation, epoch, &[]);
        }
    }

    /// Selects whether the following take-overs use a failover journal.
    pub fn use_journal(&mut self, disks: &impl Storage, journal: Option<JournalSettings>) {
        if journal.is_some() || self.journal.is_some() {
            self.close(disks);
        }
        self.journal = journal;
    }

    pub fn uses_journal(&self) -> bool {
        self.journal.is_some()
    }

    /// Opens the disks and replays the last epoch's writes. The disks stay open for a limited time. A failure leaves the replica
    /// intact.
    pub fn take_over<P: Ports>(
        &mut self,
        engine: &Engine<P>,
        disks: &impl Storage,
        replica: &mut Replica,
        peer: &mut Peer<P>,
    ) -> Refusal {
        if self.open_until.is_some() {
            return None;
        }
        let forgotten = is_injected(Fault::ForgetWrites).then(Writes::default);
        let last = forgotten.as_ref().unwrap_or(&replica.writes);
        let others = match replica.state {
            ReplicaState::HandedOver => OtherHolders::Closed,
            _ => OtherHolders::Gone,
        };
        let refusal = match &self.journal {
            Some(settings) => open_journaled(engine, disks, last, settings),
            // In a switchover, the former primary would time out during a key derivation.
            None => open(engine, disks, last, others, &mut || {
                if let Some(link) = peer.link() {
                    link.send_heartbeat(engine.now());
                }
            }),
        };
        // A guest that has powered off closes its disks at once, so its last writes cannot wait.
        if refusal.is_none() && replica.ended && disks.is_locked() && last.bytes() > 0 {
            disks.close();
            let message = "failed to break the old primary's lock: give the Ceph user the capability mon 'profile rbd'";
            return Some((ErrorCode::DiskUnavailable, message.to_owned()));
        }
        if refusal.is_none() {
            // An abandoned promotion deletes its journal, so the shared disks may still lack these writes.
            if self.journal.is_none() && !disks.is_locked() {
                replica.writes = Arc::default();
            }
            self.stored_epoch = (disks.copies() > 0).then_some(replica.epoch);
            self.open_until = Some(engine.now() + PROMOTION_TIMEOUT);
        }
        refusal
    }

    /// Closes the disks after an abandoned promotion, so that another host can open them.
    pub fn close(&mut self, disks: &impl Storage) {
        if self.open_until.take().is_some() {
            disks.abandon_take_over();
        }
    }
}

/// Drops the change record, because this host has missed writes.
pub fn forget_changes(disks: &impl Storage) {
    disks.with_changes(|record, _| record.clear());
}

/// Why a write error ends an initial sync.
pub fn explain<P: Ports>(engine: &Engine<P>, error: &WritebackError) -> String {
    let (node, resource) = (&engine.spec.node, &engine.spec.resource);
    match error {
        WritebackError::Foreign { .. } => {
            format!(
                "{error}; check the path and save that data; then, to overwrite it, run on {node}: kemari invalidate {resource}"
            )
        }
        _ => report::chain(error),
    }
}

/// Checks that the disks can be opened before a cold start changes anything.
pub fn refuse_disks<P: Ports>(engine: &Engine<P>, disks: &impl Storage) -> Refusal {
    if let Some(refusal) = refuse_unmerged(engine, disks) {
        return Some(refusal);
    }
    let none = Writes::default();
    let refusal = open(engine, disks, &none, OtherHolders::Live, &mut || ());
    if refusal.is_none() {
        disks.close();
    }
    refusal
}

/// Looks for a lock that would fail a cold start. Opens no disk for writing, because another node may be booting the guest.
pub fn refuse_locked<P: Ports>(engine: &Engine<P>, disks: &impl Storage) -> Refusal {
    let error = while_blocked(engine, || disks.check_locks()).err()?;
    Some((ErrorCode::DiskUnavailable, report::chain(&error)))
}

/// Starts the merge of the failover journal at `path`, and refuses until it has ended.
pub fn merge_journal<P: Ports>(engine: &Engine<P>, disks: &impl Storage, path: &Path) -> Refusal {
    match while_blocked(engine, || disks.recover_journal(path)) {
        Ok(journal) => {
            journal.start_merge();
            engine.shared_status.include_journal(journal);
            refuse_unmerged(engine, disks)
        }
        Err(error) => Some((ErrorCode::EngineFailed, report::chain(&error))),
    }
}

fn refuse_unmerged<P: Ports>(engine: &Engine<P>, disks: &impl Storage) -> Refusal {
    disks.has_journal().then(|| {
        let error = (engine.shared_status.journal().status()).and_then(|status| status.error);
        let merging = || "the failover journal is being merged: wait for it".to_owned();
        (ErrorCode::DiskUnavailable, error.unwrap_or_else(merging))
    })
}

fn open_journaled<P: Ports>(
    engine: &Engine<P>,
    disks: &impl Storage,
    last: &Writes,
    settings: &JournalSettings,
) -> Refusal {
    let opened = while_blocked(engine, || disks.take_over_journaled(last, settings));
    let error = (opened.map(|journal| engine.shared_status.include_journal(journal))).err()?;
    Some((ErrorCode::DiskUnavailable, report::chain(&error)))
}

/// Keeps the data thread from counting as stuck while `work` waits for the disks.
fn while_blocked<P: Ports, T>(engine: &Engine<P>, work: impl FnOnce() -> T) -> T {
    engine.shared_status.beat_ahead(DISK_IO_TIMEOUT);
    let done = work();
    engine.shared_status.beat();
    done
}

fn open<P: Ports>(
    engine: &Engine<P>,
    disks: &impl Storage,
    last: &Writes,
    others: OtherHolders,
    on_wait: &mut dyn FnMut(),
) -> Refusal {
    let error = while_blocked(engine, || disks.take_over_reporting(last, others, on_wait)).err()?;
    let message = format!(
        "{} cannot open the disks of {}: {}",
        engine.spec.node,
        engine.spec.resource,
        report::chain(&error)
    );
    // This code tells the supervisor that nothing has changed, so it can retry or let another node boot the guest.
    Some((ErrorCode::DiskUnavailable, message))
}
