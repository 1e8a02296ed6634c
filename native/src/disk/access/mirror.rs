//! Copies the disks of a running guest without delaying it.
//!
//! The mirror reads every chunk once and logs the writes that are released to the backends meanwhile. The guest's write
//! path only appends a reference to the log. If the log is full, it marks the written chunks to be read again instead.
//!
//! A batch takes the log and some pending chunks under one lock, and reads those chunks afterwards. A read can return
//! newer data than the log, but the next log then has that write. Once no chunk is pending, the log alone therefore brings
//! the copy to the last acknowledged checkpoint. For an unprotected guest, it brings the copy to the state after a power
//! failure at that instant.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use fixedbitset::FixedBitSet;

use super::protocol::{Batch, Extent};
use crate::disk::backend::buffer::Buffer;
use crate::disk::replication::bitmap::chunk_bytes;
use crate::disk::shared::Shared;
use crate::disk::writeback::extents::{Content, Extents, sparse_extents};
use crate::disk::writeback::writes::Writes;

/// The memory limit of the log.
pub(super) const LOG_BYTES: usize = 64 << 20;
/// The memory that a log entry needs beyond its writes.
const ENTRY_BYTES: usize = 1024;
/// The most that one batch reads, unless a chunk is larger.
const READ_MAX_BYTES: u64 = 4 << 20;

/// A failure to read the disks for a backup.
#[derive(Debug, thiserror::Error)]
pub enum MirrorError {
    #[error("another backup of this VM is running")]
    Busy,
    #[error("the guest no longer runs on this node")]
    Ended,
    #[error("failed to read {store}")]
    Read {
        store: String,
        #[source]
        source: io::Error,
    },
}

/// The chunks of one disk that must be read.
#[derive(Debug)]
struct Pending {
    chunks: FixedBitSet,
    /// The number of set bits.
    count: usize,
    /// The word at which the search continues, so that rewritten chunks do not starve the others.
    cursor: usize,
    disk_bytes: u64,
}

impl Pending {
    fn all(disk_bytes: u64) -> Self {
        let count = index(disk_bytes.div_ceil(chunk_bytes(disk_bytes)));
        let mut chunks = FixedBitSet::with_capacity(count);
        chunks.insert_range(..);
        Self {
            chunks,
            count,
            cursor: 0,
            disk_bytes,
        }
    }

    fn bytes(&self) -> u64 {
        (self.count as u64 * chunk_bytes(self.disk_bytes)).min(self.disk_bytes)
    }

    fn insert(&mut self, range: &Range<u64>) {
        let size = chunk_bytes(self.disk_bytes);
        let chunks = index(range.start / size)..index(range.end.div_ceil(size));
        self.count += self.chunks.count_zeroes(chunks.clone());
        self.chunks.insert_range(chunks);
    }

    /// Removes a run of chunks of about `most` bytes.
    fn take(&mut self, most: u64) -> Option<Range<u64>> {
        if self.count == 0 {
            return None;
        }
        let words = self.chunks.as_slice();
        let mut order = (self.cursor..words.len()).chain(0..self.cursor);
        self.cursor = order.find(|word| words[*word] != 0)?;
        let first =
            self.cursor * usize::BITS as usize + words[self.cursor].trailing_zeros() as usize;
        let size = chunk_bytes(self.disk_bytes);
        let run = (first..).take(index(most.div_ceil(size)));
        let end = first + run.take_while(|chunk| self.chunks.contains(*chunk)).count();
        self.chunks.remove_range(first..end);
        self.count -= end - first;
        Some(first as u64 * size..(end as u64 * size).min(self.disk_bytes))
    }
}

/// What the copy lacks.
#[derive(Debug)]
pub struct Mirror {
    /// Indexed by disk number.
    pending: Vec<Pending>,
    log: Vec<Arc<Writes>>,
    charged: usize,
    limit_bytes: usize,
}

impl Mirror {
    /// Records writes that have been released to the backends. Does no I/O.
    pub fn record(&mut self, writes: Arc<Writes>) {
        let charged = self.charged + writes.charged() + ENTRY_BYTES;
        if charged <= self.limit_bytes {
            self.charged = charged;
            return self.log.push(writes);
        }
        for segment in writes.segments() {
            for (pending, part) in self.pending.iter_mut().zip(&segment.disks) {
                for (range, _) in part.written.iter() {
                    pending.insert(&range);
                }
            }
        }
    }

