//! Finds a block among the secondary's pages and in its window. Performs no I/O.
//!
//! The index knows the pages that were sent whole or as references on this connection. It takes 16 bytes for each page. A full
//! bucket forgets its oldest entry, and the block is then sent as data.

use crate::support::fault::{Fault, is_injected};
use crate::support::page_set::PageSet;
use crate::wire::Numbering;
use crate::wire::references::{BlockHasher, Digest, Offer, Reference, short_digest};

/// A bucket fills one cache line.
const WAYS: usize = 8;

/// The high half of a short digest, and the source that had that digest.
type Entry = [u32; 2];

/// What the primary knows about the sources of one connection.
#[derive(Debug)]
pub struct ReferenceIndex {
    /// Whether checkpoints use the index. A new index is off.
    pub is_on: bool,
    hasher: BlockHasher,
    pages: usize,
    numbering: Numbering,
    /// The short digest of each source, or 0 if it is unknown.
    digests: Vec<u64>,
    /// The newest entry comes first. An entry is valid only while `digests` agrees.
    buckets: Vec<[Entry; WAYS]>,
    /// The pages that the references of the newest checkpoint name, until its ack.
    named: PageSet,
    /// Those of the earlier checkpoint while two are in flight.
    named_earlier: PageSet,
}

impl ReferenceIndex {
    /// The most memory that the index takes for a guest of `pages` pages, without the window's part.
    pub fn bytes(pages: usize) -> usize {
        pages * (size_of::<u64>() + size_of::<Entry>())
    }

    /// Creates an empty index. The kernel provides its memory on demand.
    pub fn new(offer: &Offer, pages: usize) -> Self {
        let numbering = Numbering::new(offer);
        let sources = pages + numbering.size();
        Self {
            is_on: false,
            hasher: BlockHasher::new(offer.key),
            pages,
            numbering,
            digests: vec![0; sources],
            buckets: vec![[[0; 2]; WAYS]; sources.div_ceil(WAYS)],
            named: PageSet::new(pages),
            named_earlier: PageSet::new(pages),
        }
    }

    /// The hasher of the connection.
    pub fn hasher(&self) -> &BlockHasher {
        &self.hasher
    }

    /// The numbering of the window.
    pub fn window(&self) -> Numbering {
        self.numbering
    }

    /// Returns a reference to a block with this `digest`. Prefers the window, whose buffers the secondary need not copy.
    pub fn find(&self, digest: Digest) -> Option<Reference> {
        // A block of zeros has the digest 0.
        let short = Some(u64::from_le_bytes(short_digest(&digest))).filter(|it| *it != 0)?;
        let (bucket, tag) = self.locate(short);
        let sources = self.buckets[bucket]
            .iter()
            .filter(|entry| entry[0] == tag)
            .map(|entry| entry[1]);
        let source = (sources.filter(|source| self.digests[*source as usize] == short)).max()?;
        Some(Reference { source, digest })
    }

    /// Records that the newest checkpoint has a reference to `source`. Does not allocate.
    pub fn note_named(&mut self, source: u32) {
        let page = source as usize;
        if page < self.pages {
            self.named.insert(page..page + 1);
        }
    }

    /// Records that a second checkpoint begins before the ack of the first.
    pub fn begin_overlap(&mut self) {
        std::mem::swap(&mut self.named, &mut self.named_earlier);
    }

    /// Records the ack of the earlier of two checkpoints. The secondary has verified its sources.
    pub fn acknowledge_earlier(&mut self) {
        self.named_earlier.clear();
    }

    /// Records the ack of the newest checkpoint.
    pub fn acknowledge(&mut self) {
        self.named.clear();
    }

    /// The pages that the unacknowledged references name.
    pub fn unverified_pages(&self) -> [&PageSet; 2] {
        [&self.named, &self.named_earlier]
    }

    /// Records that the frames so far leave `page` with this `digest`.
    pub fn set_page(&mut self, page: usize, digest: &Digest) {
        self.set(page, short_digest(digest));
    }

