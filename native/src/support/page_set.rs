//! A set of guest pages, or of the chunks of RAM or of a disk.

use std::ops::Range;

const WORD_BITS: usize = 64;

/// A bitmap of guest pages. No operation allocates. Except in [`PageSet::fill`], guest size adds at most one step per 4,096
/// pages.
#[derive(Debug, Clone)]
pub struct PageSet {
    words: Vec<u64>,
    /// One bit for each word that is not zero.
    summary: Vec<u64>,
    members: usize,
    pages: usize,
}

impl PageSet {
    /// An empty set for a guest of `pages` pages.
    pub fn new(pages: usize) -> Self {
        let words = pages.div_ceil(WORD_BITS);
        Self {
            words: vec![0; words],
            summary: vec![0; words.div_ceil(WORD_BITS)],
            members: 0,
            pages,
        }
    }

    /// Creates a set of `pages` pages from its [`PageSet::words`]. Returns `None` if `next` ends early or names a page
    /// beyond the end.
    pub fn from_words(pages: usize, mut next: impl FnMut() -> Option<u64>) -> Option<Self> {
        let mut set = Self::new(pages);
        for (word, valid) in parts(0..pages) {
            set.set(word, next().filter(|bits| bits & !valid == 0)?);
        }
        Some(set)
    }

    /// One bit per page, lowest first.
    pub fn words(&self) -> &[u64] {
        &self.words
    }

    /// The total number of guest pages.
    pub fn capacity(&self) -> usize {
        self.pages
    }

    /// Adds the pages of `range`.
    ///
    /// # Panics
    /// If the range lies outside the guest.
    pub fn insert(&mut self, range: Range<usize>) {
        assert!(
            range.end <= self.pages,
            "page range ends at {}, but the guest has {} pages",
            range.end,
            self.pages
        );
        for (word, bits) in parts(range) {
            self.set(word, self.words[word] | bits);
        }
    }

    /// Adds every page.
    pub fn fill(&mut self) {
        self.insert(0..self.pages);
    }

    /// Adds the pages of `other`.
    pub fn union_with(&mut self, other: &Self) {
        for index in 0..other.summary.len() {
            for bit in ones(other.summary[index]) {
                let word = index * WORD_BITS + bit;
                self.set(word, self.words[word] | other.words[word]);
            }
        }
    }

    /// Removes the pages that `other` lacks.
    pub fn intersect_with(&mut self, other: &Self) {
        for index in 0..self.summary.len() {
            for bit in ones(self.summary[index]) {
                let word = index * WORD_BITS + bit;
                self.set(word, self.words[word] & other.words[word]);
            }
        }
    }

    /// Empties the set.
    pub fn clear(&mut self) {
        for (index, summary) in self.summary.iter_mut().enumerate() {
            for bit in ones(std::mem::take(summary)) {
                self.words[index * WORD_BITS + bit] = 0;
            }
        }
        self.members = 0;
    }

    /// The number of pages in the set.
    pub fn count(&self) -> usize {
        self.members
    }

    /// Whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.members == 0
    }

    /// Whether the set contains `page`.
    pub fn contains(&self, page: usize) -> bool {
        self.words[page / WORD_BITS] >> (page % WORD_BITS) & 1 == 1
    }

    /// Returns the first run of pages at or after `from`, truncated to `longest` pages.
    pub fn next_run(&self, from: usize, longest: usize) -> Option<Range<usize>> {
        let start = self.first_in(from)?;
        let limit = start.saturating_add(longest).min(self.pages);
        Some(start..self.first_not_in(start..limit))
    }

    /// All runs in ascending order.
    pub fn runs(&self) -> impl Iterator<Item = Range<usize>> + '_ {
        let mut next = 0;
        std::iter::from_fn(move || {
            let run = self.next_run(next, usize::MAX)?;
            next = run.end;
            Some(run)
        })
    }

    /// Removes the pages of `range`.
    pub fn remove(&mut self, range: Range<usize>) {
        for (word, bits) in parts(range) {
            self.set(word, self.words[word] & !bits);
        }
    }

    fn set(&mut self, word: usize, bits: u64) {
        let before = std::mem::replace(&mut self.words[word], bits);
        self.members = self.members + bits.count_ones() as usize - before.count_ones() as usize;
        let mark = 1 << (word % WORD_BITS);
        if bits == 0 {
            self.summary[word / WORD_BITS] &= !mark;
        } else {
            self.summary[word / WORD_BITS] |= mark;
        }
    }

    /// First page at or after `from` that is in the set.
    fn first_in(&self, from: usize) -> Option<usize> {
        let start = from / WORD_BITS;
        let bits = self.words.get(start)? & (u64::MAX << (from % WORD_BITS));
        if bits != 0 {
            return Some(start * WORD_BITS + bits.trailing_zeros() as usize);
        }
        let next = start + 1;
        let mut index = next / WORD_BITS;
        let mut marks = self.summary.get(index)? & (u64::MAX << (next % WORD_BITS));
        while marks == 0 {
            index += 1;
            marks = *self.summary.get(index)?;
        }
        let word = index * WORD_BITS + marks.trailing_zeros() as usize;
        Some(word * WORD_BITS + self.words[word].trailing_zeros() as usize)
    }

    /// Returns the first page of `range` that is not in the set, or the end of `range`.
    fn first_not_in(&self, range: Range<usize>) -> usize {
        let gap = parts(range.clone()).find_map(|(word, bits)| {
            let gaps = bits & !self.words[word];
            (gaps != 0).then(|| word * WORD_BITS + gaps.trailing_zeros() as usize)
        });
        gap.unwrap_or(range.end)
    }
}

