//! The policy that classifies RAM chunks as hot or cold. It does no I/O: [`super::tracked_ram`] applies its decisions.
//!
//! ```text
//!            a few writes within a few collections
//!   cold ───────────────────────────────────────────► hot
//!        ◄───────────────────────────────────────────
//!            no write for many collections
//! ```
//! Every collection scans each hot chunk, at 0.5 us for an isolated chunk. In a cold chunk, the first write to a page after
//! a collection costs the guest a few microseconds and the next collection 0.3 us. A transition costs about 30 us, outside
//! the checkpoint pause.

use std::ops::Range;

use crate::page_set::PageSet;

/// The chunk size in pages. A transition covers one chunk, and all write faults wait for it.
pub const CHUNK_PAGES: usize = 64;
/// Writes to a cold chunk that make it hot.
const HEATING_WRITES: u32 = 4;
/// Half-life of a chunk's write count, in collections.
const HALF_LIFE: u32 = 16;
/// Collections without a write after which a hot chunk is cold.
const COOLING_AGE: u32 = 40;
/// Maximum hot chunks to examine per search for idle chunks.
const SEARCH_CHUNKS: usize = 512;
/// Up to this many idle chunks between hot ones stay hot, because scanning them is cheaper than a second scan call.
const GAP_CHUNKS: usize = 4;

/// What to do about a write to a cold chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FaultAction {
    /// Mark the page dirty and allow the write.
    MarkDirty,
    /// Make the chunk hot.
    MakeHot,
}

#[derive(Debug, Clone, Copy, Default)]
struct Chunk {
    /// The collection number of the last known write.
    written_at: u32,
    /// Decaying write count, used while the chunk is cold.
    writes: u32,
}