    /// Records that `page` is about to change.
    pub fn forget_page(&mut self, page: usize) {
        if !is_injected(Fault::ReferToChangedPages) && !is_injected(Fault::TrustReferences) {
            self.digests[page] = 0;
        }
    }

    /// Forgets the blocks that further `blocks` replace, and returns the first new number. `None` if they exceed the window.
    pub fn reserve(&mut self, blocks: usize) -> Option<u64> {
        let numbers = self.numbering.take(blocks)?;
        if !is_injected(Fault::ReferToReplacedBlocks) && !is_injected(Fault::TrustReferences) {
            for place in numbers.clone().filter_map(|it| self.numbering.place(it)) {
                self.digests[self.pages + place] = 0;
            }
        }
        Some(numbers.start)
    }

    /// Records the short `digests` of the window from the reserved number `first` on, unless later blocks have replaced them.
    pub fn fill(&mut self, first: u64, digests: impl Iterator<Item = [u8; 8]>) {
        for (number, digest) in (first..).zip(digests) {
            if let Some(place) = self.numbering.place(number) {
                self.set(self.pages + place, digest);
            }
        }
    }

    fn set(&mut self, source: usize, short: [u8; 8]) {
        let short = u64::from_le_bytes(short);
        self.digests[source] = short;
        let (bucket, tag) = self.locate(short);
        let entry = [
            tag,
            u32::try_from(source).expect("a guest has fewer than 2^31 pages"),
        ];
        let bucket = &mut self.buckets[bucket];
        if !bucket.contains(&entry) {
            bucket.rotate_right(1);
            bucket[0] = entry;
        }
    }

    #[expect(
        clippy::cast_possible_truncation,
        reason = "each half selects one part"
    )]
    fn locate(&self, short: u64) -> (usize, u32) {
        (
            short as u32 as usize % self.buckets.len(),
            (short >> 32) as u32,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::PAGE_BYTES;

    const PAGES: usize = 8192;

    fn index() -> ReferenceIndex {
        let offer = Offer {
            key: [0x5a; 16],
            window_blocks: 4,
        };
        ReferenceIndex::new(&offer, PAGES)
    }

    fn digest(index: &ReferenceIndex, number: usize) -> Digest {
        let mut block = [0; PAGE_BYTES];
        fastrand::Rng::with_seed(number as u64).fill(&mut block[..64]);
        index.hasher().digest(&block)
    }

    fn source(index: &ReferenceIndex, number: usize) -> Option<usize> {
        (index.find(digest(index, number))).map(|reference| reference.source as usize)
    }

    #[test]
    fn a_page_is_found_until_it_changes() {
        let mut index = index();
        assert_eq!(index.find(index.hasher().digest(&[0; PAGE_BYTES])), None);
        for page in [3, 9] {
            index.set_page(page, &digest(&index, 1));
        }
        index.forget_page(9);
        assert_eq!(source(&index, 1), Some(3));
        index.set_page(3, &digest(&index, 2));
        assert_eq!([1, 2].map(|it| source(&index, it)), [None, Some(3)]);
    }

    #[test]
    fn a_late_read_does_not_describe_the_blocks_that_replaced_it() {
        let mut index = index();
        let (late, next) = (index.reserve(3), index.reserve(3));
        assert_eq!((late, next, index.reserve(5)), (Some(0), Some(3), None));
        let digests = [1, 2, 3].map(|it| short_digest(&digest(&index, it)));
        index.fill(0, digests.into_iter());
        assert_eq!(
            [1, 2, 3].map(|it| source(&index, it)),
            [None, None, Some(PAGES + 2)]
        );
        index.reserve(1);
        assert_eq!(source(&index, 3), None);
    }

    /// Linux lets the dirty part of its page cache grow to a fifth of the RAM.
    #[test]
    fn the_most_recent_fifth_of_the_pages_is_found() {
        let mut index = index();
        for number in 0..3 * PAGES {
            index.set_page(number % PAGES, &digest(&index, number));
        }
        let recent = 3 * PAGES - PAGES / 5..3 * PAGES;
        let missed = recent.filter(|it| source(&index, *it) != Some(it % PAGES));
        assert!(missed.count() < PAGES / 5 / 100);
    }
}
