//! The RAM of a secondary. It is the memory of the waiting domain, so a promotion copies almost nothing.
//!
//! The primary's firmware and QEMU have given memory to frames that a new domain lacks. The engine keeps those pages itself. It
//! makes the frames of both domains equal at the promotion, when the device state says which of them have memory.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use super::layout::Layout;
use crate::guest::Ram;
use crate::limits::PAGE_BYTES;
use crate::support::page_set::PageSet;
use crate::sys::xen::{Domain, Mapping};

/// Pages per mapping. The kernel limits the number of mappings in a process.
pub(super) const CHUNK_PAGES: usize = 8192;
static ZEROS: [u8; PAGE_BYTES] = [0; PAGE_BYTES];

/// The replica's pages. It is empty in a guest that has booted or resumed on this host.
#[derive(Debug)]
pub struct Replica {
    pages: usize,
    chunks: Vec<Option<Mapping>>,
    /// The pages whose frames have no memory, unless they are zero.
    detached: BTreeMap<usize, Box<[u8]>>,
}

impl Replica {
    pub(super) fn empty(layout: &Layout) -> Self {
        Self {
            pages: layout.pages(),
            chunks: Vec::new(),
            detached: BTreeMap::new(),
        }
    }

    /// Maps all memory of a new domain.
    pub(super) fn map(domain: &Domain, layout: &Layout) -> io::Result<Self> {
        // Reserve what the promotion will allocate, so that it cannot fail for lack of memory.
        domain.set_populated(layout.spare().collect(), true)?;
        let mut replica = Self::empty(layout);
        for first in (0..replica.pages).step_by(CHUNK_PAGES) {
            let frames = layout.frames_of(first..replica.pages.min(first + CHUNK_PAGES));
            replica.chunks.push(Some(domain.map(&frames)?));
        }
        Ok(replica)
    }

    /// Gives memory to exactly the frames of `populated`, and stores the detached pages there.
    pub(super) fn attach(
        &mut self,
        domain: &Domain,
        layout: &Layout,
        populated: &PageSet,
    ) -> io::Result<()> {
        let differs = |&page: &usize| self.mapping(page).is_some() != populated.contains(page);
        let (missing, surplus): (Vec<usize>, Vec<usize>) =
            ((0..self.pages).filter(differs)).partition(|&page| populated.contains(page));
        for page in &surplus {
            // A mapping would keep the memory allocated.
            self.chunks[page / CHUNK_PAGES] = None;
        }
        domain.set_populated(layout.frames_of(surplus), false)?;
        for pages in missing.chunks(CHUNK_PAGES) {
            let frames = layout.frames_of(pages.iter().copied());
            domain.set_populated(frames.clone(), true)?;
            let mut mapping = domain.map(&frames)?;
            for (index, page) in pages.iter().enumerate() {
                mapping.copy_in(
                    index,
                    0,
                    self.detached.get(page).map_or(&ZEROS[..], |data| data),
                );
            }
        }
        Ok(())
    }

    /// Unmaps the domain's memory. That is slow for a large guest, so a promotion does it after the resume.
    pub(super) fn release(&mut self) {
        self.chunks.clear();
        self.detached.clear();
    }

    /// The mapping that has `page`, if its frame has memory.
    fn mapping(&self, page: usize) -> Option<&Mapping> {
        let chunk = self.chunks.get(page / CHUNK_PAGES)?.as_ref()?;
        chunk.has(page % CHUNK_PAGES).then_some(chunk)
    }

    /// Splits a range of RAM at page boundaries. Yields the page, the offset within it, and the part of the range.
    fn parts(
        &self,
        offset: usize,
        bytes: usize,
    ) -> impl Iterator<Item = (usize, usize, Range<usize>)> + use<> {
        assert!(offset <= self.bytes() && bytes <= self.bytes() - offset);
        let mut done = 0;
        std::iter::from_fn(move || {
            let (page, within) = ((offset + done) / PAGE_BYTES, (offset + done) % PAGE_BYTES);
            let part = done..bytes.min(done + PAGE_BYTES - within);
            done = part.end;
            (!part.is_empty()).then_some((page, within, part))
        })
    }

    fn write(&mut self, page: usize, within: usize, from: &[u8]) {
        let index = page % CHUNK_PAGES;
        match self.chunks.get_mut(page / CHUNK_PAGES) {
            Some(Some(chunk)) if chunk.has(index) => chunk.copy_in(index, within, from),
            _ if from == ZEROS => drop(self.detached.remove(&page)),
            _ => {
                let data = self.detached.entry(page).or_insert_with(|| ZEROS.into());
                data[within..][..from.len()].copy_from_slice(from);
            }
        }
    }
}

impl Ram for Replica {
    fn bytes(&self) -> usize {
        self.pages * PAGE_BYTES
    }

    fn copy_out(&self, offset: usize, into: &mut [u8]) {
        for (page, within, part) in self.parts(offset, into.len()) {
            let into = &mut into[part];
            if let Some(chunk) = self.mapping(page) {
                chunk.copy_out(page % CHUNK_PAGES, within, into);
            } else {
                let data = self.detached.get(&page).map_or(&ZEROS[..], |data| data);
                into.copy_from_slice(&data[within..][..into.len()]);
            }
        }
    }

    fn copy_in(&mut self, offset: usize, from: &[u8]) {
        for (page, within, part) in self.parts(offset, from.len()) {
            self.write(page, within, &from[part]);
        }
    }

    fn zero(&mut self, offset: usize, bytes: usize) {
        for (page, within, part) in self.parts(offset, bytes) {
            self.write(page, within, &ZEROS[..part.len()]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_without_a_frame_keep_their_contents_and_zero_pages_take_no_memory() {
        let (pages, chunks, detached) = (4, Vec::new(), BTreeMap::new());
        let mut replica = Replica {
            pages,
            chunks,
            detached,
        };
        replica.copy_in(PAGE_BYTES - 2, b"abcd");
        let mut read = [1; 6];
        replica.copy_out(PAGE_BYTES - 3, &mut read);
        assert_eq!(&read, b"\0abcd\0");
        replica.zero(PAGE_BYTES - 1, 2 * PAGE_BYTES + 1);
        replica.copy_out(PAGE_BYTES - 3, &mut read);
        assert_eq!(&read, b"\0a\0\0\0\0");
        assert_eq!(replica.detached.len(), 1);
    }
}
