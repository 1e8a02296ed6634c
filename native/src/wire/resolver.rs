//! Replaces the references of a transaction with their blocks, and verifies each block. Performs no I/O.

use std::collections::HashMap;
use std::ops::Range;

use bytes::Bytes;

use super::cursor::Cursor;
use super::frame::FrameKind;
use super::limits::PAGE_BYTES;
use super::pages::{Content, PageRuns};
use super::references::{Block, Reference, ReferenceError};
use super::window::Window;
use crate::disk::Buffer;
use crate::support::fault::{Fault, is_injected};

/// The source of a written block that follows as data.
pub(super) const NO_SOURCE: u32 = u32::MAX;

/// What the references of a connection can name.
#[derive(Clone, Copy)]
pub struct Sources<'a> {
    /// The window.
    pub window: &'a Window,
    /// Copies guest RAM of the replica from a byte offset.
    pub read_ram: &'a dyn Fn(usize, &mut [u8]),
}

/// The places of the whole pages in the staging buffer. Only a reference to a page fills it.
#[derive(Debug, Default)]
pub(super) struct StagedPages {
    places: HashMap<u64, usize>,
    /// The number of payloads that `places` covers.
    payloads: usize,
}

pub(super) struct Resolver<'a> {
    pub(super) sources: Sources<'a>,
    pub(super) guest_pages: u64,
    pub(super) staged: &'a [u8],
    pub(super) payloads: &'a [(FrameKind, Range<usize>)],
    pub(super) pages: &'a mut StagedPages,
}

impl Resolver<'_> {
    /// Copies the block of `reference`.
    pub(super) fn copy(
        &mut self,
        reference: Reference,
        into: &mut Block,
    ) -> Result<(), ReferenceError> {
        let source = reference.source;
        if let Some(place) = self.place_in_window(source) {
            *into = *(self.sources.window.block(place)).ok_or(ReferenceError::Invalid)?;
        } else if let Some(at) = self.staged_place(source.into()) {
            into.copy_from_slice(&self.staged[at..][..PAGE_BYTES]);
        } else {
            (self.sources.read_ram)(source as usize * PAGE_BYTES, into);
        }
        self.verify(reference, into)
    }

    fn verify(&self, reference: Reference, block: &Block) -> Result<(), ReferenceError> {
        let Reference { source, digest } = reference;
        let hasher = self.sources.window.hasher();
        if hasher.digest(block) == digest || is_injected(Fault::TrustReferences) {
            return Ok(());
        }
        let place = self.place_in_window(source);
        Err(place.map_or(ReferenceError::Page(source), ReferenceError::Window))
    }

    /// Reads the references and the data of a disk write of `blocks` blocks.
    pub(super) fn write(
        &mut self,
        cursor: &mut Cursor<'_>,
        blocks: usize,
    ) -> Result<Bytes, ReferenceError> {
        // A write that has arrived early keeps its buffer.
        let mut ahead = *cursor;
        let places =
            (0..blocks).map(|_| self.place_in_window(Reference::decode(&mut ahead)?.source));
        if let Some(buffer) = self.sources.window.whole_buffer(places) {
            for block in buffer.as_chunks().0 {
                let reference = Reference::decode(cursor).ok_or(ReferenceError::Invalid)?;
                self.verify(reference, block)?;
            }
            return Ok(buffer);
        }
        let mut buffer = Buffer::for_write(blocks * PAGE_BYTES);
        for block in buffer.as_chunks_mut().0 {
            if cursor.rest().starts_with(&NO_SOURCE.to_le_bytes()) {
                let entry = cursor.take(4 + PAGE_BYTES).and_then(<[u8]>::last_chunk);
                *block = *entry.ok_or(ReferenceError::Invalid)?;
            } else {
                self.copy(
                    Reference::decode(cursor).ok_or(ReferenceError::Invalid)?,
                    block,
                )?;
            }
        }
        Ok(Bytes::from_owner(buffer))
    }

    fn place_in_window(&self, source: u32) -> Option<usize> {
        usize::try_from(u64::from(source).checked_sub(self.guest_pages)?).ok()
    }

    fn staged_place(&mut self, page: u64) -> Option<usize> {
        let new = &self.payloads[self.pages.payloads..];
        for (_, payload) in new.iter().filter(|(kind, _)| *kind == FrameKind::Pages) {
            for run in PageRuns::from_validated(&self.staged[payload.clone()]) {
                if let Content::Raw(bytes) = run.content {
                    let first = bytes.as_ptr().addr() - self.staged.as_ptr().addr();
                    let places = (first..first + bytes.len()).step_by(PAGE_BYTES);
                    self.pages.places.extend((run.first_page..).zip(places));
                }
            }
        }
        self.pages.payloads = self.payloads.len();
        self.pages.places.get(&page).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::references::Offer;

    /// Resolves a write of the first `blocks` of a window of two blocks. With `is_damaged`, the first has changed since its digest.
    fn resolve(blocks: u32, is_damaged: bool) -> Result<Bytes, ReferenceError> {
        let mut window = Window::new(&Offer {
            key: [0x5a; 16],
            window_blocks: 2,
        });
        let digest = window.hasher().digest(&[7; PAGE_BYTES]);
        let mut payload = [&digest[..], &[7; PAGE_BYTES]].concat().repeat(2);
        payload[100] ^= u8::from(is_damaged);
        window.receive(&payload)?;
        let mut references = Vec::new();
        (0..blocks).for_each(|source| Reference { source, digest }.encode(&mut references));
        let mut resolver = Resolver {
            sources: Sources {
                window: &window,
                read_ram: &|_, _| unreachable!("the guest has no pages"),
            },
            guest_pages: 0,
            staged: &[],
            payloads: &[],
            pages: &mut StagedPages::default(),
        };
        resolver.write(&mut Cursor::new(&references), blocks as usize)
    }

    #[test]
    fn a_block_of_the_window_is_verified_whether_it_is_copied_or_shared() {
        for blocks in [1, 2] {
            let data = vec![7; blocks as usize * PAGE_BYTES];
            assert_eq!(resolve(blocks, false), Ok(data.into()));
            assert_eq!(resolve(blocks, true), Err(ReferenceError::Window(0)));
        }
    }
}
