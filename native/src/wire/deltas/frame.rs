//! Builds a `Deltas` payload.

use super::super::limits::{BLOCK_BYTES, MAX_DELTAS_PAYLOAD, PAGE_BYTES, PATCH_MAX_BYTES};
use super::super::patch::changes;
use super::{Base, ENTRY_BYTES, PIECE_BYTES};

/// How to send a page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in super::super) enum Difference {
    /// The page is unchanged and need not be sent.
    None,
    /// A delta was added to the frame.
    Delta,
    /// Send the whole page: the patch is too large, or the frame is full.
    Whole,
}

/// A `Deltas` payload under construction. The buffer is allocated once.
#[derive(Debug)]
pub(in super::super) struct DeltaFrame {
    payload: Vec<u8>,
    count: u32,
}

impl Default for DeltaFrame {
    fn default() -> Self {
        let mut payload = Vec::with_capacity(MAX_DELTAS_PAYLOAD);
        payload.extend_from_slice(&[0; 4]);
        Self { payload, count: 0 }
    }
}

impl DeltaFrame {
    /// Empties the frame.
    pub(in super::super) fn restart(&mut self) {
        self.payload.truncate(4);
        self.count = 0;
    }

    /// Number of deltas.
    pub(in super::super) fn count(&self) -> u32 {
        self.count
    }

    /// The payload, if there is any delta.
    pub(in super::super) fn payload(&self) -> Option<&[u8]> {
        (self.count > 0).then_some(&self.payload[..])
    }

    /// Adds the delta from `base` to `bytes` if it is small enough.
    pub(in super::super) fn add(
        &mut self,
        page: u64,
        base: Base<'_>,
        bytes: &[u8; PAGE_BYTES],
    ) -> Difference {
        let entry_at = self.payload.len();
        if entry_at + ENTRY_BYTES + PATCH_MAX_BYTES > MAX_DELTAS_PAYLOAD {
            return Difference::Whole;
        }
        let patch_at = self.open_entry(page, base.hash);
        let fits = self.patch(patch_at, base.bytes, bytes);
        let patch_bytes = self.payload.len() - patch_at;
        if !fits || patch_bytes == 0 {
            self.payload.truncate(entry_at);
            return if fits {
                Difference::None
            } else {
                Difference::Whole
            };
        }
        self.close_entry(patch_at);
        Difference::Delta
    }

    /// Adds a delta with the blocks of `bytes` whose bits are set in `changed`. The caller ensures that the frame has room.
    pub(in super::super) fn add_blocks(
        &mut self,
        page: u64,
        base_hash: u64,
        changed: u16,
        bytes: &[u8; PAGE_BYTES],
    ) {
        let patch_at = self.open_entry(page, base_hash);
        for (index, block) in bytes.chunks_exact(BLOCK_BYTES).enumerate() {
            if changed >> index & 1 == 1 {
                self.push_piece(index * BLOCK_BYTES, block);
            }
        }
        // The secondary verifies the base of an unchanged page too, so a wrong digest cannot hide a write.
        if changed == 0 {
            self.push_piece(0, &bytes[..1]);
        }
        self.close_entry(patch_at);
    }

    /// Returns the offset of the entry's patch.
    fn open_entry(&mut self, page: u64, base_hash: u64) -> usize {
        self.payload.extend_from_slice(&page.to_le_bytes());
        self.payload.extend_from_slice(&base_hash.to_le_bytes());
        self.payload.extend_from_slice(&[0; 4]);
        self.payload.len()
    }

    fn close_entry(&mut self, patch_at: usize) {
        let patch_bytes = u32::try_from(self.payload.len() - patch_at).expect("about one page");
        self.payload[patch_at - 4..patch_at].copy_from_slice(&patch_bytes.to_le_bytes());
        self.count += 1;
        self.payload[..4].copy_from_slice(&self.count.to_le_bytes());
    }

