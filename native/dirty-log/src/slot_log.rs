//! The dirty bitmap of one memory slot, in the format of `KVM_GET_DIRTY_LOG` and `KVM_CLEAR_DIRTY_LOG`.

use std::ops::Range;

const WORD_BITS: usize = 64;

/// The last reading of a slot's log, and the pages that are to be cleared in it. Page numbers refer to guest RAM.
#[derive(Debug)]
pub struct SlotLog {
    pages: Range<usize>,
    dirty: Vec<u64>,
    selected: Vec<u64>,
    /// Covers the words of `selected` that are not zero.
    selected_words: Option<Range<usize>>,
}

impl SlotLog {
    /// Creates an empty log for a slot that maps `pages`.
    pub fn new(pages: Range<usize>) -> Self {
        let words = pages.len().div_ceil(WORD_BITS);
        Self {
            pages,
            dirty: vec![0; words],
            selected: vec![0; words],
            selected_words: None,
        }
    }

    /// The pages that the slot maps.
    pub fn pages(&self) -> Range<usize> {
        self.pages.clone()
    }

    /// The buffer for `KVM_GET_DIRTY_LOG`.
    pub fn buffer(&mut self) -> &mut [u64] {
        &mut self.dirty
    }

    /// Marks `pages` as dirty, as far as the slot maps them.
    pub fn insert(&mut self, pages: Range<usize>) {
        for (word, bits) in self.words_of(pages) {
            self.dirty[word] |= bits;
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
            if self.dirty[word] & bits != 0 {
                self.selected[word] |= self.dirty[word] & bits;
                let words = self.selected_words.get_or_insert(word..word);
                *words = words.start.min(word)..words.end.max(word + 1);
            }
        }
    }

    /// Ends the selection. Unless it is empty, calls `clear` with a range relative to the slot and the bitmap of that range.
    /// KVM requires the range to start at a multiple of 64, and to end at one or at the end of the slot.
    pub fn take_selected<T>(&mut self, clear: impl FnOnce(Range<usize>, &[u64]) -> T) -> Option<T> {
        let words = self.selected_words.take()?;
        let range = words.start * WORD_BITS..self.pages.len().min(words.end * WORD_BITS);
        let result = clear(range, &self.selected[words.clone()]);
        self.selected[words].fill(0);
        Some(result)
    }

    /// The first bit at or after `from` that differs from the bits of `skipped`.
    fn find(&self, from: usize, skipped: u64) -> Option<usize> {
        let mut word = from / WORD_BITS;
        let mut bits = (self.dirty.get(word)? ^ skipped) & (u64::MAX << (from % WORD_BITS));
        if bits == 0 {
            word += 1 + (self.dirty[word + 1..].iter()).position(|&bits| bits != skipped)?;
            bits = self.dirty[word] ^ skipped;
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

    fn take(log: &mut SlotLog) -> Option<(Range<usize>, Vec<u64>)> {
        log.take_selected(|range, bits| (range, bits.to_vec()))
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
        assert_eq!(take(&mut log), None);
        log.select(1193..5000);
        log.select(1066..1100);
        assert_eq!(take(&mut log), Some((64..200, vec![0b100, 0, 0b1000])));
        log.select(0..1066);
        assert_eq!(take(&mut log), Some((0..128, vec![1, 0b10])));
    }
}
