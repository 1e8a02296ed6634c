//! The fallback tracker, which compares all guest RAM with the last captured contents. It works on any kernel but doubles
//! the memory use. The checkpoint pause and the interval between mid-epoch scans both grow with RAM size
//! (`checkpoint/growth.rs`). A large guest therefore reaches the epoch age limit before the size limit.

use std::io;
use std::ops::ControlFlow;

use crate::limits::PAGE_BYTES;
use crate::support::page_set::PageSet;
use crate::sys::memory::{MemoryFile, SharedMapping};

/// Pages to compare between progress callbacks. This takes a few milliseconds.
const PAGES_AT_ONCE: usize = 4096;

/// A copy of guest RAM as it was captured.
#[derive(Debug)]
pub struct Compare {
    ram: SharedMapping,
    copy: SharedMapping,
}

impl Compare {
    /// Allocates the reference copy. It starts zeroed, so a caller that needs a full replica must first capture all RAM.
    ///
    /// # Errors
    /// `ENOMEM` or `ENOSPC` if the host does not have the memory.
    pub fn new(ram: &MemoryFile) -> io::Result<Self> {
        let copy = MemoryFile::create("kemari-copy", ram.bytes())?;
        copy.reserve()?;
        Self::with_copy(ram, &copy)
    }

    /// Like [`Compare::new`], with a zeroed `copy` that the caller has allocated.
    ///
    /// # Errors
    /// The error from mmap(2).
    pub fn with_copy(ram: &MemoryFile, copy: &MemoryFile) -> io::Result<Self> {
        Ok(Self {
            ram: SharedMapping::new(ram)?,
            copy: SharedMapping::new(copy)?,
        })
    }

    /// Adds every page that differs from its captured contents to `pages`. Calls `on_progress` periodically and stops on
    /// `Break`.
    pub(super) fn scan(
        &mut self,
        pages: &mut PageSet,
        on_progress: &mut dyn FnMut() -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        for page in 0..self.ram.bytes() / PAGE_BYTES {
            if page % PAGES_AT_ONCE == PAGES_AT_ONCE - 1 {
                on_progress()?;
            }
            if self
                .ram
                .differs_from(&self.copy, page * PAGE_BYTES, PAGE_BYTES)
            {
                pages.insert(page..page + 1);
            }
        }
        ControlFlow::Continue(())
    }

    /// Updates the reference copy with the `content` captured at `offset`. A page then counts as dirty even if the guest
    /// reverts it to its contents at the previous scan.
    pub(super) fn captured(&mut self, offset: usize, content: &[u8]) {
        self.copy.copy_in(offset, content);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_scan_calls_the_progress_callback() {
        let pages = 5 * PAGES_AT_ONCE / 2;
        let file = MemoryFile::create("compared", pages * PAGE_BYTES).expect("memfd");
        let mut ram = SharedMapping::new(&file).expect("map");
        let mut compare = Compare::new(&file).expect("memory");
        ram.copy_in((pages - 1) * PAGE_BYTES, &[1]);
        let (mut found, mut times) = (PageSet::new(pages), 0);
        let whole = compare.scan(&mut found, &mut || {
            times += 1;
            ControlFlow::Continue(())
        });
        assert_eq!((found.count(), times), (1, 2));
        assert!(whole.is_continue());
    }

    #[test]
    fn next_scan_finds_pages_that_an_interrupted_scan_skipped() {
        let pages = 2 * PAGES_AT_ONCE;
        let file = MemoryFile::create("compared", pages * PAGE_BYTES).expect("memfd");
        let mut ram = SharedMapping::new(&file).expect("map");
        let mut compare = Compare::new(&file).expect("memory");
        for page in [0, pages - 1] {
            ram.copy_in(page * PAGE_BYTES, &[1]);
        }
        let mut found = PageSet::new(pages);
        let left = compare.scan(&mut found, &mut || ControlFlow::Break(()));
        assert!(left.is_break());
        assert_eq!(found.runs().collect::<Vec<_>>(), [0..1]);
        let whole = compare.scan(&mut found, &mut || ControlFlow::Continue(()));
        assert!(whole.is_continue());
        assert_eq!(found.count(), 2);
    }
}
