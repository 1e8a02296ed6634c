//! The sample reveals a disk that has gone back in time without its bitmap, as after the rollback of one volume. Performs no I/O.
//!
//! The bitmap file holds the digests of a few recently written blocks, which the engine compares when it starts:
//!
//! ```text
//!  written ── a flush begins ──► flushing ── it succeeds ──► flushed ── a record ──► kept
//! ```
//!
//! No power cut causes a mismatch. An entry reaches the file only after its block is durable, and it has durably left the file
//! before the next write of that block begins. Only such a write waits for the sample.

use std::collections::VecDeque;
use std::ops::Range;

use xxhash_rust::xxh3::xxh3_64;

/// The number of entries in the file. They fit into one sector.
pub const ENTRIES_MAX: usize = 24;
/// The number of blocks in each earlier stage.
pub const CANDIDATES_MAX: usize = 16;
/// The largest sampled block. A torn write can also damage the rest of a physical sector of this size.
pub const BLOCK_BYTES: u32 = 4096;

/// The digest of the start of one write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Entry {
    /// The position on the guest's disk.
    pub offset: u64,
    /// At most [`BLOCK_BYTES`].
    pub bytes: u32,
    /// The xxh3 of these bytes.
    pub digest: u64,
}

impl Entry {
    /// Describes the start of `data`.
    pub fn of(offset: u64, data: &[u8]) -> Self {
        let bytes = u32::try_from(data.len()).map_or(BLOCK_BYTES, |all| all.min(BLOCK_BYTES));
        Self {
            offset,
            bytes,
            digest: xxh3_64(&data[..bytes as usize]),
        }
    }

    /// The bytes that the entry describes.
    pub fn range(&self) -> Range<u64> {
        self.offset..self.offset.saturating_add(self.bytes.into())
    }
}

fn share_a_block(one: &Range<u64>, other: &Range<u64>) -> bool {
    let block = u64::from(BLOCK_BYTES);
    one.start / block < other.end.div_ceil(block) && other.start / block < one.end.div_ceil(block)
}

fn push(list: &mut VecDeque<Entry>, entry: Entry, most: usize) {
    if list.len() == most {
        list.pop_front();
    }
    list.push_back(entry);
}

/// Selects the entries of one disk. Each list has its oldest entry first.
#[derive(Debug, Default)]
pub struct Sampler {
    /// The writes in flight. The flag means that another write has overlapped, so the resulting data is unknown.
    in_flight: Vec<(Range<u64>, bool)>,
    written: VecDeque<Entry>,
    flushing: Option<VecDeque<Entry>>,
    flushed: VecDeque<Entry>,
    /// The entries that the file should hold.
    kept: VecDeque<Entry>,
    /// The entries that stable storage may hold.
    stored: Vec<Entry>,
}

impl Sampler {
    /// The state of an engine that has loaded `stored`.
    pub fn new(stored: Vec<Entry>) -> Self {
        Self {
            kept: stored.iter().copied().collect(),
            stored,
            ..Self::default()
        }
    }

    /// Notes that `range` is about to change. The caller must record the sample first if [`Self::is_stored`] holds.
    pub fn begin_write(&mut self, range: &Range<u64>) {
        let mut is_contested = false;
        for (other, is_other_contested) in &mut self.in_flight {
            let overlaps = share_a_block(range, other);
            *is_other_contested |= overlaps;
            is_contested |= overlaps;
        }
        self.in_flight.push((range.clone(), is_contested));
        let lists = [&mut self.written, &mut self.flushed, &mut self.kept];
        for list in lists.into_iter().chain(&mut self.flushing) {
            list.retain(|entry| !share_a_block(range, &entry.range()));
        }
    }

    /// Whether stable storage may hold an entry for a part of `range`.
    pub fn is_stored(&self, range: &Range<u64>) -> bool {
        (self.stored.iter()).any(|entry| share_a_block(range, &entry.range()))
    }

    /// Ends the write. Only a successful write of data has an `entry`.
    pub fn end_write(&mut self, range: &Range<u64>, entry: Option<Entry>) {
        let found = self.in_flight.iter().position(|(other, _)| other == range);
        let is_contested = found.is_none_or(|index| self.in_flight.swap_remove(index).1);
        if let Some(entry) = entry.filter(|_| !is_contested) {
            push(&mut self.written, entry, CANDIDATES_MAX);
        }
    }

