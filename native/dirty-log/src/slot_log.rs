//! The dirty bitmap of one memory slot, in the format of `KVM_GET_DIRTY_LOG` and `KVM_CLEAR_DIRTY_LOG`.

use std::ops::Range;

const WORD_BITS: usize = 64;
/// A search tests this many words at once, which the compiler turns into vector instructions.
const BLOCK_WORDS: usize = 32;
/// On AMD processors, the kernel's copy is several times slower if its target lies just behind the start of a page.
const ALIGNMENT_BYTES: usize = 64;

/// The last reading of a slot's log, and the pages that are to be cleared in it. Page numbers refer to guest RAM.
#[derive(Debug)]
pub struct SlotLog {
    pages: Range<usize>,
    /// The log, behind `padding` words that align it.
    storage: Vec<u64>,
    padding: usize,
    selected: Vec<u64>,
    /// The indexes of the words of `selected` that are not zero.
    selected_words: Vec<usize>,
}

impl SlotLog {
    /// Creates an empty log for a slot that maps `pages`.
    pub fn new(pages: Range<usize>) -> Self {
        let words = pages.len().div_ceil(WORD_BITS);
        let mut storage = vec![0; words + ALIGNMENT_BYTES / size_of::<u64>()];
        let padding = storage.as_ptr().align_offset(ALIGNMENT_BYTES);
        storage.truncate(padding + words);
        Self {
            pages,
            storage,
            padding,
            selected: vec![0; words],
            selected_words: Vec::new(),
        }
    }

    /// The pages that the slot maps.
    pub fn pages(&self) -> Range<usize> {
        self.pages.clone()
    }

    /// The buffer for `KVM_GET_DIRTY_LOG`.
    pub fn buffer(&mut self) -> &mut [u64] {
        &mut self.storage[self.padding..]
    }

    fn dirty(&self) -> &[u64] {
        &self.storage[self.padding..]
    }

    /// Marks `pages` as dirty, as far as the slot maps them.
    pub fn insert(&mut self, pages: Range<usize>) {
        for (word, bits) in self.words_of(pages) {
            self.buffer()[word] |= bits;
        }
    }

    /// The runs of dirty pages, in ascending order.
    pub fn runs(&self) -> impl Iterator<Item = Range<usize>> {
        let mut end = 0;
        std::iter::from_fn(move || {
            let start = self.find(end, 0)?;
            end = self.find(start, u64::MAX).unwrap_or(self.pages.len());
            Some(self.pages.start + start..self.pages.start + end)
        })
    }

    /// Selects those of `pages` that are dirty. A page that was not reported is therefore never cleared.
    pub fn select(&mut self, pages: Range<usize>) {
        for (word, bits) in self.words_of(pages) {
            let added = self.dirty()[word] & bits;
            if added != 0 && self.selected[word] == 0 {
                self.selected_words.push(word);
            }
            self.selected[word] |= added;
        }
    }

    /// Ends the selection. Calls `clear` with ranges relative to the slot, and with the bitmap of each range. Only a gap of more
    /// than `gap_pages` separates two ranges. KVM requires a range to start at a multiple of 64, and to end at one or at the end
    /// of the slot.
    ///
    /// # Errors
    /// The first error of `clear`.
    pub fn take_selected<E>(
        &mut self,
        gap_pages: usize,
        mut clear: impl FnMut(Range<usize>, &[u64]) -> Result<(), E>,
    ) -> Result<(), E> {
        self.selected_words.sort_unstable();
        let is_near = |one: &usize, next: &usize| next - one - 1 <= gap_pages / WORD_BITS;
        let result = self.selected_words.chunk_by(is_near).try_for_each(|group| {
            let words = group[0]..group[group.len() - 1] + 1;
            let range = words.start * WORD_BITS..self.pages.len().min(words.end * WORD_BITS);
            clear(range, &self.selected[words])
        });
        for word in self.selected_words.drain(..) {
            self.selected[word] = 0;
        }
        result
    }

