//! Replaces the references of a transaction with their blocks, and verifies each block. Performs no I/O.

use std::collections::HashMap;
use std::ops::Range;

use bytes::Bytes;

use super::cursor::Cursor;
use super::frame::FrameKind;
use super::limits::PAGE_BYTES;
use super::pages::{Content, PageRuns};
use super::references::{Block, REFERENCE_BYTES, Reference, ReferenceError};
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
        let (Reference { source, digest }, window) = (reference, self.sources.window);
        if let Some(place) = self.place_in_window(source) {
            *into = *(window.block(place, &digest)).ok_or(ReferenceError::Window(place))?;
            return Ok(());
        }
        match self.staged_place(source.into()) {
            Some(at) => into.copy_from_slice(&self.staged[at..][..PAGE_BYTES]),
            None => (self.sources.read_ram)(source as usize * PAGE_BYTES, into),
        }
        let matches = window.hasher().digest(into) == digest || is_injected(Fault::TrustReferences);
        matches.then_some(()).ok_or(ReferenceError::Page(source))
    }

    /// Reads the references and the data of a disk write of `blocks` blocks.
    pub(super) fn write(
        &mut self,
        cursor: &mut Cursor<'_>,
        blocks: usize,
    ) -> Result<Bytes, ReferenceError> {
        // A write that has arrived early keeps its buffer.
        let mut ahead = *cursor;
        let places = (0..blocks).map(|_| {
            let reference = Reference::decode(&mut ahead)?;
            Some((self.place_in_window(reference.source)?, reference.digest))
        });
        if let Some(buffer) = self.sources.window.whole_buffer(places) {
            cursor.take(blocks * REFERENCE_BYTES);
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
