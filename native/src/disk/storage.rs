//! The interface between the roles and a guest's disks, implemented by the host and the simulator.
//!
//! The primary takes a checkpoint only when [`Storage::is_settled`]. The backends therefore lack at most the writes of the
//! last acknowledged epoch. The secondary keeps only that epoch, and a new replica needs no data from an earlier one.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use super::backend::lock::OtherHolders;
use super::backend::store_error::StoreError;
use super::backend::writeback_error::WritebackError;
use super::changes::record::ChangeRecord;
use super::frontend::bulk_log::BulkLog;
use super::journal::{JournalError, JournalHandle, JournalSettings};
use super::replication::copies::DiskReplicas;
use super::shared::GuestIoError;
use super::writeback::pace::Load;
use super::writeback::write_buffer::WriteBuffer;
use super::writeback::writes::Writes;
use crate::release::{Acked, Solo};

/// A failure to take over a guest's disks.
#[derive(Debug, thiserror::Error)]
pub enum TakeOverError {
    /// A backend cannot be opened.
    #[error(transparent)]
    Open(#[from] StoreError),
    /// Replaying the last epoch failed. The caller may retry.
    #[error(transparent)]
    Write(#[from] WritebackError),
}

/// The disks of one guest. Methods do not block unless documented otherwise.
pub trait Storage: DiskReplicas {
    /// The sizes in bytes, indexed by disk number.
    fn sizes(&self) -> Vec<u64>;

    /// Whether all local disk replicas are consistent.
    fn are_consistent(&self) -> bool;

    /// Tests the image locks of the closed backends without taking them. Blocks while the storage hangs.
    ///
    /// # Errors
    /// If another process has a conflicting lock, or an image cannot be opened.
    fn check_locks(&self) -> Result<(), StoreError> {
        Ok(())
    }

    /// Opens the backends and replays the last epoch before the guest resumes on this host. Blocks until the data is
    /// durable. If the disks stay [locked](Storage::is_locked), the shared disks still lack that epoch.
    ///
    /// # Errors
    /// A [`TakeOverError`], including a lock conflict with [`OtherHolders::Live`]. No backend is left open.
    fn take_over(&self, last: &Writes, others: OtherHolders) -> Result<(), TakeOverError>;

    /// Like [`Storage::take_over`], but calls `on_wait` periodically while the keys of encrypted images are derived.
    ///
    /// # Errors
    /// See [`Storage::take_over`].
    fn take_over_reporting(
        &self,
        last: &Writes,
        others: OtherHolders,
        _on_wait: &mut dyn FnMut(),
    ) -> Result<(), TakeOverError> {
        self.take_over(last, others)
    }

    /// Like [`Storage::take_over`], but only reads the shared disks. Their writes go to a new failover journal.
    ///
    /// # Errors
    /// A [`JournalError`]. No backend is left open.
    fn take_over_journaled(
        &self,
        _last: &Writes,
        _settings: &JournalSettings,
    ) -> Result<JournalHandle, JournalError> {
        let (store, why) = ("this storage".to_owned(), "it has no files".to_owned());
        Err(JournalError::Unsupported { store, why })
    }

    /// Whether a take-over has failed to break the lock that a storage server keeps for the old primary.
    fn is_locked(&self) -> bool {
        false
    }

    /// Breaks that lock and then replays `last`, in the background and with retries. The guest's writes wait meanwhile.
    fn defer_replay(&self, _last: Arc<Writes>) {}

    /// Whether the shared disks lack the writes of an open failover journal.
    fn has_journal(&self) -> bool {
        false
    }

    /// Opens the journal that an earlier engine has left at `path`, if there is one. It then waits for its merge.
    ///
    /// # Errors
    /// If that journal cannot be loaded, or no longer fits the disks.
    fn recover_journal(&self, _path: &Path) -> Result<JournalHandle, JournalError> {
        Ok(JournalHandle::default())
    }

    /// Closes the backends after a take-over that has not resumed the guest, and deletes its journal.
    fn abandon_take_over(&self) {
        self.close();
    }

    /// Closes the backends so that another host may write to them. Waits for in-flight I/O.
    fn close(&self);

    /// Starts buffering writes until their epoch is acknowledged. The guest must be paused and its I/O drained.
    fn hold(&self);

    /// Closes the current epoch as `epoch` and returns its writes for the checkpoint. The guest must be paused.
    fn seal(&self, epoch: u64) -> Arc<Writes>;

    /// Merges the sealed epoch back into the current one after its transaction failed.
    fn unseal(&self);

    /// Starts the writeback of the sealed epoch, which the secondary has acknowledged.
    fn start_writeback(&self, permit: &Acked);

    /// Records that the last acknowledged epoch is durable on both hosts. Its writes took `sending` on the link. That time and
    /// the time since the ack limit the following epochs.
    fn note_durable(&self, _sending: Duration) {}

    /// Writes back all buffered data and switches to write-through mode, because the guest runs unprotected.
    fn enable_write_through(&self, permit: &Solo);

    /// Calls `action` with the change record and the write buffer, unless the disks keep no record.
    fn with_changes<T: Default>(
        &self,
        _action: impl FnOnce(&mut ChangeRecord, &WriteBuffer) -> T,
    ) -> T {
        T::default()
    }

    /// Calls `action` with the log of large requests, unless the disks keep none.
    fn with_bulk_log<T: Default>(&self, _action: impl FnOnce(&mut BulkLog) -> T) -> T {
        T::default()
    }

    /// Whether all released writes are on stable storage.
    fn is_settled(&self) -> bool;

    /// Requests a probe read, because a network failure may also affect storage. The disks are not settled until it
    /// succeeds.
    fn probe(&self) {}

    /// Whether the storage daemon of an open backend has exited. Does not block.
    fn has_lost_daemon(&self) -> bool {
        false
    }

    /// Secondary: opens the disk replicas again in the background, if one has lost its storage daemon.
    fn reopen_lost_replicas(&self) {}

    /// Whether backend I/O is in flight or the guest is waiting for a backend.
    fn are_busy(&self) -> bool {
        false
    }

    /// Whether a backend is returning errors for I/O that the guest waits for. QEMU cannot pause the guest until it
    /// succeeds.
    fn are_failing(&self) -> bool {
        false
    }

    /// How long the slowest backend has hung, if one does. Errors and progress of the other backends do not count.
    fn hung_for(&self) -> Option<Duration> {
        None
    }

    /// The number of completed backend operations.
    fn completed_operations(&self) -> u64 {
        0
    }

    /// Takes the latest writeback or probe error. The failed operation is retried indefinitely.
    fn take_writeback_error(&self) -> Option<WritebackError>;

    /// Takes the latest guest-visible failure.
    fn take_guest_error(&self) -> Option<GuestIoError> {
        None
    }

    /// Whether a failed request waits under `error_policy='stop'`. A pause of the guest then lasts until it succeeds.
    fn wants_pause(&self) -> bool {
        false
    }

    /// The memory that the buffered writes of all epochs take.
    fn buffered_bytes(&self) -> usize;

    /// Whether the current epoch has any buffered write.
    fn has_buffered_writes(&self) -> bool;

    /// Whether the current epoch may contain a flush.
    fn has_buffered_flush(&self) -> bool {
        self.has_buffered_writes()
    }

    /// The work after which the current epoch needs a checkpoint.
    fn epoch_limit(&self) -> Load {
        Load::default()
    }

    /// Records that output of the current `epoch` is leaving before its checkpoint. A backup then waits for that checkpoint.
    fn reveal(&self, _epoch: u64) {}

    /// Whether the current epoch has enough buffered writes to need a checkpoint.
    fn wants_checkpoint(&self) -> bool;

    /// Lifts or restores the write buffer limit. A guest cannot shut down while its writes are blocked.
    fn set_unbounded(&self, is_unbounded: bool);
}
