//! Finds and copies the dirty pages of a running domain.
//!
//! A mapping goes stale when the guest replaces the memory behind a frame. Xen logs that as a write, so a mapping is good until
//! the log reports its frame. The dirty frames are therefore mapped again after each read of the log. Ordinary RAM of a guest
//! without PV drivers never moves, so its mappings are kept. That saves a hypercall for each page of a checkpoint.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;

use super::error::XenError;
use super::layout::Layout;
use super::replica::CHUNK_PAGES;
use crate::guest::error::{GuestError, call};
use crate::limits::PAGE_BYTES;
use crate::support::page_set::PageSet;
use crate::sys::xen::{Domain, LogRead, Mapping};

/// The scan skips this many bytes of an empty bitmap at once.
const BLOCK_BYTES: usize = 256;

/// The primary's access to guest RAM.
#[derive(Debug)]
pub(super) struct Capture {
    layout: Layout,
    bitmap: Vec<u8>,
    /// The size of the domain in pages, while its ordinary RAM cannot move.
    stable_size: Option<usize>,
    /// Ordinary RAM, by first frame. It is mapped on first use.
    kept: BTreeMap<usize, Mapping>,
    /// Other pages that the last read of the log reported, in ascending order.
    fresh: Option<(Vec<usize>, Mapping)>,
    /// The pages whose frames had memory when they were last copied.
    populated: PageSet,
    /// Why a copy has returned zeros instead of the page.
    failure: Option<io::Error>,
}

impl Capture {
    pub(super) fn new(layout: &Layout) -> Self {
        Self {
            layout: layout.clone(),
            bitmap: Vec::new(),
            stable_size: None,
            kept: BTreeMap::new(),
            fresh: None,
            populated: PageSet::new(layout.pages()),
            failure: None,
        }
    }

    pub(super) fn populated(&self) -> &PageSet {
        &self.populated
    }

    /// Sets the domain's size in pages if its ordinary RAM cannot move. Any change drops the kept mappings.
    pub(super) fn set_stable_size(&mut self, pages: Option<usize>) {
        if std::mem::replace(&mut self.stable_size, pages) != pages {
            self.kept.clear();
        }
    }

    /// Reads Xen's log. Call [`Self::set_stable_size`] and then [`Self::add_dirty`] next.
    pub(super) fn read_log(&mut self, domain: &mut Domain, how: LogRead) -> Result<(), GuestError> {
        (domain.read_dirty_log(how, &mut self.bitmap)).map_err(call("reading Xen's dirty log"))
    }

    /// Adds the pages of the log that was read with `how` to `pages`.
    pub(super) fn add_dirty(
        &mut self,
        domain: &Domain,
        how: LogRead,
        pages: &mut PageSet,
    ) -> Result<(), GuestError> {
        let (mut unmapped, mut outside) = (Vec::new(), Vec::new());
        for frame in set_bits(&self.bitmap) {
            match self.layout.page_of(frame) {
                Some(page) => {
                    pages.insert(page..page + 1);
                    if !self.is_kept(frame) && unmapped.len() < CHUNK_PAGES {
                        unmapped.push(page);
                    }
                }
                None if Layout::is_reserved(frame) => {}
                None => outside.push(frame),
            }
        }
        if how == LogRead::Peek {
            return Ok(());
        }
        let map = |frames: &[usize]| domain.map(frames).map_err(call("mapping guest RAM"));
        self.fresh = None;
        if !unmapped.is_empty() {
            let mapping = map(&self.layout.frames_of(unmapped.iter().copied()))?;
            self.fresh = Some((unmapped, mapping));
        }
        // Memory may pass through other frames while the guest assigns PCI addresses.
        if !outside.is_empty() {
            let mapping = map(&outside)?;
            if let Some(index) = (0..outside.len()).find(|&index| mapping.has(index)) {
                return Err(XenError::Address(outside[index] * PAGE_BYTES).into());
            }
        }
        Ok(())
    }

    /// Copies whole pages from `first`. [`Self::take_failure`] reports an error.
    pub(super) fn copy(&mut self, domain: &Domain, first: usize, into: &mut [u8]) {
        if let Err(error) = self.try_copy(domain, first, into) {
            into.fill(0);
            self.failure = Some(error);
        }
    }

    /// Fails once if a copy has failed.
    pub(super) fn take_failure(&mut self) -> Result<(), GuestError> {
        self.failure
            .take()
            .map_or(Ok(()), Err)
            .map_err(call("mapping guest RAM"))
    }

    /// Unmaps the pages that the next read of the log would map again.
    pub(super) fn release_fresh(&mut self) {
        self.fresh = None;
    }

    fn is_kept(&self, frame: usize) -> bool {
        self.stable_size.is_some() && self.layout.ram_around(frame).is_some()
    }

    fn try_copy(&mut self, domain: &Domain, first: usize, into: &mut [u8]) -> io::Result<()> {
        let end = first + into.len() / PAGE_BYTES;
        // This mapping covers the rest of the range, from the first page that has no other.
        let mut rest: Option<(usize, Mapping)> = None;
        for (page, into) in (first..end).zip(into.chunks_exact_mut(PAGE_BYTES)) {
            let frame = self.layout.frame_of(page);
            let kept = self.stable_size.and(self.layout.ram_around(frame));
            let (mapping, index) = if let Some(ram) = kept {
                let start = frame - frame % CHUNK_PAGES;
                let mapping = match self.kept.entry(start) {
                    Entry::Occupied(entry) => entry.into_mut(),
                    Entry::Vacant(entry) => {
                        let frames: Vec<usize> =
                            (start..ram.end.min(start + CHUNK_PAGES)).collect();
                        entry.insert(domain.map(&frames)?)
                    }
                };
                (&*mapping, frame - start)
            } else if let Some((pages, mapping)) = &self.fresh
                && let Ok(index) = pages.binary_search(&page)
            {
                (mapping, index)
            } else {
                let (start, mapping) = match &mut rest {
                    Some(rest) => rest,
                    none => none.insert((page, domain.map(&self.layout.frames_of(page..end))?)),
                };
                (&*mapping, page - *start)
            };
            match (mapping.has(index), self.populated.contains(page)) {
                (true, false) => self.populated.insert(page..page + 1),
                (false, true) => self.populated.remove(page..page + 1),
                _ => {}
            }
            if mapping.has(index) {
                mapping.copy_out(index, 0, into);
            } else {
                into.fill(0);
            }
        }
        Ok(())
    }
}

/// The numbers of the set bits, in ascending order.
fn set_bits(bitmap: &[u8]) -> impl Iterator<Item = usize> {
    let blocks = bitmap.chunks(BLOCK_BYTES).enumerate();
    let blocks = blocks.filter(|(_, block)| **block != [0; BLOCK_BYTES]);
    blocks.flat_map(|(number, block)| {
        let (words, _) = block.as_chunks::<8>();
        words.iter().enumerate().flat_map(move |(index, word)| {
            let mut bits = u64::from_le_bytes(*word);
            std::iter::from_fn(move || {
                let bit = (bits != 0).then(|| bits.trailing_zeros() as usize)?;
                bits &= bits - 1;
                Some(number * BLOCK_BYTES * 8 + index * 64 + bit)
            })
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn set_bits_are_found_across_words_and_blocks() {
        let (wanted, mut bitmap) = ([0, 63, 64, 2047, 6144, 6207], vec![0; 3 * BLOCK_BYTES + 8]);
        for bit in wanted {
            bitmap[bit / 8] |= 1 << (bit % 8);
        }
        assert_eq!(set_bits(&bitmap).collect::<Vec<_>>(), wanted);
    }
}