/// Yields the index and bit mask of each word that `range` covers.
fn parts(range: Range<usize>) -> impl Iterator<Item = (usize, u64)> {
    let mut page = range.start;
    std::iter::from_fn(move || {
        let (word, bit) = (page / WORD_BITS, page % WORD_BITS);
        let bits = range.end.saturating_sub(page).min(WORD_BITS - bit);
        page += bits;
        (bits > 0).then(|| (word, (u64::MAX >> (WORD_BITS - bits)) << bit))
    })
}

fn ones(mut bits: u64) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let bit = bits.trailing_zeros() as usize;
        bits &= bits.wrapping_sub(1);
        (bit < WORD_BITS).then_some(bit)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    /// Spans several summary words and ends in a partial word.
    const PAGES: usize = 4096 + 300;

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, cases: 96, ..ProptestConfig::default() })]
        #[test]
        fn it_behaves_like_a_set(steps in prop::collection::vec((0..PAGES, prop_oneof![0..9usize, 0..PAGES], any::<bool>()), 0..20)) {
            let mut set = PageSet::new(PAGES);
            let mut model = BTreeSet::new();
            for (start, length, insert) in steps {
                let range = start..(start + length).min(PAGES);
                if insert {
                    set.insert(range.clone());
                    model.extend(range);
                } else {
                    set.remove(range.clone());
                    model.retain(|page| !range.contains(page));
                }
            }
            prop_assert_eq!(set.count(), model.len());
            prop_assert_eq!(set.is_empty(), model.is_empty());
            prop_assert!((0..PAGES).step_by(7).all(|page| set.contains(page) == model.contains(&page)));
            prop_assert_eq!(set.runs().flatten().collect::<Vec<_>>(), model.iter().copied().collect::<Vec<_>>());
            let mut last = None;
            for run in set.runs() {
                prop_assert!(run.start < run.end);
                prop_assert!(last.is_none_or(|end| end < run.start), "runs are maximal");
                last = Some(run.end);
            }
            let mut both = PageSet::new(PAGES);
            both.insert(100..200);
            both.union_with(&set);
            model.extend(100..200);
            prop_assert_eq!(both.runs().flatten().collect::<Vec<_>>(), model.iter().copied().collect::<Vec<_>>());
            prop_assert_eq!(both.count(), model.len());
            both.intersect_with(&set);
            prop_assert_eq!((both.words(), both.count()), (set.words(), set.count()));
            both.clear();
            prop_assert_eq!((both.count(), both.next_run(0, 1)), (0, None));
        }
    }

    #[test]
    fn a_full_set_is_one_run() {
        let mut set = PageSet::new(PAGES);
        set.fill();
        assert_eq!(set.runs().collect::<Vec<_>>(), [0..PAGES]);
        assert_eq!(set.next_run(10, 5), Some(10..15));
        assert_eq!(set.next_run(PAGES, 5), None);
    }

    /// A search that ran to the end of the whole run for each chunk would take an hour.
    #[test]
    fn a_full_set_of_one_tebibyte_is_walked_in_chunks() {
        let pages = 1 << 28;
        let mut set = PageSet::new(pages);
        set.fill();
        let mut next = 0;
        while let Some(run) = set.next_run(next, 256) {
            assert_eq!(run, next..next + 256);
            next = run.end;
        }
        assert_eq!(next, pages);
    }
}
