//! Recognizes a sequential writer in cold RAM. The fault handler then unprotects the pages ahead of it, which all count as dirty.
//!
//! The window doubles up to the size of a chunk. It therefore never adds more pages than the writer has written.

use std::ops::Range;

use super::hotness::CHUNK_PAGES;

/// A writer is sequential after this many consecutive pages. The blocks of common databases have no more.
pub const SEQUENTIAL_PAGES: usize = 4;

/// The last fault in a chunk.
#[derive(Debug, Clone, Copy, Default)]
struct Fault {
    /// The collection that preceded it.
    collection: u32,
    /// The offsets in the chunk of the first unprotected page, and of the page behind the last.
    start: u8,
    end: u8,
    /// The consecutive pages before `start`, up to [`CHUNK_PAGES`].
    streak: u8,
}

/// The sequential writers of a guest, at most one in each chunk.
#[derive(Debug)]
pub struct Sweeps {
    pages: usize,
    last_faults: Box<[Fault]>,
    collections: u32,
}

impl Sweeps {
    /// Creates the record for a guest of `pages` pages.
    pub fn new(pages: usize) -> Self {
        Self {
            pages,
            last_faults: vec![Fault::default(); pages.div_ceil(CHUNK_PAGES)].into_boxed_slice(),
            collections: 0,
        }
    }

    /// Counts a collection.
    pub fn tick(&mut self) {
        self.collections = self.collections.wrapping_add(1);
    }

    /// Records a write fault on `page`. Returns the pages to unprotect if a sequential writer has caused it. They lie in one chunk.
    pub fn window(&mut self, page: usize) -> Option<Range<usize>> {
        let streak = self.streak_before(page).min(CHUNK_PAGES);
        let is_sequential = streak >= SEQUENTIAL_PAGES;
        let first = page - page % CHUNK_PAGES;
        let length = if is_sequential { streak } else { 1 };
        let end = (page + length).min(first + CHUNK_PAGES).min(self.pages);
        let narrow = |pages: usize| u8::try_from(pages).expect("a chunk has few pages");
        self.last_faults[page / CHUNK_PAGES] = Fault {
            collection: self.collections,
            start: narrow(page - first),
            end: narrow(end - first),
            streak: narrow(streak),
        };
        is_sequential.then_some(page..end)
    }

    /// A collection protects the window again, so the writer's next fault can lie anywhere in it.
    fn streak_before(&self, page: usize) -> usize {
        let Some(previous) = page.checked_sub(1) else {
            return 0;
        };
        let last = self.last_faults[previous / CHUNK_PAGES];
        let offset = previous % CHUNK_PAGES;
        let window = usize::from(last.start)..usize::from(last.end);
        if window.contains(&offset) && self.collections.wrapping_sub(last.collection) <= 1 {
            usize::from(last.streak) + offset + 1 - window.start
        } else {
            0
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the pages that fault while a writer passes `pages`, and the end of the last window.
    fn sweep(sweeps: &mut Sweeps, pages: Range<usize>) -> (Vec<usize>, usize) {
        let mut faults = Vec::new();
        let mut page = pages.start;
        while page < pages.end {
            faults.push(page);
            page = sweeps.window(page).map_or(page + 1, |window| window.end);
        }
        (faults, page)
    }

    #[test]
    fn sequential_writer_soon_takes_one_fault_for_each_chunk() {
        let mut sweeps = Sweeps::new(300);
        let (faults, end) = sweep(&mut sweeps, 0..140);
        assert_eq!(faults, [0, 1, 2, 3, 4, 8, 16, 32, 64, 128]);
        assert_eq!(end, 192);
        sweeps.tick();
        assert_eq!(sweep(&mut sweeps, 140..300), (vec![140, 192, 256], 300));
    }

    #[test]
    fn writer_that_has_rested_begins_again() {
        let mut sweeps = Sweeps::new(300);
        sweep(&mut sweeps, 0..128);
        sweeps.tick();
        sweeps.tick();
        assert_eq!(sweeps.window(128), None);
    }

    #[test]
    fn window_at_most_doubles_the_dirty_pages() {
        for start in 0..70 {
            for length in 1..200 {
                let (_, end) = sweep(&mut Sweeps::new(1000), start..start + length);
                let most = if length <= SEQUENTIAL_PAGES {
                    length
                } else {
                    2 * length
                };
                assert!(end - start <= most, "{length} pages from {start}");
            }
        }
    }
}