    /// The first bit at or after `from` that differs from the bits of `skipped`.
    fn find(&self, from: usize, skipped: u64) -> Option<usize> {
        let mut word = from / WORD_BITS;
        let mut bits = (self.dirty().get(word)? ^ skipped) & (u64::MAX << (from % WORD_BITS));
        if bits == 0 {
            let (blocks, _) = self.dirty()[word + 1..].as_chunks::<BLOCK_WORDS>();
            let is_skipped = |block: &&[u64; BLOCK_WORDS]| {
                block.iter().fold(0, |all, bits| all | (bits ^ skipped)) == 0
            };
            word += 1 + blocks.iter().take_while(is_skipped).count() * BLOCK_WORDS;
            word += (self.dirty()[word..].iter()).position(|&bits| bits != skipped)?;
            bits = self.dirty()[word] ^ skipped;
        }
        Some(word * WORD_BITS + bits.trailing_zeros() as usize)
    }

    /// Yields the index and the bit mask of each word that `pages` covers.
    fn words_of(&self, pages: Range<usize>) -> impl Iterator<Item = (usize, u64)> + use<> {
        let relative =
            |page: usize| page.clamp(self.pages.start, self.pages.end) - self.pages.start;
        let (mut next, end) = (relative(pages.start), relative(pages.end));
        std::iter::from_fn(move || {
            let (word, bit) = (next / WORD_BITS, next % WORD_BITS);
            let count = end.saturating_sub(next).min(WORD_BITS - bit);
            next += count;
            (count > 0).then(|| (word, (u64::MAX >> (WORD_BITS - count)) << bit))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn take(log: &mut SlotLog, gap_pages: usize) -> Vec<(Range<usize>, Vec<u64>)> {
        let mut requests = Vec::new();
        let Ok(()) = log.take_selected(gap_pages, |range, bits| {
            requests.push((range, bits.to_vec()));
            Ok::<_, std::convert::Infallible>(())
        });
        requests
    }

    #[test]
    fn distant_pages_are_found_and_cleared_apart() {
        for far in (3000..8000).step_by(61) {
            let mut log = SlotLog::new(0..8000);
            let runs = [5..6, 130..131, far..far + 1];
            for run in &runs {
                log.insert(run.clone());
            }
            assert!(log.runs().eq(runs.clone()));
            runs.into_iter().rev().for_each(|run| log.select(run));
            let word = far - far % WORD_BITS;
            let expected = [
                (0..192, vec![1 << 5, 0, 1 << 2]),
                (word..word + WORD_BITS, vec![1 << (far - word)]),
            ];
            assert_eq!(take(&mut log, WORD_BITS), expected);
        }
    }

    #[test]
    fn every_range_is_one_run_within_the_slot() {
        for slot in [3..131, 3..140] {
            for (start, end) in (0..145).flat_map(|end| (0..end).map(move |start| (start, end))) {
                let mut log = SlotLog::new(slot.clone());
                log.insert(start..end);
                let inside = start.max(slot.start)..end.min(slot.end);
                let expected = Some(inside).filter(|run| !run.is_empty());
                assert!(log.runs().eq(expected), "{start}..{end} in {slot:?}");
            }
        }
    }

    #[test]
    fn only_reported_pages_are_cleared() {
        let mut log = SlotLog::new(1000..1200);
        log.buffer().copy_from_slice(&[1, 0b110, 0, 0b1001]);
        let runs = [1000..1001, 1065..1067, 1192..1193, 1195..1196];
        assert!(log.runs().eq(runs));
        log.select(1001..1065);
        assert_eq!(take(&mut log, usize::MAX), []);
        log.select(1193..5000);
        log.select(1066..1100);
        assert_eq!(
            take(&mut log, usize::MAX),
            [(64..200, vec![0b100, 0, 0b1000])]
        );
        log.select(0..1066);
        assert_eq!(take(&mut log, usize::MAX), [(0..128, vec![1, 0b10])]);
    }
}
