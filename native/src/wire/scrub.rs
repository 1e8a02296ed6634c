//! The payloads of the scrub, little-endian.
//!
//! ```text
//! ScrubRequest  first page u64, page after the last u64
//! ScrubDigests  xxh3-64 of each of those pages
//! ```
//!
//! An empty `ScrubDigests` answers no request. It says that the secondary has found a wrong page under a delta or a reference.

use std::ops::Range;

use super::deltas::page_hash;
use super::limits::{MAX_SCRUB_PAGES, PAGE_BYTES};

/// The digest of one page, as it appears on the wire.
pub type Digest = [u8; 8];

/// Hashes one page.
pub fn digest(page: &[u8; PAGE_BYTES]) -> Digest {
    page_hash(page).to_le_bytes()
}

/// Encodes the payload of `ScrubRequest`.
pub fn encode_request(pages: &Range<usize>) -> Vec<u8> {
    [pages.start, pages.end]
        .map(|page| (page as u64).to_le_bytes())
        .concat()
}

/// Returns `None` unless the payload names 1 to [`MAX_SCRUB_PAGES`] pages of a guest with `guest_pages` pages.
pub fn decode_request(payload: &[u8], guest_pages: usize) -> Option<Range<usize>> {
    let (&[start, end], []) = payload.as_chunks() else {
        return None;
    };
    let page = |bytes| usize::try_from(u64::from_le_bytes(bytes)).ok();
    let pages = page(start)?..page(end)?;
    ((1..=MAX_SCRUB_PAGES).contains(&pages.len()) && pages.end <= guest_pages).then_some(pages)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_names_a_short_range_of_guest_ram() {
        for (start, end, is_valid) in [
            (0, 64, true),
            (99, 100, true),
            (0, 65, false),
            (99, 101, false),
            (5, 5, false),
            (6, 5, false),
        ] {
            let found = decode_request(&encode_request(&(start..end)), 100);
            assert_eq!(found, is_valid.then_some(start..end));
        }
        assert_eq!(decode_request(&[1; 17], usize::MAX), None);
    }
}
