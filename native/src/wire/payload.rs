//! A payload that is not contiguous in memory.

use std::ops::Range;

use xxhash_rust::xxh3::{Xxh3, xxh3_64};

/// The bytes of `head`, followed by the `ranges` of `body`.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Payload<'a> {
    pub(super) head: &'a [u8],
    pub(super) body: &'a [u8],
    pub(super) ranges: &'a [Range<usize>],
}

impl<'a> Payload<'a> {
    pub(super) fn contiguous(head: &'a [u8]) -> Self {
        Self {
            head,
            ..Self::default()
        }
    }

    pub(super) fn parts(self) -> impl Iterator<Item = &'a [u8]> {
        std::iter::once(self.head).chain(self.ranges.iter().map(|range| &self.body[range.clone()]))
    }

    pub(super) fn bytes(self) -> usize {
        self.parts().map(<[u8]>::len).sum()
    }

    pub(super) fn checksum(self) -> u64 {
        match (self.head, self.ranges) {
            (head, []) => xxh3_64(head),
            ([], [range]) => xxh3_64(&self.body[range.clone()]),
            _ => {
                let mut checksum = Xxh3::new();
                self.parts().for_each(|part| checksum.update(part));
                checksum.digest()
            }
        }
    }
}