    fn push_piece(&mut self, offset: usize, bytes: &[u8]) {
        let field = |number: usize| u16::try_from(number).expect("within a page").to_le_bytes();
        self.payload.extend_from_slice(&field(offset));
        self.payload.extend_from_slice(&field(bytes.len()));
        self.payload.extend_from_slice(bytes);
    }

    /// Appends the pieces of a patch. Returns false if they exceed [`PATCH_MAX_BYTES`].
    fn patch(&mut self, patch_at: usize, base: &[u8; PAGE_BYTES], new: &[u8; PAGE_BYTES]) -> bool {
        changes(base, new, |range| {
            let bytes = &new[range.clone()];
            if self.payload.len() - patch_at + PIECE_BYTES + bytes.len() > PATCH_MAX_BYTES {
                return false;
            }
            self.push_piece(range.start, bytes);
            true
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Deltas, page_hash};
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    fn base(bytes: &[u8; PAGE_BYTES]) -> Base<'_> {
        Base {
            bytes,
            hash: page_hash(bytes),
        }
    }

    /// Applies `payload` to `before`, as the secondary would.
    fn patched(payload: &[u8], before: &[u8; PAGE_BYTES]) -> [u8; PAGE_BYTES] {
        let (mut deltas, count) = Deltas::decode(payload, 8).expect("encoder output is valid");
        assert_eq!(count, 1);
        let delta = deltas.next().expect("at least one delta");
        assert_eq!((delta.page, delta.base_hash), (7, page_hash(before)));
        let mut page = *before;
        for (offset, bytes) in delta.pieces() {
            page[offset..offset + bytes.len()].copy_from_slice(bytes);
        }
        page
    }

    proptest! {
        /// A delta reproduces the new page exactly, or the encoder falls back to the whole page.
        #[test]
        fn a_patched_base_is_the_new_page(
            seed in any::<u8>(),
            writes in vec((0..PAGE_BYTES, 1..700usize, any::<u8>()), 0..12),
        ) {
            let before: [u8; PAGE_BYTES] = std::array::from_fn(|at| u8::try_from(at % 251).expect("value fits the integer type") ^ seed);
            let mut after = before;
            for (at, length, value) in writes {
                let end = (at + length).min(PAGE_BYTES);
                after[at..end].fill(value);
            }
            let mut frame = DeltaFrame::default();
            match frame.add(7, base(&before), &after) {
                Difference::None => {
                    prop_assert_eq!(before, after);
                    prop_assert!(frame.payload().is_none());
                }
                Difference::Delta => {
                    let payload = frame.payload().expect("at least one delta");
                    prop_assert!(payload.len() <= 4 + ENTRY_BYTES + PATCH_MAX_BYTES);
                    prop_assert_eq!(patched(payload, &before), after);
                }
                Difference::Whole => {
                    let changed = before.iter().zip(&after).filter(|(a, b)| a != b).count();
                    prop_assert!(changed * 14 > PATCH_MAX_BYTES, "only {changed} bytes changed, expected a delta");
                    prop_assert!(frame.payload().is_none());
                }
            }
        }
    }

    #[test]
    fn full_frame_falls_back_to_whole_pages() {
        let (before, mut after) = ([0; PAGE_BYTES], [0; PAGE_BYTES]);
        after[..2000].fill(1);
        let mut frame = DeltaFrame::default();
        let full =
            (0..9999).find(|&page| frame.add(page, base(&before), &after) != Difference::Delta);
        assert!(full > Some(100));
        assert_eq!(frame.add(9999, base(&before), &after), Difference::Whole);
        let payload = frame.payload().expect("at least one delta");
        assert!(payload.len() <= MAX_DELTAS_PAYLOAD);
        let (deltas, count) = Deltas::decode(payload, 9999).expect("encoder output is valid");
        assert_eq!(deltas.count(), count as usize);
        frame.restart();
        assert_eq!(frame.add(7, base(&before), &after), Difference::Delta);
        assert_eq!(frame.count(), 1);
    }
}