/// The classification of every chunk of guest RAM. All chunks start cold.
#[derive(Debug)]
pub struct Hotness {
    pages: usize,
    /// The most chunks that may be hot.
    hot_max: usize,
    chunks: Box<[Chunk]>,
    /// Indexed by chunk.
    hot: PageSet,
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
            // Each hot chunk can add two mappings, but there is at most one mapping for each chunk.
            hot_max: if chunks <= mappings_max {
                chunks
            } else {
                mappings_max / 2
            },
            chunks: vec![Chunk::default(); chunks].into_boxed_slice(),
            hot: PageSet::new(chunks),
            now: 0,
            cursor: 0,
        }
    }

    /// Resets all chunks to cold.
    pub fn clear(&mut self) {
        self.hot.clear();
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

    /// The first run of hot pages at or after `page`.
    pub fn next_hot(&self, page: usize) -> Option<Range<usize>> {
        let chunks = self.hot.next_run(page.div_ceil(CHUNK_PAGES), usize::MAX)?;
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

    /// Counts a write fault in the cold `chunk` and decides how to resolve it.
    pub fn write(&mut self, chunk: usize) -> FaultAction {
        let now = self.now;
        let chunk = &mut self.chunks[chunk];
        let half_lives = now.wrapping_sub(chunk.written_at) / HALF_LIFE;
        chunk.writes = chunk.writes.checked_shr(half_lives).unwrap_or(0) + 1;
        chunk.written_at = now;
        if chunk.writes >= HEATING_WRITES && self.hot.count() < self.hot_max {
            FaultAction::MakeHot
        } else {
            FaultAction::MarkDirty
        }
    }

    /// Marks `chunk` as hot.
    pub fn mark_hot(&mut self, chunk: usize) {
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
        self.hot.remove(chunks.clone());
        self.chunks[chunks].fill(Chunk {
            written_at: self.now,
            writes: 0,
        });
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
            if !is_gap {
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
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    #[derive(Debug, Clone)]
    enum Step {
        Write(usize),
        Collect(u8),
        Cool,
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            4 => (0..4000usize).prop_map(Step::Write),
            2 => (1..40u8).prop_map(Step::Collect),
            1 => Just(Step::Cool),
        ]
    }

    /// Reports a write to the policy in the same way as the tracker.
    fn write(hotness: &mut Hotness, page: usize) {
        let chunk = hotness.chunk_of(page);
        if hotness.is_hot(chunk) {
            hotness.written(page..page + 1);
        } else if hotness.write(chunk) == FaultAction::MakeHot {
            hotness.mark_hot(chunk);
        }
    }

    fn collect(hotness: &mut Hotness, times: u32) {
        for _ in 0..times {
            hotness.tick();
        }
    }

    fn cool_all(hotness: &mut Hotness) -> Vec<Range<usize>> {
        let mut cooled = Vec::new();
        while let Some(chunks) = hotness.idle() {
            hotness.cool(chunks.clone());
            cooled.push(chunks);
        }
        cooled
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]
        /// Only idle hot chunks are cooled, in bounded batches. `split` partitions a range into hot and cold parts.
        #[test]
        fn only_idle_hot_chunks_are_cooled(steps in vec(step(), 1..300), from in 0..4000usize, length in 1..500usize) {
            let mut hotness = Hotness::new(4000, 1 << 16);
            let mut last_write = vec![None; hotness.chunk_of(3999) + 1];
            let mut now = 0u32;
            for step in steps {
                match step {
                    Step::Write(page) => {
                        write(&mut hotness, page);
                        last_write[hotness.chunk_of(page)] = Some(now);
                    }
                    Step::Collect(times) => {
                        collect(&mut hotness, u32::from(times));
                        now += u32::from(times);
                    }
                    Step::Cool => {
                        if let Some(chunks) = hotness.idle() {
                            prop_assert!(hotness.pages_of(chunks.clone()).len() <= CHUNK_PAGES);
                            for chunk in chunks.clone() {
                                prop_assert!(hotness.is_hot(chunk));
                                prop_assert!(last_write[chunk].is_none_or(|at| now - at >= COOLING_AGE));
                            }
                            hotness.cool(chunks.clone());
                            prop_assert!(chunks.into_iter().all(|chunk| !hotness.is_hot(chunk)));
                        }
                    }
                }
            }
            let range = from..(from + length).min(4000);
            let mut at = range.start;
            while at < range.end {
                let (part, is_hot) = hotness.split(at..range.end);
                prop_assert!(part.start == at && part.end > at && part.end <= range.end);
                prop_assert!(part.clone().all(|page| hotness.is_hot(hotness.chunk_of(page)) == is_hot));
                at = part.end;
            }
            let mut hot = Vec::new();
            let mut next = 0;
            while let Some(run) = hotness.next_hot(next) {
                next = run.end;
                hot.extend(run);
            }
            let expected: Vec<usize> = (0..4000).filter(|&page| hotness.is_hot(hotness.chunk_of(page))).collect();
            prop_assert_eq!(hot, expected);
        }

        #[test]
        fn all_chunks_of_an_idle_guest_eventually_turn_cold(pages in vec(0..100_000usize, 1..2000)) {
            let mut hotness = Hotness::new(100_000, 1 << 16);
            for page in pages {
                for _ in 0..HEATING_WRITES {
                    write(&mut hotness, page);
                }
            }
            prop_assert!(hotness.hot_pages() > 0);
            collect(&mut hotness, COOLING_AGE);
            // Each search is bounded and continues where the previous one stopped.
            for _ in 0..10 {
                cool_all(&mut hotness);
            }
            prop_assert_eq!(hotness.hot_pages(), 0);
        }
    }

    #[test]
    fn only_frequent_writes_make_a_chunk_hot() {
        let mut hotness = Hotness::new(4096, 1 << 16);
        for page in [0, 1, 2, 3] {
            write(&mut hotness, page);
        }
        assert!(hotness.is_hot(0), "a burst");
        for _ in 0..2 * HALF_LIFE {
            write(&mut hotness, 64);
            collect(&mut hotness, 5);
            write(&mut hotness, 128);
            collect(&mut hotness, 3 * HALF_LIFE);
        }
        assert!(
            hotness.is_hot(0) && !hotness.is_hot(1) && !hotness.is_hot(2),
            "rare"
        );
        for _ in 0..HEATING_WRITES {
            write(&mut hotness, 64);
            collect(&mut hotness, 1);
        }
        assert!(hotness.is_hot(1), "in every collection");
    }

    #[test]
    fn only_short_idle_gaps_stay_hot() {
        let mut hotness = Hotness::new(64 * 100, 1 << 16);
        (0..100).for_each(|chunk| hotness.mark_hot(chunk));
        let busy = |chunk: usize| chunk < 20 || chunk == 20 + GAP_CHUNKS || chunk > 60;
        for _ in 0..COOLING_AGE {
            hotness.tick();
            for chunk in (0..100).filter(|&chunk| busy(chunk)) {
                hotness.written(hotness.pages_of(chunk..chunk + 1));
            }
        }
        cool_all(&mut hotness);
        let cold: Vec<usize> = (0..100).filter(|&chunk| !hotness.is_hot(chunk)).collect();
        assert_eq!(cold, (21 + GAP_CHUNKS..=60).collect::<Vec<_>>());
    }

    #[test]
    fn transitions_and_mappings_stay_bounded_in_a_terabyte_guest() {
        let mut hotness = Hotness::new(1 << 28, 1000);
        for chunk in (0..4000).step_by(2) {
            (0..HEATING_WRITES).for_each(|_| write(&mut hotness, chunk * CHUNK_PAGES));
        }
        assert_eq!(hotness.hot_pages(), 500 * CHUNK_PAGES);
        assert_eq!(hotness.pages_of(0..1).len(), CHUNK_PAGES);
    }
}
