//! The policy that classifies RAM chunks as hot or cold. It does no I/O: [`super::tracked_ram`] applies its decisions.
//!
//! ```text
//!            a few writes within a few collections
//!   cold ───────────────────────────────────────────► hot
//!        ◄───────────────────────────────────────────
//!            no write for many collections
//! ```
//! Every collection scans each hot chunk, at 0.2 us for the chunk and up to 3 us for each run of chunks. In a cold chunk,
//! the first write to a page after a collection costs the guest 10 to 40 us. A hot chunk therefore pays if it gets one write in
//! about a hundred collections. A transition costs as much as a few faults, outside the checkpoint pause.
//!
//! A scan of all page tables would take time in proportion to the size of RAM. Scanning only the hot chunks has these effects:
//!
//! - All chunks start cold, and the initial sync reveals the hot ones.
//! - Chunks do not age while the fault handler is busy. A guest that queues for that thread writes too slowly to look hot.
//! - A sequential writer gets a whole cold chunk with one fault. All its pages then count as dirty.
//! - Each hot range is a mapping of its own, so `vm.max_map_count` limits their number. Larger chunks would need fewer mappings,
//!   but every write fault would wait for a longer transition.
//! - Each hot range has its own scan. One scan of all RAM is faster, but it would silently skip a range that has lost its
//!   tracking.

use std::ops::Range;

use crate::support::page_set::PageSet;

/// The chunk size in pages. A transition covers one chunk, and all write faults wait for it.
pub const CHUNK_PAGES: usize = 64;
/// Writes to a cold chunk that make it hot.
const HEATING_WRITES: u32 = 4;
/// Half-life of a chunk's write count, in collections.
const HALF_LIFE: u32 = 64;
/// Collections without a write after which a hot chunk is cold.
const COOLING_AGE: u32 = 256;
/// Maximum hot chunks to examine per search for idle chunks.
const SEARCH_CHUNKS: usize = 512;
/// Up to this many idle chunks between hot ones stay hot, because scanning them is cheaper than a second scan call.
const GAP_CHUNKS: usize = 4;
/// Scattered writes heat an aligned group of this many chunks. Single chunks would need thousands of scan calls.
const GROUP_CHUNKS: usize = 16;
/// The cold chunks of a group whose recent faults make it hot.
const GROUP_HEATING_CHUNKS: usize = 6;

/// What to do about a write to a cold chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FaultAction {
    /// Mark the page dirty and allow the write.
    MarkDirty,
    /// Do the same for the rest of the chunk, because a sequential writer has reached it.
    MarkChunkDirty,
    /// Make the chunk hot.
    MakeHot,
}

#[derive(Debug, Clone, Copy, Default)]
struct Chunk {
    /// The collection number of the last known write.
    written_at: u32,
    /// Decaying write count, used while the chunk is cold.
    writes: u32,
    /// The page of the last write fault.
    last_fault: usize,
    /// Whether that fault came from a sequential writer.
    is_sequential: bool,
    /// Whether it has unprotected the rest of the chunk.
    is_swept: bool,
}

