//! The window: recent disk blocks that the secondary keeps in memory, so that references to them need no disk.
//!
//! Each block of a `Blocks` or `ReadRequest` frame gets the next number of the connection, and replaces the block that is one
//! window older. Frames are ordered, so the primary knows what the window holds when its reference arrives.

use std::ops::Range;

use bytes::Bytes;

use super::limits::PAGE_BYTES;
use super::references::{Block, BlockHasher, Digest, Offer, ReferenceError};
use crate::disk::Buffer;
use crate::support::fault::{Fault, is_injected};

/// The numbering of the window's blocks. Both nodes keep it.
#[derive(Debug, Clone, Copy)]
pub struct Numbering {
    size: u64,
    next: u64,
}

impl Numbering {
    /// Starts the numbers of a connection.
    pub fn new(offer: &Offer) -> Self {
        Self {
            size: offer.window_blocks.into(),
            next: 0,
        }
    }

    /// The size of the window, in blocks.
    #[expect(clippy::cast_possible_truncation, reason = "it comes from a u32")]
    pub fn size(self) -> usize {
        self.size as usize
    }

    /// The number of the next block.
    pub fn next(self) -> u64 {
        self.next
    }

    /// Numbers further `blocks`. Returns `None` if they exceed the window.
    pub fn take(&mut self, blocks: usize) -> Option<Range<u64>> {
        let numbers = (blocks <= self.size()).then(|| self.next..self.next + blocks as u64)?;
        self.next = numbers.end;
        Some(numbers)
    }

    /// The place of block `number`, unless a later block has replaced it.
    #[expect(clippy::cast_possible_truncation, reason = "it is below the size")]
    pub fn place(self, number: u64) -> Option<usize> {
        let is_kept = self.next - number <= self.size || is_injected(Fault::FillReplacedBlocks);
        is_kept.then(|| (number % self.size) as usize)
    }
}

/// One block, in the buffer of its frame or read.
#[derive(Debug, Clone)]
struct Kept {
    buffer: Bytes,
    index: usize,
}

/// The secondary's window for one connection.
#[derive(Debug)]
pub struct Window {
    hasher: BlockHasher,
    numbering: Numbering,
    /// Grows with the first blocks.
    places: Vec<Option<Kept>>,
}

impl Window {
    /// Creates the empty window of `offer`.
    pub fn new(offer: &Offer) -> Self {
        Self {
            hasher: BlockHasher::new(offer.key),
            numbering: Numbering::new(offer),
            places: Vec::new(),
        }
    }

    /// The hasher of the connection.
    pub fn hasher(&self) -> &BlockHasher {
        &self.hasher
    }

    /// The memory that the blocks take once all reads have ended.
    pub fn bytes(&self) -> usize {
        self.places.len() * PAGE_BYTES
    }

    /// Empties the places of further `blocks`, and returns the first number.
    ///
    /// # Errors
    /// If they exceed the window.
    pub fn reserve(&mut self, blocks: usize) -> Result<u64, ReferenceError> {
        let numbers = self.numbering.take(blocks).ok_or(ReferenceError::Invalid)?;
        let used = self.numbering.size().min(self.places.len() + blocks);
        self.places.resize(used, None);
        for place in numbers.clone().filter_map(|it| self.numbering.place(it)) {
            self.places[place] = None;
        }
        Ok(numbers.start)
    }

    /// Stores the blocks of `buffer` from the reserved number `first` on, unless later blocks have replaced them.
    pub fn fill(&mut self, first: u64, buffer: &Bytes) {
        for (number, index) in (first..).zip(0..buffer.len() / PAGE_BYTES) {
            if let Some(place) = self.numbering.place(number) {
                let buffer = buffer.clone();
                self.places[place] = Some(Kept { buffer, index });
            }
        }
    }

    /// Stores the payload of `Blocks`. Its digests are not needed, because each reference has one.
    ///
    /// # Errors
    /// If it is malformed, or exceeds the window.
    pub fn receive(&mut self, payload: &[u8]) -> Result<(), ReferenceError> {
        let (entries, []) = payload.as_chunks::<{ size_of::<Digest>() + PAGE_BYTES }>() else {
            return Err(ReferenceError::Invalid);
        };
        let first = self.reserve(entries.len())?;
        let mut buffer = Buffer::for_write(entries.len() * PAGE_BYTES);
        for (entry, block) in entries.iter().zip(buffer.chunks_mut(PAGE_BYTES)) {
            block.copy_from_slice(&entry[size_of::<Digest>()..]);
        }
        self.fill(first, &Bytes::from_owner(buffer));
        Ok(())
    }

    fn kept(&self, place: usize) -> Option<&Kept> {
        self.places.get(place)?.as_ref()
    }

    /// The block at `place`. The caller must verify it, because it may have waited in faulty RAM for days.
    pub(super) fn block(&self, place: usize) -> Option<&Block> {
        let kept = self.kept(place)?;
        kept.buffer.as_chunks().0.get(kept.index)
    }

    /// Returns a buffer without a copy, if it consists of exactly these places. The caller must verify its blocks.
    pub(super) fn whole_buffer(
        &self,
        places: impl Iterator<Item = Option<usize>>,
    ) -> Option<Bytes> {
        let (mut found, mut count) = (None, 0);
        for place in places {
            let kept = self.kept(place?)?;
            let buffer: &Bytes = found.get_or_insert(&kept.buffer);
            if kept.index != count || kept.buffer.as_ptr() != buffer.as_ptr() {
                return None;
            }
            count += 1;
        }
        (found.filter(|buffer| buffer.len() == count * PAGE_BYTES)).cloned()
    }
}
