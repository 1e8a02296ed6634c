//! Copies the disks of a running guest without delaying it.
//!
//! The mirror reads every chunk once, or only those in the change record, and logs the writes that are released to the backends meanwhile. The guest's write
//! path only appends a reference to the log. If the log is full, it marks the written chunks to be read again instead.
//!
//! A batch takes the log and some pending chunks under one lock, and reads those chunks afterwards. A read can return
//! newer data than the log, but the next log then has that write. Once no chunk is pending, the log alone therefore brings
//! the copy to the last acknowledged checkpoint. For an unprotected guest, it brings the copy to the state after a power
//! failure at that instant.
//!
//! A snapshot with copy-before-write would add a read to the guest's writes, and a slow target would have to stall the guest or
//! fail the backup.

use std::io;
use std::ops::Range;

use bytes::Bytes;
use uuid::Uuid;

use super::mirror::{DiskCopy, Mirror};
use super::protocol::{Batch, Extent};
use crate::disk::backend::buffer::Buffer;
use crate::disk::backend::sparse::{SparseRead, read_sparse};
use crate::disk::changes::chunk_set::ChunkSet;
use crate::disk::replication::bitmap_file::chunk_bytes;
use crate::disk::shared::{Mode, Shared, State};
use crate::disk::writeback::extents::{Content, Extents};

/// The memory limit of the log.
pub(super) const LOG_BYTES: usize = 64 << 20;
/// The most that one batch reads, unless a chunk is larger.
const READ_MAX_BYTES: u64 = 4 << 20;

/// A failure to read the disks for a backup.
#[derive(Debug, thiserror::Error)]
pub enum MirrorError {
    #[error("another backup of this VM is running")]
    Busy,
    #[error("the guest no longer runs on this node")]
    Ended,
    #[error("the change record of {store} was lost while the backup started: repeat the command")]
    RecordLost { store: String },
    #[error("failed to read {store}")]
    Read {
        store: String,
        #[source]
        source: io::Error,
    },
}

/// A running mirror. There is at most one for a guest.
#[derive(Debug)]
pub(super) struct Session<'a>(&'a Shared);

impl<'a> Session<'a> {
    /// Starts a mirror whose log may use `limit_bytes` of memory. `bases` names the backup that the copy of each disk
    /// already equals, if any.
    pub(super) fn start(
        shared: &'a Shared,
        bases: &[Option<Uuid>],
        limit_bytes: usize,
    ) -> Result<Self, MirrorError> {
        // The copy must contain every write that a client has seen complete.
        let revealed = shared.lock().revealed_epoch;
        let is_behind = |state: &State| state.mode == Mode::Held && state.acked_epoch < revealed;
        // One lock ensures that each write is either in the change record or in the log.
        let mut state = shared.wait_while(is_behind);
        if state.mirror.is_some() {
            return Err(MirrorError::Busy);
        }
        let mut disks = Vec::new();
        for (disk, store) in shared.stores.iter().enumerate() {
            let bytes = store.bytes();
            let pending = if let Some(Some(base)) = bases.get(disk) {
                let changed = state.changes.since(disk, *base);
                let changed = changed.and_then(|changed| changed.grown_to(bytes));
                changed.ok_or_else(|| MirrorError::RecordLost {
                    store: store.name(),
                })?
            } else {
                let mut all = ChunkSet::new(bytes);
                all.fill();
                all
            };
            let due = state.buffer.find_due(disk, &(0..bytes));
            disks.push(DiskCopy::new(bytes, pending, &due));
        }
        state.mirror = Some(Mirror::new(disks, limit_bytes));
        Ok(Self(shared))
    }

