//! Creates digests for the unchanged pages around a page that had none. Without this, each page of a buffer pool would cross the
//! link whole once. A page of the paused guest that is not in the checkpoint equals the secondary's (I5).

use crate::checkpoint::block_digests::BlockDigests;
use crate::guest::Ram;
use crate::limits::PAGE_BYTES;
use crate::support::fault::{Fault, is_injected};
use crate::support::page_set::PageSet;
use crate::sys::private_memory::release_spare;

const GROUP_PAGES: usize = 64;
/// The groups that one pause copies, in about a millisecond.
const GROUPS_MAX: usize = 32;

#[derive(Debug, Default)]
pub(super) struct Neighbours {
    groups: Vec<usize>,
    pages: Vec<usize>,
    contents: Vec<[u8; PAGE_BYTES]>,
}

impl Neighbours {
    /// Proposes the group of `page` for the next pause.
    pub(super) fn propose(&mut self, page: usize) {
        if self.groups.len() < GROUPS_MAX && self.groups.last() != Some(&(page / GROUP_PAGES)) {
            self.groups.push(page / GROUP_PAGES);
        }
    }

    /// Accepts the first `count` proposals, and allocates their memory.
    pub(super) fn accept(&mut self, count: usize) {
        self.groups.truncate(count);
        let pages = self.contents.len().max(self.groups.len() * GROUP_PAGES);
        self.contents.resize(pages, [0; PAGE_BYTES]);
        self.pages.reserve(pages);
    }

    /// Copies the accepted groups from the paused guest.
    pub(super) fn copy(&mut self, ram: &impl Ram, checkpoint: &PageSet, digests: &BlockDigests) {
        let group =
            |number| number * GROUP_PAGES..checkpoint.capacity().min((number + 1) * GROUP_PAGES);
        let is_clean =
            |page| !checkpoint.contains(page) || is_injected(Fault::DigestDirtyNeighbours);
        let pages = (self.groups.drain(..).flat_map(group))
            .filter(|&page| is_clean(page) && !digests.has(page));
        self.pages.clear();
        for (page, into) in pages.zip(&mut self.contents) {
            ram.copy_out(page * PAGE_BYTES, into);
            self.pages.push(page);
        }
    }

    /// Stores the digests of the copied pages.
    pub(super) fn store(&mut self, digests: &mut BlockDigests) {
        for (&page, contents) in self.pages.iter().zip(&self.contents) {
            digests.set(page, Some(digests.compute(contents)));
        }
        self.clear();
    }

    /// Returns the memory that neither the accepted groups nor the copied pages need.
    pub(super) fn release_unused(&mut self) {
        let needed = self.pages.len().max(self.groups.len() * GROUP_PAGES);
        self.contents.truncate(needed);
        release_spare(&mut self.contents);
    }

    pub(super) fn clear(&mut self) {
        self.groups.clear();
        self.pages.clear();
    }
}
