//! A set of the chunks of one disk.

use std::ops::Range;

use crate::disk::replication::bitmap_file::{CHUNKS_MAX, chunk_bytes};
use crate::support::page_set::PageSet;

/// A set of the chunks of a disk. It keeps the size that the disk had when the set was created.
#[derive(Debug, Clone)]
pub struct ChunkSet {
    chunks: PageSet,
    disk_bytes: u64,
    chunk_bytes: u64,
}

impl ChunkSet {
    /// Creates an empty set with the chunk size of the dirty bitmap.
    pub fn new(disk_bytes: u64) -> Self {
        Self::with_chunk_bytes(disk_bytes, chunk_bytes(disk_bytes))
    }

    /// Creates an empty set.
    pub fn with_chunk_bytes(disk_bytes: u64, chunk_bytes: u64) -> Self {
        Self {
            chunks: PageSet::new(index(disk_bytes.div_ceil(chunk_bytes))),
            disk_bytes,
            chunk_bytes,
        }
    }

    /// Adds the chunks that overlap `range`. Ignores the part beyond the end of the set.
    pub fn insert(&mut self, range: &Range<u64>) {
        let end = range.end.min(self.disk_bytes);
        if range.start < end {
            let chunks = range.start / self.chunk_bytes..end.div_ceil(self.chunk_bytes);
            self.chunks.insert(index(chunks.start)..index(chunks.end));
        }
    }

    /// Adds all chunks.
    pub fn fill(&mut self) {
        self.chunks.fill();
    }

    /// The total length of the chunks.
    pub fn bytes(&self) -> u64 {
        self.offset_of(self.chunks.count())
    }

    /// The byte ranges of the chunks, in ascending order.
    pub fn ranges(&self) -> impl Iterator<Item = Range<u64>> {
        self.chunks.runs().map(|run| self.range_of(&run))
    }

    /// Removes the first run of about `most` bytes at or after the offset `from`.
    pub fn take(&mut self, from: u64, most: u64) -> Option<Range<u64>> {
        let [from, most] = [from, most].map(|bytes| index(bytes.div_ceil(self.chunk_bytes)));
        let run = self.chunks.next_run(from, most)?;
        self.chunks.remove(run.clone());
        Some(self.range_of(&run))
    }

    /// Returns the set for the present size of the disk, including all added space. Returns `None` if the disk has shrunk.
    pub fn grown_to(&self, disk_bytes: u64) -> Option<Self> {
        if disk_bytes <= self.disk_bytes {
            return (disk_bytes == self.disk_bytes).then(|| self.clone());
        }
        let mut grown = Self::new(disk_bytes);
        for range in self.ranges().chain([self.disk_bytes..disk_bytes]) {
            grown.insert(&range);
        }
        Some(grown)
    }

    /// Appends the disk size, the chunk size and one bit per chunk. Each is in little-endian 64-bit words.
    pub fn encode(&self, to: &mut Vec<u8>) {
        let sizes = [self.disk_bytes, self.chunk_bytes];
        for word in sizes.iter().chain(self.chunks.words()) {
            to.extend_from_slice(&word.to_le_bytes());
        }
    }

    /// Removes an encoded set from the start of `bytes`. Returns `None` if it is invalid.
    pub fn decode(bytes: &mut &[u8]) -> Option<Self> {
        let (disk_bytes, chunk_bytes) = (next_word(bytes)?, next_word(bytes)?);
        if chunk_bytes == 0 || disk_bytes.div_ceil(chunk_bytes) > CHUNKS_MAX {
            return None;
        }
        let chunks = index(disk_bytes.div_ceil(chunk_bytes));
        Some(Self {
            chunks: PageSet::from_words(chunks, || next_word(bytes))?,
            disk_bytes,
            chunk_bytes,
        })
    }

    fn range_of(&self, chunks: &Range<usize>) -> Range<u64> {
        self.offset_of(chunks.start)..self.offset_of(chunks.end)
    }

    fn offset_of(&self, chunk: usize) -> u64 {
        (self.chunk_bytes.saturating_mul(chunk as u64)).min(self.disk_bytes)
    }
}

/// Removes a little-endian word from the start of `bytes`.
pub(super) fn next_word(bytes: &mut &[u8]) -> Option<u64> {
    let (word, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(u64::from_le_bytes(*word))
}

fn index(number: u64) -> usize {
    usize::try_from(number).expect("the number fits in usize")
}