/// The classification of every chunk of guest RAM. All chunks start cold.
#[derive(Debug)]
pub struct Hotness {
    pages: usize,
    /// The runs of hot or cold chunks. Each is a mapping in QEMU.
    mappings: usize,
    mappings_max: usize,
    chunks: Box<[Chunk]>,
    /// Indexed by chunk.
    hot: PageSet,
    /// Chunks that turn hot when the fault handler has time.
    queued: PageSet,
    /// Collection counter. After a wraparound, a long-idle chunk may count as recently written.
    now: u32,
    /// The chunk at which the next idle search starts.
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
            chunks: vec![Chunk::default(); chunks].into_boxed_slice(),
            hot: PageSet::new(chunks),
            queued: PageSet::new(chunks),
            now: 0,
            cursor: 0,
        }
    }

    /// Resets all chunks to cold.
    pub fn clear(&mut self) {
        self.hot.clear();
        self.queued.clear();
        self.mappings = 1;
        self.chunks.fill(Chunk::default());
        self.cursor = 0;
    }

    /// The chunk that holds `page`.
    #[expect(
        clippy::unused_self,
        reason = "the chunk layout is private to this type"
    )]
    pub fn chunk_of(&self, page: usize) -> usize {
        page / CHUNK_PAGES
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
        let chunk = self.chunk_of(pages.start);
        let is_hot = self.is_hot(chunk);
        let mut end = chunk + 1;
        while end * CHUNK_PAGES < pages.end && self.is_hot(end) == is_hot {
            end += 1;
        }
        (pages.start..(end * CHUNK_PAGES).min(pages.end), is_hot)
    }

    /// Counts a write fault on the cold `page` and decides how to resolve it.
    pub fn write(&mut self, page: usize, may_heat: bool) -> FaultAction {
        let (now, number) = (self.now, self.chunk_of(page));
        let is_swept = self.continues_sweep(page);
        let has_room = self.mappings_after_change(number) <= self.mappings_max;
        let chunk = &mut self.chunks[number];
        let half_lives = now.wrapping_sub(chunk.written_at) / HALF_LIFE;
        chunk.writes = chunk
            .writes
            .checked_shr(half_lives)
            .unwrap_or(0)
            .saturating_add(1);
        chunk.is_sequential = is_swept || (half_lives == 0 && page == chunk.last_fault + 1);
        (chunk.written_at, chunk.last_fault, chunk.is_swept) = (now, page, is_swept);
        if chunk.writes >= HEATING_WRITES && has_room && may_heat {
            FaultAction::MakeHot
        } else if is_swept {
            FaultAction::MarkChunkDirty
        } else {
            self.queue_group_if_busy(number);
            FaultAction::MarkDirty
        }
    }

    /// Whether a sequential writer enters the chunk of `page`, or continues in it after a collection.
    fn continues_sweep(&self, page: usize) -> bool {
        let before = &self.chunks[self.chunk_of(page.saturating_sub(1))];
        let follows = if page.is_multiple_of(CHUNK_PAGES) {
            before.is_sequential
        } else {
            before.is_swept
        };
        follows && page > before.last_fault && self.now.wrapping_sub(before.written_at) <= 1
    }

    fn queue_group_if_busy(&mut self, chunk: usize) {
        let start = chunk - chunk % GROUP_CHUNKS;
        let group = start..self.chunks.len().min(start + GROUP_CHUNKS);
        let scattered = group.clone().filter(|&number| {
            let it = &self.chunks[number];
            !self.is_hot(number)
                && it.writes > 0
                && !it.is_sequential
                && self.now.wrapping_sub(it.written_at) < HALF_LIFE
        });
        if scattered.count() >= GROUP_HEATING_CHUNKS {
            self.queued.insert(group);
        }
    }

    /// Returns the next cold chunk of a group that is turning hot.
    pub fn next_queued(&mut self) -> Option<usize> {
        loop {
            let chunk = self.queued.next_run(0, 1)?.start;
            self.queued.remove(chunk..chunk + 1);
            if !self.is_hot(chunk) && self.mappings_after_change(chunk) <= self.mappings_max {
                return Some(chunk);
            }
        }
    }

    /// The number of mappings if `chunk` changes between hot and cold.
    fn mappings_after_change(&self, chunk: usize) -> usize {
        let neighbours = [chunk.wrapping_sub(1), chunk + 1]
            .into_iter()
            .filter(|&it| it < self.chunks.len());
        neighbours.fold(self.mappings, |count, it| {
            if self.is_hot(it) == self.is_hot(chunk) {
                count + 1
            } else {
                count - 1
            }
        })
    }

    /// Marks the cold `chunk` as hot.
    pub fn mark_hot(&mut self, chunk: usize) {
        self.mappings = self.mappings_after_change(chunk);
        self.hot.insert(chunk..chunk + 1);
        self.chunks[chunk].written_at = self.now;
    }

    /// Records that a scan found `pages` dirty.
    pub fn written(&mut self, pages: Range<usize>) {
        let chunks = self.chunk_of(pages.start)..pages.end.div_ceil(CHUNK_PAGES);
        for chunk in &mut self.chunks[chunks] {
            chunk.written_at = self.now;
        }
    }

    /// Marks `chunks` as cold.
    pub fn cool(&mut self, chunks: Range<usize>) {
        for chunk in chunks {
            if self.is_hot(chunk) {
                self.mappings = self.mappings_after_change(chunk);
            }
            self.hot.remove(chunk..chunk + 1);
            self.chunks[chunk] = Chunk {
                written_at: self.now,
                ..Chunk::default()
            };
        }
    }

    /// Counts a completed collection.
    pub fn tick(&mut self) {
        self.now = self.now.wrapping_add(1);
    }

    /// Returns idle hot chunks to cool. The search is bounded, so `None` does not prove that there are none.
    pub fn idle(&mut self) -> Option<Range<usize>> {
        let mut left = SEARCH_CHUNKS.min(self.hot.count());
        while left > 0 {
            let run = self.hot.next_run(self.cursor, left).or_else(|| {
                // Wrap around.
                self.cursor = 0;
                self.hot.next_run(0, left)
            })?;
            let start = run.clone().find(|&chunk| self.is_idle(chunk));
            let Some(start) = start else {
                left -= run.len();
                self.cursor = run.end;
                continue;
            };
            left -= start + 1 - run.start;
            let extent = self.idle_extent(start);
            self.cursor = extent.end;
            let is_gap = extent.len() <= GAP_CHUNKS
                && extent.start > 0
                && self.is_hot(extent.start - 1)
                && extent.end < self.chunks.len()
                && self.is_hot(extent.end);
            if !is_gap && self.mappings_after_change(extent.start) <= self.mappings_max {
                // Cool from one end, so that the remainder is not mistaken for a short gap.
                self.cursor = extent.start + 1;
                return Some(extent.start..self.cursor);
            }
        }
        None
    }

    fn is_idle(&self, chunk: usize) -> bool {
        self.hot.contains(chunk)
            && self.now.wrapping_sub(self.chunks[chunk].written_at) >= COOLING_AGE
    }

    /// Returns the idle run around `chunk`, limited to one more than `GAP_CHUNKS`.
    fn idle_extent(&self, chunk: usize) -> Range<usize> {
        let most = GAP_CHUNKS + 1;
        let (mut start, mut end) = (chunk, chunk + 1);
        while end < self.chunks.len() && end - start < most && self.is_idle(end) {
            end += 1;
        }
        while start > 0 && end - start < most && self.is_idle(start - 1) {
            start -= 1;
        }
        start..end
    }
}

#[cfg(test)]
mod tests;
