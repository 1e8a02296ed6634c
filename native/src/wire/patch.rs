//! Finds the changed ranges between two versions of a buffer.

use std::ops::Range;

/// Granularity of comparisons and patches, in bytes.
const WORD: usize = 8;
const BLOCK_WORDS: usize = 8;
const BLOCK: usize = WORD * BLOCK_WORDS;

/// XORs two blocks word by word. This form is vectorized, whereas an array comparison compiles to a function call.
fn differences(before: &[u8; BLOCK], after: &[u8; BLOCK]) -> impl Iterator<Item = u64> {
    let (before, _) = before.as_chunks::<WORD>();
    let (after, _) = after.as_chunks::<WORD>();
    before
        .iter()
        .zip(after)
        .map(|(before, after)| u64::from_ne_bytes(*before) ^ u64::from_ne_bytes(*after))
}

/// Calls `piece` for each range in which `after` differs from `before`, in ascending order. Except in a trailing partial
/// block, ranges are whole words and at least two words apart. Stops and returns false if `piece` returns false.
///
/// # Panics
/// If the lengths differ.
#[inline]
pub(super) fn changes(
    before: &[u8],
    after: &[u8],
    mut piece: impl FnMut(Range<usize>) -> bool,
) -> bool {
    assert_eq!(
        before.len(),
        after.len(),
        "buffers must have the same length"
    );
    let (before_blocks, before_rest) = before.as_chunks::<BLOCK>();
    let (after_blocks, after_rest) = after.as_chunks::<BLOCK>();
    let mut open: Option<Range<usize>> = None;
    for (block, (before, after)) in before_blocks.iter().zip(after_blocks).enumerate() {
        if differences(before, after).fold(0, std::ops::BitOr::bitor) == 0 {
            continue;
        }
        for (word, difference) in differences(before, after).enumerate() {
            if difference == 0 {
                continue;
            }
            let at = block * BLOCK + word * WORD;
            match &mut open {
                // Merge across a one-word gap, which costs about as much as another piece header.
                Some(range) if at <= range.end + WORD => range.end = at + WORD,
                _ => {
                    if let Some(ended) = open.replace(at..at + WORD)
                        && !piece(ended)
                    {
                        return false;
                    }
                }
            }
        }
    }
    if let Some(last) = open
        && !piece(last)
    {
        return false;
    }
    before_rest == after_rest || piece(after_blocks.len() * BLOCK..after.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]
        #[test]
        fn ranges_cover_all_differences(
            before in vec(any::<u8>(), 0..700),
            writes in vec((any::<prop::sample::Index>(), 1..90usize, any::<u8>()), 0..8),
        ) {
            let mut after = before.clone();
            for (at, length, value) in writes {
                if !after.is_empty() {
                    let at = at.index(after.len());
                    let end = (at + length).min(after.len());
                    after[at..end].fill(value);
                }
            }
            let (mut patched, mut end) = (before.clone(), 0);
            let complete = changes(&before, &after, |range| {
                assert!(range.start >= end && !range.is_empty());
                end = range.end;
                patched[range.clone()].copy_from_slice(&after[range]);
                true
            });
            prop_assert!(complete);
            prop_assert_eq!(patched, after);
        }
    }

    #[test]
    fn stops_when_callback_returns_false() {
        let (before, mut after) = ([0; 256], [0; 256]);
        (after[0], after[100], after[200]) = (1, 1, 1);
        let mut seen = 0;
        assert!(!changes(&before, &after, |_| {
            seen += 1;
            seen < 2
        }));
        assert_eq!(seen, 2);
    }
}
