//! Records what the copy of a backup lacks; see [`super::session`]. Performs no I/O.

use std::ops::Range;
use std::sync::Arc;

use crate::disk::changes::chunk_set::ChunkSet;
use crate::disk::writeback::extents::{Content, Extents};
use crate::disk::writeback::writes::Writes;
use crate::limits::COPY_SPAN_BYTES;

/// The memory that a log entry needs beyond its writes.
const ENTRY_BYTES: usize = 1024;
/// The most runs of chunks that one batch takes.
const RUNS_MAX: usize = 64;

/// The state of the copy of one disk.
#[derive(Debug)]
pub(super) struct DiskCopy {
    /// The chunks that must be read.
    pending: ChunkSet,
    /// The offset at which the search continues, so that rewritten chunks do not starve the others.
    cursor: u64,
    /// The chunks in which the copy may differ from the backend even when it is complete. The copy has zeroes for a
    /// discard, but a shared disk may keep its data.
    uncertain: ChunkSet,
}

impl DiskCopy {
    /// `due` holds the released writes that the backend may still lack.
    pub(super) fn new(disk_bytes: u64, pending: ChunkSet, due: &Extents) -> Self {
        let mut copy = Self {
            pending,
            cursor: 0,
            uncertain: ChunkSet::new(disk_bytes),
        };
        copy.note_discards(due);
        copy
    }

    fn note_discards(&mut self, written: &Extents) {
        for (range, content) in written.iter() {
            if matches!(content, Content::Discarded) {
                self.uncertain.insert(&range);
            }
        }
    }

    /// Removes a run of pending chunks of about `most` bytes.
    fn take(&mut self, most: u64) -> Option<Range<u64>> {
        let run = (self.pending.take(self.cursor, most)).or_else(|| self.pending.take(0, most))?;
        self.cursor = run.end;
        Some(run)
    }
}

/// What the copy lacks.
#[derive(Debug)]
pub struct Mirror {
    /// Indexed by disk number.
    disks: Vec<DiskCopy>,
    log: Vec<Arc<Writes>>,
    charged: usize,
    limit_bytes: usize,
}

impl Mirror {
    /// The log may use `limit_bytes` of memory.
    pub(super) fn new(disks: Vec<DiskCopy>, limit_bytes: usize) -> Self {
        Self {
            disks,
            log: Vec::new(),
            charged: 0,
            limit_bytes,
        }
    }

    /// Records writes that have been released to the backends. Does no I/O.
    pub fn record(&mut self, writes: Arc<Writes>) {
        let charged = self.charged + writes.charged() + ENTRY_BYTES;
        let is_logged = charged <= self.limit_bytes;
        for segment in writes.segments() {
            for (copy, part) in self.disks.iter_mut().zip(&segment.disks) {
                copy.note_discards(&part.written);
                if !is_logged {
                    (part.written.iter()).for_each(|(range, _)| copy.pending.insert(&range));
                }
            }
        }
        if is_logged {
            self.charged = charged;
            self.log.push(writes);
        }
    }

    /// Records that `disk` may differ from its copy anywhere.
    pub fn distrust(&mut self, disk: usize) {
        self.disks[disk].uncertain.fill();
    }

    /// The chunks in which the complete copy may differ from the backend.
    pub(super) fn uncertain(&self, disk: usize) -> ChunkSet {
        self.disks[disk].uncertain.clone()
    }

    /// Returns the log and empties it.
    pub(super) fn take_log(&mut self) -> Vec<Arc<Writes>> {
        self.charged = 0;
        std::mem::take(&mut self.log)
    }

    /// Removes the pending ranges for one batch. They may be mostly holes, so they exceed what the batch can read.
    pub(super) fn take_ranges(&mut self) -> Vec<(usize, Range<u64>)> {
        let (mut ranges, mut most) = (Vec::new(), COPY_SPAN_BYTES);
        for (disk, copy) in self.disks.iter_mut().enumerate() {
            while most > 0
                && ranges.len() < RUNS_MAX
                && let Some(range) = copy.take(most)
            {
                most = most.saturating_sub(range.end - range.start);
                ranges.push((disk, range));
            }
        }
        ranges
    }

    /// Returns the ranges that a batch has not read. The next batch starts with the first of them.
    pub(super) fn put_back(&mut self, ranges: &[(usize, Range<u64>)]) {
        for (disk, range) in ranges.iter().rev() {
            let copy = &mut self.disks[*disk];
            copy.pending.insert(range);
            copy.cursor = range.start;
        }
    }

    /// How much remains to be read.
    pub(super) fn pending_bytes(&self) -> u64 {
        self.disks.iter().map(|copy| copy.pending.bytes()).sum()
    }
}