    /// Removes pending ranges of about `most` bytes in total.
    fn take_ranges(&mut self, mut most: u64) -> Vec<(usize, Range<u64>)> {
        let mut ranges = Vec::new();
        for (disk, pending) in self.pending.iter_mut().enumerate() {
            while most > 0
                && let Some(range) = pending.take(most)
            {
                most = most.saturating_sub(range.end - range.start);
                ranges.push((disk, range));
            }
        }
        ranges
    }
}

/// A running mirror. There is at most one for a guest.
#[derive(Debug)]
pub(super) struct Session<'a>(&'a Shared);

impl<'a> Session<'a> {
    /// Starts a mirror whose log may use `limit_bytes` of memory.
    pub(super) fn start(shared: &'a Shared, limit_bytes: usize) -> Result<Self, MirrorError> {
        let stores = shared.stores.iter();
        let mirror = Mirror {
            pending: stores.map(|store| Pending::all(store.bytes())).collect(),
            log: Vec::new(),
            charged: 0,
            limit_bytes,
        };
        let mut state = shared.lock();
        if state.mirror.is_some() {
            return Err(MirrorError::Busy);
        }
        state.mirror = Some(mirror);
        Ok(Self(shared))
    }

    /// Returns the next batch and the data of its extents. The session is unusable after an error.
    pub(super) fn next(&self, read_bytes: u64) -> Result<(Batch, Vec<Bytes>), MirrorError> {
        let mut state = self.0.lock();
        let checkpoint = state.acked_epoch;
        let mirror = state.mirror.as_mut().expect("set by start");
        let ranges = mirror.take_ranges(read_bytes.min(READ_MAX_BYTES));
        let pending_bytes = mirror.pending.iter().map(Pending::bytes).sum();
        let log = std::mem::take(&mut mirror.log);
        mirror.charged = 0;
        drop(state);

        let mut changes = vec![Extents::default(); self.0.stores.len()];
        for segment in log.iter().flat_map(|writes| writes.segments()) {
            for (changed, part) in changes.iter_mut().zip(&segment.disks) {
                changed.put_all(&part.written);
            }
        }
        let mut batch = Batch {
            is_consistent: pending_bytes == 0 && ranges.is_empty(),
            checkpoint,
            read_bytes: 0,
            pending_bytes,
            extents: Vec::new(),
        };
        for (disk, range) in ranges {
            batch.read_bytes += range.end - range.start;
            for (part, content) in sparse_extents(range.start, &self.read(disk, &range)?) {
                changes[disk].put(part, content);
            }
        }
        let mut data = Vec::new();
        for (disk, changed) in changes.iter().enumerate() {
            for (range, content) in changed.iter() {
                if let Content::Data(bytes) = content {
                    data.push(bytes.clone());
                }
                batch.extents.push(Extent {
                    disk,
                    offset: range.start,
                    bytes: range.end - range.start,
                    is_zero: matches!(content, Content::Zeroes { .. }),
                });
            }
        }
        Ok((batch, data))
    }

    /// Reads a range, including the acknowledged writes that the backend may still lack.
    fn read(&self, disk: usize, range: &Range<u64>) -> Result<Bytes, MirrorError> {
        let due = self.0.lock().backlog.find_due(disk, range);
        let store = &self.0.stores[disk];
        let mut buffer = Buffer::new(index(range.end - range.start));
        match store.read_in_background(range.start, &mut buffer) {
            Ok(()) => {}
            Err(_) if !store.is_open() => return Err(MirrorError::Ended),
            Err(source) => {
                let store = store.name();
                return Err(MirrorError::Read { store, source });
            }
        }
        due.overlay(range.start, &mut buffer);
        Ok(Bytes::from_owner(buffer))
    }
}

impl Drop for Session<'_> {
    fn drop(&mut self) {
        // Free the log after releasing the lock.
        let mirror = self.0.lock().mirror.take();
        drop(mirror);
    }
}

fn index(number: u64) -> usize {
    usize::try_from(number).expect("the number fits in usize")
}
