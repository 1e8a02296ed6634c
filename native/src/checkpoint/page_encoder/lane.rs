//! Encodes one batch of pages. A lane only reads what the lanes share, so several can run at once.

use crate::checkpoint::block_digests::{BlockDigests, PageDigests};
use crate::checkpoint::{DeltaCache, ReferenceIndex};
use crate::wire::references::Digest;
use crate::wire::{Added, Codec, Known, PageBatch};

/// The CPU time for a page on both nodes, expressed in bytes on the link.
const PAGE_COST: usize = 512;

/// What all batches of a checkpoint share.
#[derive(Clone, Copy)]
pub(super) struct Input<'a> {
    pub(super) body: &'a [u8],
    pub(super) cache: &'a DeltaCache,
    pub(super) digests: Option<&'a BlockDigests>,
    /// Every page gets digests. Otherwise only a page that gains from its digests keeps them.
    pub(super) creates_digests: bool,
    pub(super) references: Option<&'a ReferenceIndex>,
    pub(super) codec: Option<Codec>,
}

/// What the encoding of one page has shown.
#[derive(Debug)]
pub(super) struct Outcome {
    pub(super) page: usize,
    pub(super) digests: Option<PageDigests>,
    /// Set if later references can name the page.
    pub(super) source_digest: Option<Digest>,
    /// The source, if the page was sent as a reference.
    pub(super) named_source: Option<u32>,
    pub(super) is_cached: bool,
    /// Its digests have made it smaller.
    pub(super) has_gained: bool,
    /// It had digests, and was still sent whole.
    pub(super) has_wasted: bool,
    pub(super) cost: usize,
}

#[derive(Debug, Default)]
pub(super) struct Lane {
    pub(super) batch: PageBatch,
    pub(super) outcomes: Vec<Outcome>,
}

impl Lane {
    /// `pages` holds the number of each page and its offset in the body.
    pub(super) fn encode(&mut self, input: Input<'_>, pages: &[(usize, usize)]) {
        self.batch.restart();
        self.outcomes.clear();
        for &(page, offset) in pages {
            let contents = input.body[offset..].first_chunk().expect("a staged page");
            let base = input.cache.base(page as u64);
            let table = (input.digests)
                .filter(|table| input.creates_digests || (base.is_none() && table.has(page)));
            let digests = table.map(|table| table.compute(contents));
            let known = match (base, table, &digests) {
                (Some(base), ..) => Known::Contents(base),
                (None, Some(table), Some(digests)) => table.compare(page, digests),
                _ => Known::Nothing,
            };
            let mut source_digest = None;
            let mut found = None;
            let refer = || {
                let index = input.references?;
                found = index.find(*source_digest.insert(index.hasher().digest(contents)));
                found
            };
            let Added { bytes, is_new } =
                self.batch.add(page as u64, offset, contents, known, refer);
            self.outcomes.push(Outcome {
                page,
                digests: digests.filter(|_| input.creates_digests || !is_new),
                source_digest,
                named_source: found.map(|it| it.source),
                has_wasted: matches!(known, Known::Blocks { .. }) && is_new,
                is_cached: base.is_some(),
                has_gained: base.is_none() && !is_new && bytes > 0,
                cost: PAGE_COST + bytes,
            });
        }
        self.batch.seal(input.body, input.codec);
    }
}
