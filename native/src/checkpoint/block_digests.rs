//! Keyed digests of each block of the secondary's pages. They show which blocks have changed, for 3.3% of a page's memory.
//!
//! A digest is 64 bits of POLYVAL (RFC 8452) under a random key. The difference of two digests is a polynomial of degree 16 in
//! that key. Any two different blocks therefore collide for at most one key in 2^60, even if a client chose them. Neither the key nor a
//! digest leaves this process. The scrub does not use them.
//!
//! Digests replace a second copy of RAM, because no cache holds a whole buffer pool. A guest that rewrites whole pages gains
//! nothing from them, so it gets them only occasionally. The secondary verifies the base of every page that travels as blocks
//! with another hash.

use std::io;

use polyval::Polyval;
use polyval::universal_hash::UniversalHash;
use rustix::rand::{GetRandomFlags, getrandom};

use crate::limits::PAGE_BYTES;
use crate::support::page_set::PageSet;
use crate::sys::private_memory::PrivateBuffer;
use crate::wire::limits::BLOCK_BYTES;
use crate::wire::{Known, page_hash};

const BLOCKS: usize = PAGE_BYTES / BLOCK_BYTES;

/// The digest of each block, followed by the hash with which the secondary verifies a delta base.
pub(super) type PageDigests = [[u8; 8]; BLOCKS + 1];

/// The table of digests. It takes memory only for the parts of RAM that have some.
#[derive(Debug)]
pub(super) struct BlockDigests {
    keyed: Polyval,
    table: PrivateBuffer,
    valid: PageSet,
}

impl BlockDigests {
    pub(super) fn new(pages: usize) -> io::Result<Self> {
        let mut key = [0; polyval::KEY_SIZE];
        // A request of up to 256 bytes is never short.
        getrandom(&mut key, GetRandomFlags::empty())?;
        Ok(Self {
            keyed: Polyval::new(&key.into()),
            table: PrivateBuffer::lazy(pages * size_of::<PageDigests>())?,
            valid: PageSet::new(pages),
        })
    }

    pub(super) fn compute(&self, contents: &[u8; PAGE_BYTES]) -> PageDigests {
        let mut digests = [page_hash(contents).to_le_bytes(); BLOCKS + 1];
        let mut hasher = self.keyed.clone();
        for (digest, block) in digests.iter_mut().zip(contents.chunks_exact(BLOCK_BYTES)) {
            hasher.update_padded(block);
            digest.copy_from_slice(&hasher.finalize_reset()[..8]);
        }
        digests
    }

    /// The number of pages that have digests.
    pub(super) fn count(&self) -> usize {
        self.valid.count()
    }

    pub(super) fn has(&self, page: usize) -> bool {
        self.valid.contains(page)
    }

    /// Compares the `new` digests of `page` with those of the secondary's version.
    pub(super) fn compare(&self, page: usize, new: &PageDigests) -> Known<'static> {
        if !self.has(page) {
            return Known::Nothing;
        }
        let old: &PageDigests = &self.table.as_chunks().0.as_chunks().0[page];
        let bits = (0..BLOCKS).map(|block| u16::from(old[block] != new[block]) << block);
        Known::Blocks {
            hash: u64::from_le_bytes(old[BLOCKS]),
            changed: bits.sum(),
        }
    }

    /// Replaces or removes the digests of `page`.
    pub(super) fn set(&mut self, page: usize, digests: Option<PageDigests>) {
        match digests {
            Some(digests) => {
                self.table.as_chunks_mut().0.as_chunks_mut().0[page] = digests;
                self.valid.insert(page..page + 1);
            }
            None => self.valid.remove(page..page + 1),
        }
    }

    pub(super) fn clear(&mut self) {
        self.valid.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_byte_changes_exactly_its_block() {
        let mut digests = BlockDigests::new(100).expect("allocate the table");
        let base = [7; PAGE_BYTES];
        digests.set(99, Some(digests.compute(&base)));
        for at in 0..PAGE_BYTES {
            let mut page = base;
            page[at] ^= 1 << (at % 8);
            let Known::Blocks { hash, changed } = digests.compare(99, &digests.compute(&page))
            else {
                panic!("the page has no digests");
            };
            assert_eq!((hash, changed), (page_hash(&base), 1 << (at / BLOCK_BYTES)));
        }
    }

    #[test]
    fn each_table_has_its_own_key() {
        let first = || {
            BlockDigests::new(1)
                .expect("allocate the table")
                .compute(&[7; PAGE_BYTES])[0]
        };
        assert_ne!(first(), first());
    }
}