    /// Returns the next batch and the data of its extents. The session is unusable after an error.
    ///
    /// With `is_final`, a consistent batch ends the backup, and the change record gets an entry for it.
    pub(super) fn next(
        &self,
        read_bytes: u64,
        is_final: bool,
    ) -> Result<(Batch, Vec<Bytes>), MirrorError> {
        let budget = read_bytes.min(READ_MAX_BYTES);
        let mut state = self.0.lock();
        let checkpoint = state.acked_epoch;
        let mirror = state.mirror.as_mut().expect("set by start");
        let is_consistent = mirror.pending_bytes() == 0;
        let mut ranges = if budget > 0 {
            mirror.take_ranges()
        } else {
            Vec::new()
        };
        let log = mirror.take_log();
        let disks = 0..self.0.stores.len();
        let ids = (disks.filter(|_| is_final && is_consistent))
            .map(|disk| record_backup(&mut state, disk))
            .collect();
        drop(state);
        if is_final && is_consistent {
            // The data thread sends the new entries to the secondary.
            self.0.wake.signal();
        }

        let mut changes = vec![Extents::default(); self.0.stores.len()];
        for segment in log.iter().flat_map(|writes| writes.segments()) {
            for (changed, part) in changes.iter_mut().zip(&segment.disks) {
                changed.put_all(&part.written);
            }
        }
        let mut read_bytes = 0;
        for (disk, range) in &mut ranges {
            if read_bytes < budget {
                let found = self.read(*disk, range, budget - read_bytes)?;
                for (part, content) in found.extents {
                    changes[*disk].put(part, content);
                }
                (range.start, read_bytes) = (found.end, read_bytes + found.cost_bytes);
            }
        }
        ranges.retain(|(_, range)| !range.is_empty());
        let mut state = self.0.lock();
        let mirror = state.mirror.as_mut().expect("set by start");
        mirror.put_back(&ranges);
        let pending_bytes = if is_consistent {
            0
        } else {
            mirror.pending_bytes()
        };
        drop(state);

        let (extents, data) = describe(&changes);
        let batch = Batch {
            is_consistent,
            checkpoint,
            read_bytes,
            pending_bytes,
            extents,
            ids,
        };
        Ok((batch, data))
    }

    /// Reads the first part of a range, including the acknowledged writes that the backend may still lack.
    fn read(
        &self,
        disk: usize,
        range: &Range<u64>,
        budget: u64,
    ) -> Result<SparseRead, MirrorError> {
        let due = self.0.lock().buffer.find_due(disk, range);
        let store = &self.0.stores[disk];
        let read = |offset, into: &mut Buffer| store.read_in_background(offset, into);
        match read_sparse(
            store,
            range.clone(),
            chunk_bytes(store.bytes()),
            budget,
            read,
        ) {
            Ok(mut found) => {
                found.extents.extend(due.within(range.start..found.end));
                Ok(found)
            }
            Err(_) if !store.is_open() => Err(MirrorError::Ended),
            Err(source) => {
                let store = store.name();
                Err(MirrorError::Read { store, source })
            }
        }
    }
}

impl Drop for Session<'_> {
    fn drop(&mut self) {
        // Free the log after releasing the lock.
        let mirror = self.0.lock().mirror.take();
        drop(mirror);
    }
}

/// Starts to record the changes of `disk` since this instant, and returns the ID of the backup.
fn record_backup(state: &mut State, disk: usize) -> Uuid {
    let mut changed = state.mirror.as_ref().expect("set by start").uncertain(disk);
    // The backend never receives these writes if the engine stops first.
    for (range, _) in state.buffer.find_due(disk, &(0..u64::MAX)).iter() {
        changed.insert(&range);
    }
    let id = Uuid::new_v4();
    state.changes.add(disk, id, changed);
    id
}

/// Lists the extents of each disk, and the data of those that are not zero.
fn describe(changes: &[Extents]) -> (Vec<Extent>, Vec<Bytes>) {
    let (mut extents, mut data) = (Vec::new(), Vec::new());
    for (disk, changed) in changes.iter().enumerate() {
        for (range, content) in changed.iter() {
            if let Content::Data(bytes) = content {
                data.push(bytes.clone());
            }
            extents.push(Extent {
                disk,
                offset: range.start,
                bytes: range.end - range.start,
                is_zero: !matches!(content, Content::Data(_)),
            });
        }
    }
    (extents, data)
}
