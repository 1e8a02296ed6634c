//! Records what the copy of a backup lacks; see [`super::session`]. Performs no I/O.

use std::ops::Range;
use std::sync::Arc;

use crate::disk::replication::bitmap::chunk_bytes;
use crate::disk::writeback::writes::Writes;
use crate::limits::COPY_SPAN_BYTES;
use crate::page_set::PageSet;

/// The memory that a log entry needs beyond its writes.
const ENTRY_BYTES: usize = 1024;
/// The most runs of chunks that one batch takes.
const RUNS_MAX: usize = 64;

/// The chunks of one disk that must be read.
#[derive(Debug)]
struct Pending {
    chunks: PageSet,
    /// The chunk at which the search continues, so that rewritten chunks do not starve the others.
    cursor: usize,
    disk_bytes: u64,
}

impl Pending {
    fn all(disk_bytes: u64) -> Self {
        let mut chunks = PageSet::new(index(disk_bytes.div_ceil(chunk_bytes(disk_bytes))));
        chunks.fill();
        Self {
            chunks,
            cursor: 0,
            disk_bytes,
        }
    }

    fn bytes(&self) -> u64 {
        (self.chunks.count() as u64 * chunk_bytes(self.disk_bytes)).min(self.disk_bytes)
    }

    fn chunks_of(&self, range: &Range<u64>) -> Range<usize> {
        let size = chunk_bytes(self.disk_bytes);
        index(range.start / size)..index(range.end.div_ceil(size))
    }

    fn insert(&mut self, range: &Range<u64>) {
        self.chunks.insert(self.chunks_of(range));
    }

    /// Removes a run of chunks of about `most` bytes.
    fn take(&mut self, most: u64) -> Option<Range<u64>> {
        let size = chunk_bytes(self.disk_bytes);
        let next_run = |from| self.chunks.next_run(from, index(most.div_ceil(size)));
        let run = next_run(self.cursor).or_else(|| next_run(0))?;
        self.chunks.remove(run.clone());
        self.cursor = run.end;
        Some(run.start as u64 * size..(run.end as u64 * size).min(self.disk_bytes))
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
    /// Starts with all of the disks pending. The log may use `limit_bytes` of memory.
    pub(super) fn new(disk_bytes: impl Iterator<Item = u64>, limit_bytes: usize) -> Self {
        Self {
            pending: disk_bytes.map(Pending::all).collect(),
            log: Vec::new(),
            charged: 0,
            limit_bytes,
        }
    }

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

    /// Returns the log and empties it.
    pub(super) fn take_log(&mut self) -> Vec<Arc<Writes>> {
        self.charged = 0;
        std::mem::take(&mut self.log)
    }

    /// Removes the pending ranges for one batch. They may be mostly holes, so they exceed what the batch can read.
    pub(super) fn take_ranges(&mut self) -> Vec<(usize, Range<u64>)> {
        let (mut ranges, mut most) = (Vec::new(), COPY_SPAN_BYTES);
        for (disk, pending) in self.pending.iter_mut().enumerate() {
            while most > 0
                && ranges.len() < RUNS_MAX
                && let Some(range) = pending.take(most)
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
            let pending = &mut self.pending[*disk];
            pending.insert(range);
            pending.cursor = pending.chunks_of(range).start;
        }
    }

    /// How much remains to be read.
    pub(super) fn pending_bytes(&self) -> u64 {
        self.pending.iter().map(Pending::bytes).sum()
    }
}

fn index(number: u64) -> usize {
    usize::try_from(number).expect("the number fits in usize")
}
