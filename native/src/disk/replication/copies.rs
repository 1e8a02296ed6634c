//! The interface between the roles and replicated disks. Methods do not block unless documented otherwise.
//!
//! ```text
//!  primary                                     secondary
//!              SyncBegin ───────────────────►  marks
//!  send     ◄─ DiskMarks
//!  begun       DiskBegin ───────────────────►  receive
//!  next, rest  DiskCopy ────────────────────►  take_parts ─┐ in their order, by a thread of its own
//!              (a transaction's DiskWrites) ►  take_epoch ─┤
//!  confirm  ◄─ DiskCopied, DiskStored ───────  stored ◄────┘
//!  advance_points ◄─ SyncPoint ─────────────►  accept_point
//! ```

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use uuid::Uuid;

use super::boots::Boots;
use super::sync_points::SyncPoints;
use crate::disk::backend::read_errors::ReadFailures;
use crate::disk::backend::store_error::StoreError;
use crate::disk::backend::writeback_error::WritebackError;
use crate::disk::frontend::bulk_log::DiskRead;
use crate::disk::writeback::writes::Writes;

/// Receives the data of a read, or `None` if the read has failed. Any thread may call it.
pub type ReadDone = Box<dyn FnOnce(Option<Bytes>) + Send>;

/// Identifies a disk replica between hosts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Identity {
    /// The disk's number.
    pub disk: u8,
    /// See [`crate::disk::DiskReplicaState::id`].
    pub id: Uuid,
    /// The sync points that the replica has recorded.
    pub points: SyncPoints,
    /// Whether both engines record boots. A peer of release 0.8.0 does not, so `points` then has none.
    pub has_boots: bool,
}

impl Identity {
    /// Leaves out the boots, for a peer that does not record them.
    pub fn drop_boots(&mut self) {
        (self.has_boots, self.points.boots) = (false, Boots::default());
    }
}

/// A disk replica on the secondary, with its dirty bitmap.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaBitmap {
    /// The identity of the replica.
    pub copy: Identity,
    /// See [`crate::disk::Bitmap::to_bytes`].
    pub marks: Vec<u8>,
}

/// The data that the secondary has durably stored since the last query.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Stored {
    /// The number of resync batches.
    pub batches: u32,
    /// The last epoch, if there was one.
    pub epoch: Option<u64>,
}

/// The result of fetching the remaining resync data while the guest is paused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Rest {
    /// The next batch.
    Batch(Arc<Writes>),
    /// A disk read is still in progress.
    Awaited,
    /// No data remains.
    Nothing,
}

/// The replicated disks of one guest. The default methods suit a guest without any.
pub trait DiskReplicas {
    /// The number of replicated disks.
    fn copies(&self) -> usize {
        0
    }

    /// Primary: records a cold boot, before the guest runs. Blocks until the record is durable.
    ///
    /// # Errors
    /// A [`StoreError`] that names the disk.
    fn record_boot(&self) -> Result<(), StoreError> {
        Ok(())
    }

    /// Secondary: returns the local dirty bitmaps. Waits for pending writes.
    fn marks(&self) -> Vec<ReplicaBitmap> {
        Vec::new()
    }

    /// Primary: starts a resync of the secondary's disks.
    fn send(&self, _theirs: Vec<ReplicaBitmap>) {}

    /// Returns the replica IDs once, after the bitmaps have been merged.
    fn begun(&self) -> Option<Vec<Identity>> {
        None
    }

    /// Returns the next resync batch if one is ready.
    fn next(&self) -> Option<Arc<Writes>> {
        None
    }

    /// Returns the next remaining batch while the guest is paused. Blocks for at most `most`.
    ///
    /// # Errors
    /// The I/O error of a backend.
    fn rest(&self, _most: Duration) -> io::Result<Rest> {
        Ok(Rest::Nothing)
    }

    /// The number of bytes left to send. `None` if it is not known yet or no resync is running.
    fn unsent_bytes(&self) -> Option<u64> {
        Some(0)
    }

    /// The length of the ranges that the secondary has not confirmed yet. A batch with long holes is small, but the secondary
    /// may need long to zero them.
    fn unconfirmed_bytes(&self) -> u64 {
        0
    }

    /// Takes the error that stopped the resync reader, if any.
    fn unreadable(&self) -> Option<io::Error> {
        None
    }

    /// Records that the secondary has durably stored the oldest unconfirmed batch.
    fn confirm(&self) {}

    /// Ends the resync.
    fn end_sending(&self) {}

    /// Clears the dirty bitmaps because both hosts have durably stored the same data.
    fn mark_clean(&self) {}

    /// Primary: begins or repeats a sync point for each disk that needs one. Returns whether any did.
    fn advance_points(&self) -> bool {
        false
    }

    /// Returns the number of a disk and a point that it has recorded, if the peer must learn of it.
    fn take_unsent_point(&self) -> Option<(u8, u64)> {
        None
    }

    /// Primary: notes that the secondary has recorded `point`.
    fn note_point_answer(&self, _disk: u8, _point: u64) {}

    /// Secondary: records the primary's `point` in the background.
    fn accept_point(&self, _disk: u8, _point: u64) {}

    /// Secondary: adopts these replica IDs. The replicas are inconsistent until the first epoch arrives.
    fn receive(&self, _copies: Vec<Identity>) {}

    /// Secondary: queues a resync batch.
    fn queue_batch(&self, _parts: Writes) {}

    /// Secondary: queues the writes of an acknowledged epoch.
    fn queue_epoch(&self, _epoch: u64, _writes: &Arc<Writes>) {}

    /// Secondary: reads from a disk replica. The read does not wait for queued writes, and a promotion does not wait for it.
    fn queue_read(&self, _read: DiskRead, done: ReadDone) {
        done(None);
    }

    /// Secondary: returns the new read errors. [`Self::marks`] includes their ranges.
    fn take_read_failures(&self) -> ReadFailures {
        ReadFailures::default()
    }

    /// Secondary: returns the progress since the last call.
    ///
    /// # Errors
    /// A failed write, which is reported only once, or stalled I/O.
    fn stored(&self) -> Result<Stored, WritebackError> {
        Ok(Stored::default())
    }
}

#[cfg(test)]
mod tests;
