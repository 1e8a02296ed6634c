//! The payload of `Deltas`: pages encoded as deltas against the previous epoch.
//!
//! ```text
//! u32 count, count × { u64 page, u64 base_hash, u32 patch_bytes, patch }, pages ascending
//! patch: { u16 offset, u16 length, length bytes } one or more times, ascending
//! ```
//! `base_hash` is the xxh3-64 of the page that the secondary should hold. On a mismatch, the secondary must not acknowledge
//! the transaction, because the patch would corrupt the page.

mod frame;

use thiserror::Error;
use xxhash_rust::xxh3::xxh3_64;

use super::cursor::Cursor;
use super::limits::PAGE_BYTES;

pub(super) use frame::{DeltaFrame, Difference};

const ENTRY_BYTES: usize = 20;
const PIECE_BYTES: usize = 4;

/// Hashes a page so that both nodes can verify a delta base.
pub fn page_hash(page: &[u8; PAGE_BYTES]) -> u64 {
    xxh3_64(page)
}

/// The secondary's committed version of a page.
#[derive(Debug, Clone, Copy)]
pub struct Base<'a> {
    /// Page contents.
    pub bytes: &'a [u8; PAGE_BYTES],
    /// The [`page_hash`] of `bytes`.
    pub hash: u64,
}

/// An invalid `Deltas` payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum DeltasError {
    /// The list is empty.
    #[error("delta list is empty")]
    Empty,
    /// The payload is truncated or has trailing bytes.
    #[error("delta list is truncated or has trailing bytes at delta {index} of {count}")]
    Truncated {
        /// Zero-based index of the delta.
        index: u32,
        /// Declared number of deltas.
        count: u32,
    },
    /// A page beyond the end of the guest's RAM.
    #[error("delta for page {page} is outside guest RAM ({guest_pages} pages)")]
    BeyondGuest {
        /// The page.
        page: u64,
        /// The guest's RAM, in pages.
        guest_pages: u64,
    },
    /// A page is out of order or duplicated.
    #[error("deltas are out of order: page {page} follows page {before}")]
    Order {
        /// The preceding page.
        before: u64,
        /// The page.
        page: u64,
    },
    /// The patch is empty, exceeds the page, or has pieces out of order.
    #[error("the patch of page {page} is malformed")]
    Patch {
        /// The page.
        page: u64,
    },
}

/// The delta of one page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Delta<'a> {
    /// Number of the page.
    pub page: u64,
    /// Hash of the base page.
    pub base_hash: u64,
    patch: &'a [u8],
}

impl<'a> Delta<'a> {
    /// Returns each piece of the patch as a page offset and the new bytes.
    pub fn pieces(&self) -> impl Iterator<Item = (usize, &'a [u8])> + use<'a> {
        let mut rest = Cursor::new(self.patch);
        std::iter::from_fn(move || piece(&mut rest))
    }
}

fn piece<'a>(rest: &mut Cursor<'a>) -> Option<(usize, &'a [u8])> {
    let (offset, length) = (rest.u16()?, rest.u16()?);
    Some((usize::from(offset), rest.take(usize::from(length))?))
}

fn entry<'a>(rest: &mut Cursor<'a>) -> Option<Delta<'a>> {
    let (page, base_hash, patch_bytes) = (rest.u64()?, rest.u64()?, rest.u32()?);
    Some(Delta {
        page,
        base_hash,
        patch: rest.take(usize::try_from(patch_bytes).ok()?)?,
    })
}

fn is_well_formed(delta: &Delta<'_>) -> bool {
    let (mut rest, mut from) = (Cursor::new(delta.patch), 0);
    while !rest.rest().is_empty() {
        match piece(&mut rest) {
            Some((offset, bytes))
                if offset >= from && !bytes.is_empty() && offset + bytes.len() <= PAGE_BYTES =>
            {
                from = offset + bytes.len();
            }
            _ => return false,
        }
    }
    from > 0
}

/// The deltas of one checked payload, in order.
#[derive(Debug, Clone)]
pub struct Deltas<'a> {
    rest: Cursor<'a>,
}

