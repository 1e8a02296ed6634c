//! The policy that classifies RAM as hot or cold. It does no I/O: [`super::tracked_ram`] applies its decisions.
//!
//! Each collection scans all hot RAM, whereas each write to cold RAM waits for the fault handler. A region is therefore hot only
//! while its faults would cost more than its scans. Each region has a balance, in the times that [`super::costs`] measures:
//!
//! ```text
//!         0                                        the cost of a transition
//!  cold ◄─┼───────────────── balance ─────────────────┼─► hot
//!           ◄── each collection takes the cost of a scan
//!               each written page adds the cost of a fault ──►
//! ```
//! A region thus changes once its present state has wasted the time of a transition. The balance stays near that limit,
//! so a region cools as soon after a long burst as after a short one.
//!
//! - A region changes one chunk at a time, because all write faults wait for a transition.
//! - Each hot range is a mapping of its own, so `vm.max_map_count` limits their number.
//! - Each hot range has its own scan. One scan of all RAM is faster, but it would silently skip a range that has lost its
//!   tracking.

use std::ops::Range;

use crate::support::page_set::PageSet;

/// The pages of one transition.
pub const CHUNK_PAGES: usize = 64;
/// The pages that share a balance. They fill one page table. The scan of fewer would take little less time.
pub const REGION_PAGES: usize = 512;
/// The transitions that change one region.
pub const REGION_CHUNKS: usize = REGION_PAGES / CHUNK_PAGES;
/// Maximum hot regions to examine per search for a chunk to cool.
const SEARCH_REGIONS: usize = 1024;

/// What a cold region loses, and what ends that loss.
#[derive(Debug, Clone, Copy)]
pub struct Prices {
    /// The cost of one write fault.
    pub fault_ns: u64,
    /// The cost of changing one region between hot and cold.
    pub transition_ns: u64,
}

/// The classification of every chunk of guest RAM. All chunks start cold.
#[derive(Debug)]
pub struct Hotness {
    pages: usize,
    /// The runs of hot or cold chunks. Each is a mapping in QEMU.
    mappings: usize,
    mappings_max: usize,
    /// The cost of all collections so far for one hot region, in nanoseconds.
    charged_ns: u64,
    /// The balance of each region is the amount by which this value exceeds `charged_ns`.
    paid_ns: Box<[u64]>,
    /// Indexed by chunk.
    hot: PageSet,
    /// Chunks that are to turn hot.
    queued: PageSet,
    /// The chunk at which the next search for one to cool starts.
    cursor: usize,
}

impl Hotness {
    /// Divides `pages` pages into chunks. The hot ones split QEMU's mapping into at most `mappings_max` parts.
    pub fn new(pages: usize, mappings_max: usize) -> Self {
        let chunks = pages.div_ceil(CHUNK_PAGES);
        Self {
            pages,
            mappings: 1,
            mappings_max,
            charged_ns: 0,
            paid_ns: vec![0; pages.div_ceil(REGION_PAGES)].into_boxed_slice(),
            hot: PageSet::new(chunks),
            queued: PageSet::new(chunks),
            cursor: 0,
        }
    }

    /// Resets all chunks to cold.
    pub fn clear(&mut self) {
        self.hot.clear();
        self.queued.clear();
        self.mappings = 1;
        self.paid_ns.fill(0);
    }

    /// The number of chunks.
    pub fn chunks(&self) -> usize {
        self.hot.capacity()
    }

    /// The pages of `chunks`.
    pub fn pages_of(&self, chunks: Range<usize>) -> Range<usize> {
        chunks.start * CHUNK_PAGES..(chunks.end * CHUNK_PAGES).min(self.pages)
    }

    /// Whether `chunk` is hot.
    pub fn is_hot(&self, chunk: usize) -> bool {
        self.hot.contains(chunk)
    }

    /// The first run of hot pages at or after `page`, truncated to `longest` pages.
    pub fn next_hot(&self, page: usize, longest: usize) -> Option<Range<usize>> {
        let chunks = self
            .hot
            .next_run(page.div_ceil(CHUNK_PAGES), longest / CHUNK_PAGES)?;
        Some(self.pages_of(chunks))
    }

    /// Hot pages.
    pub fn hot_pages(&self) -> usize {
        self.hot.count() * CHUNK_PAGES
    }

    /// Returns the longest prefix of `pages` that is all hot or all cold, and whether it is hot.
    pub fn split(&self, pages: Range<usize>) -> (Range<usize>, bool) {
        let chunk = pages.start / CHUNK_PAGES;
        let is_hot = self.is_hot(chunk);
        let mut end = chunk + 1;
        while end * CHUNK_PAGES < pages.end && self.is_hot(end) == is_hot {
            end += 1;
        }
        (pages.start..(end * CHUNK_PAGES).min(pages.end), is_hot)
    }

    /// Adds the cost of a fault to the region of `page`. In a hot region, that is a fault that the scan has saved.
    pub fn credit(&mut self, page: usize, prices: Prices) {
        let region = page / REGION_PAGES;
        let full_ns = self.charged_ns + prices.transition_ns;
        let paid_ns = &mut self.paid_ns[region];
        *paid_ns = (*paid_ns).clamp(self.charged_ns, full_ns) + prices.fault_ns;
        if *paid_ns >= full_ns && !self.is_hot(page / CHUNK_PAGES) {
            let first = region * REGION_CHUNKS;
            (self.queued).insert(first..self.chunks().min(first + REGION_CHUNKS));
        }
    }

    /// Takes the cost of one scan from the balance of every region.
    pub fn charge(&mut self, scan_ns: u64) {
        self.charged_ns += scan_ns;
    }

    /// Returns the next chunk that is to turn hot.
    pub fn next_to_heat(&mut self) -> Option<usize> {
        loop {
            let chunk = self.queued.next_run(0, 1)?.start;
            self.queued.remove(chunk..chunk + 1);
            if !self.is_hot(chunk) && self.may_change(chunk) {
                return Some(chunk);
            }
        }
    }

    /// Returns a chunk that is to turn cold. The search is bounded, so `None` does not prove that there is none.
    pub fn next_to_cool(&mut self) -> Option<usize> {
        for _ in 0..SEARCH_REGIONS.min(self.hot.count()) {
            let found = self.hot.next_run(self.cursor, 1);
            let chunk = found.or_else(|| self.hot.next_run(0, 1))?.start;
            let region = chunk / REGION_CHUNKS;
            if self.paid_ns[region] <= self.charged_ns && self.may_change(chunk) {
                self.cursor = chunk + 1;
                return Some(chunk);
            }
            self.cursor = (region + 1) * REGION_CHUNKS;
        }
        None
    }

    /// Records that `chunk` has changed between hot and cold.
    pub fn changed(&mut self, chunk: usize) {
        self.mappings = self.mappings_after_change(chunk);
        if self.is_hot(chunk) {
            self.hot.remove(chunk..chunk + 1);
        } else {
            self.hot.insert(chunk..chunk + 1);
        }
    }

    fn may_change(&self, chunk: usize) -> bool {
        self.mappings_after_change(chunk) <= self.mappings_max
    }

    /// The number of mappings if `chunk` changes between hot and cold.
    fn mappings_after_change(&self, chunk: usize) -> usize {
        let neighbours = [chunk.wrapping_sub(1), chunk + 1]
            .into_iter()
            .filter(|&it| it < self.chunks());
        neighbours.fold(self.mappings, |count, it| {
            if self.is_hot(it) == self.is_hot(chunk) {
                count + 1
            } else {
                count - 1
            }
        })
    }
}

#[cfg(test)]
mod tests;
