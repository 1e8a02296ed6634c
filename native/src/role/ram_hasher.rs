//! Hashes guest RAM for the scrub. It reads the pages themselves, and relies on no cache and no tracker.

use std::ops::Range;

use crate::guest::Ram;
use crate::limits::PAGE_BYTES;
use crate::wire::scrub::{Digest, digest};

/// Owns the buffer for the pages. A call allocates only if its range is longer than all earlier ones.
#[derive(Debug, Default)]
pub struct RamHasher(Vec<[u8; PAGE_BYTES]>);

impl RamHasher {
    pub fn digests(
        &mut self,
        ram: &impl Ram,
        pages: &Range<usize>,
    ) -> impl Iterator<Item = Digest> {
        self.0.resize(pages.len(), [0; PAGE_BYTES]);
        ram.sweep(pages.start * PAGE_BYTES, self.0.as_flattened_mut());
        self.0.iter().map(digest)
    }
}