impl<'a> Deltas<'a> {
    /// Validates a payload against the size of guest RAM. Returns the deltas and their count.
    ///
    /// # Errors
    /// [`DeltasError`] if the list is malformed or refers to a page outside guest RAM.
    pub fn decode(payload: &'a [u8], guest_pages: u64) -> Result<(Self, u32), DeltasError> {
        let mut rest = Cursor::new(payload);
        let count = rest.u32().filter(|&count| count > 0);
        let count = count.ok_or(DeltasError::Empty)?;
        let checked = Self { rest };
        let mut before = None;
        for index in 0..count {
            let delta = entry(&mut rest).ok_or(DeltasError::Truncated { index, count })?;
            let page = delta.page;
            if page >= guest_pages {
                return Err(DeltasError::BeyondGuest { page, guest_pages });
            }
            if let Some(before) = before.replace(page).filter(|&before| before >= page) {
                return Err(DeltasError::Order { before, page });
            }
            if !is_well_formed(&delta) {
                return Err(DeltasError::Patch { page });
            }
        }
        if rest.rest().is_empty() {
            Ok((checked, count))
        } else {
            Err(DeltasError::Truncated {
                index: count,
                count,
            })
        }
    }

    /// Wraps a payload that is empty or that `decode` has already validated.
    pub(super) fn from_validated(payload: &'a [u8]) -> Self {
        let mut rest = Cursor::new(payload);
        let _count = rest.u32();
        Self { rest }
    }
}

impl<'a> Iterator for Deltas<'a> {
    type Item = Delta<'a>;

    fn next(&mut self) -> Option<Delta<'a>> {
        entry(&mut self.rest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn random_input_does_not_panic(payload in vec(any::<u8>(), 0..200), count in 0..3u8) {
            let mut structured = vec![count, 0, 0, 0];
            structured.extend(&payload);
            for bytes in [payload, structured] {
                if let Ok((deltas, _)) = Deltas::decode(&bytes, 1 << 40) {
                    for (offset, bytes) in deltas.flat_map(|delta| delta.pieces().collect::<Vec<_>>()) {
                        prop_assert!(offset + bytes.len() <= PAGE_BYTES);
                    }
                }
            }
        }
    }

    fn list(page: u64, patch: &[u8]) -> Vec<u8> {
        let length = u32::try_from(patch.len()).expect("within the size limit");
        let head = [&1u32.to_le_bytes()[..], &page.to_le_bytes(), &[0; 8]].concat();
        [&head[..], &length.to_le_bytes(), patch].concat()
    }

    #[test]
    fn rejects_malformed_and_out_of_bounds_deltas() {
        let decode = |payload: &[u8]| Deltas::decode(payload, 5).map(|(_, count)| count);
        assert_eq!(decode(&list(4, &[0, 0, 1, 0, 9])), Ok(1));
        assert_eq!(
            decode(&list(5, &[0, 0, 1, 0, 9])),
            Err(DeltasError::BeyondGuest {
                page: 5,
                guest_pages: 5
            })
        );
        let malformed: [&[u8]; 6] = [
            &[],
            &[0, 0, 0, 0],
            &[0, 0, 2, 0, 9],
            &[0, 0],
            &[255, 15, 2, 0, 9, 9],
            &[8, 0, 1, 0, 9, 0, 0, 1, 0, 9],
        ];
        for patch in malformed {
            assert_eq!(
                decode(&list(4, patch)),
                Err(DeltasError::Patch { page: 4 }),
                "{patch:?}"
            );
        }
        assert_eq!(decode(&[]), Err(DeltasError::Empty));
        assert_eq!(decode(&[0; 4]), Err(DeltasError::Empty));
        let truncated = DeltasError::Truncated { index: 0, count: 1 };
        assert_eq!(decode(&list(4, &[0, 0, 1, 0, 9])[..20]), Err(truncated));
        let mut twice = [
            list(4, &[0, 0, 1, 0, 9]),
            list(4, &[0, 0, 1, 0, 9])[4..].to_vec(),
        ]
        .concat();
        twice[0] = 2;
        let order = DeltasError::Order { before: 4, page: 4 };
        assert_eq!(decode(&twice), Err(order));
        let trailing = [list(4, &[0, 0, 1, 0, 9]), vec![0]].concat();
        let truncated = DeltasError::Truncated { index: 1, count: 1 };
        assert_eq!(decode(&trailing), Err(truncated));
    }
}