    /// Returns whether this flush covers the written entries. Only one flush at a time does.
    pub fn begin_flush(&mut self) -> bool {
        let is_covering = self.flushing.is_none();
        if is_covering {
            self.flushing = Some(std::mem::take(&mut self.written));
        }
        is_covering
    }

    /// Ends a flush for which [`Self::begin_flush`] has returned true.
    pub fn end_flush(&mut self) {
        for entry in self.flushing.take().into_iter().flatten() {
            push(&mut self.flushed, entry, CANDIDATES_MAX);
        }
    }

    /// Call this after a failed flush or a close. The writes may be lost even if a later flush succeeds.
    pub fn forget_unflushed(&mut self) {
        self.written.clear();
        self.flushing.iter_mut().for_each(VecDeque::clear);
        (self.in_flight.iter_mut()).for_each(|(_, is_contested)| *is_contested = true);
    }

    /// Whether flushed entries wait for a record.
    pub fn has_flushed(&self) -> bool {
        !self.flushed.is_empty()
    }

    /// Adds the newest flushed entries, at most `added`. Returns the entries that the caller must write to the file.
    pub fn begin_record(&mut self, added: usize) -> Vec<Entry> {
        let first = self.flushed.len().saturating_sub(added);
        for entry in self.flushed.split_off(first) {
            push(&mut self.kept, entry, ENTRIES_MAX);
            self.stored.push(entry);
        }
        self.kept.iter().copied().collect()
    }

    /// Notes that the result of [`Self::begin_record`] is durable.
    pub fn end_record(&mut self, entries: Vec<Entry>) {
        self.stored = entries;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn block(number: u64) -> Range<u64> {
        number * 4096..(number + 1) * 4096
    }

    fn write(sampler: &mut Sampler, number: u64) {
        sampler.begin_write(&block(number));
        sampler.end_write(&block(number), Some(Entry::of(number * 4096, &[7; 4096])));
    }

    fn flush(sampler: &mut Sampler) {
        assert!(sampler.begin_flush());
        sampler.end_flush();
    }

    fn record(sampler: &mut Sampler, added: usize) -> Vec<u64> {
        let entries = sampler.begin_record(added);
        sampler.end_record(entries.clone());
        entries.iter().map(|entry| entry.offset / 4096).collect()
    }

    #[test]
    fn only_a_write_that_has_ended_before_a_successful_flush_is_recorded() {
        let mut sampler = Sampler::default();
        write(&mut sampler, 1);
        sampler.forget_unflushed();
        write(&mut sampler, 2);
        assert!(sampler.begin_flush());
        write(&mut sampler, 3);
        assert!(!sampler.begin_flush() && record(&mut sampler, 9).is_empty());
        sampler.end_flush();
        assert_eq!(record(&mut sampler, 9), [2]);
    }

    #[test]
    fn overlapping_writes_leave_no_entry() {
        let mut sampler = Sampler::default();
        let sector = 4096 + 512..4096 + 1024;
        sampler.begin_write(&sector);
        write(&mut sampler, 1);
        write(&mut sampler, 2);
        sampler.end_write(&sector, Some(Entry::of(sector.start, &[7; 512])));
        flush(&mut sampler);
        assert_eq!(record(&mut sampler, 9), [2]);
    }

    #[test]
    fn a_write_waits_for_each_entry_that_the_file_may_still_hold() {
        let old = (0..ENTRIES_MAX as u64).map(|number| Entry::of(number * 4096, &[7; 512]));
        let mut sampler = Sampler::new(old.collect());
        write(&mut sampler, 50);
        flush(&mut sampler);
        // This record displaces block 0, and fails.
        assert_eq!(sampler.begin_record(1).len(), ENTRIES_MAX);
        for number in [0, 50] {
            sampler.begin_write(&block(number));
            assert!(sampler.is_stored(&block(number)));
        }
        assert_eq!(
            record(&mut sampler, 0),
            (1..ENTRIES_MAX as u64).collect::<Vec<_>>()
        );
        assert!(!sampler.is_stored(&block(0)) && !sampler.is_stored(&block(50)));
    }
}
