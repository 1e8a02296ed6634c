//! Tracks in memory which chunks of a disk are dirty and which remain to be sent in a resync.

use std::ops::Range;

use fixedbitset::FixedBitSet;

/// The dirty chunks of one disk.
#[derive(Debug)]
pub struct Marks {
    /// The chunks in which the replicas may differ.
    differ: FixedBitSet,
    /// Chunks with writes in flight. They always stay dirty.
    under_way: Vec<Range<usize>>,
    /// The chunks that remain to be sent. `None` outside a resync.
    lacking: Option<FixedBitSet>,
    /// Ranges sent but not yet confirmed. The same chunk can be in flight twice.
    sent: Vec<Range<usize>>,
}

impl Marks {
    /// Creates a set with the given dirty chunks.
    pub fn new(differ: FixedBitSet) -> Self {
        Self {
            differ,
            under_way: Vec::new(),
            lacking: None,
            sent: Vec::new(),
        }
    }

    /// Returns the dirty chunks.
    pub fn differ(&self) -> &FixedBitSet {
        &self.differ
    }

    /// Marks additional chunks dirty.
    pub fn add(&mut self, parts: &FixedBitSet) {
        self.differ.union_with(parts);
    }

    /// Records the start of a write.
    pub fn begin(&mut self, parts: Range<usize>) {
        self.differ.insert_range(parts.clone());
        self.under_way.push(parts);
    }

    /// Records the end of a write, which may have failed.
    pub fn end(&mut self, parts: &Range<usize>) {
        if let Some(at) = self.under_way.iter().position(|other| other == parts) {
            self.under_way.swap_remove(at);
        }
        // Queue the chunks only now, because a read during the write may have returned torn data.
        if let Some(lacking) = &mut self.lacking {
            lacking.insert_range(parts.clone());
        }
    }

    /// Clears the dirty bits after both hosts have durably stored all completed writes.
    pub fn agree(&mut self) {
        self.differ.clear();
        for parts in &self.under_way {
            self.differ.insert_range(parts.clone());
        }
    }

    /// Starts a resync by queuing all dirty chunks.
    pub fn send(&mut self) {
        self.lacking = Some(self.differ.clone());
    }

    /// Ends the resync.
    pub fn end_sending(&mut self) {
        self.lacking = None;
        self.sent.clear();
    }

    /// The number of chunks that remain to be sent.
    pub fn lacking(&self) -> usize {
        self.lacking
            .as_ref()
            .map_or(0, |lacking| lacking.count_ones(..))
    }

    /// Dequeues up to `most` consecutive unsent chunks at or after `from`, for the caller to read.
    pub fn take(&mut self, from: usize, most: usize) -> Option<Range<usize>> {
        let lacking = self.lacking.as_mut()?;
        let start = first_from(lacking, from)?;
        let end = (start..lacking.len().min(start + most))
            .find(|&part| !lacking.contains(part))
            .unwrap_or(lacking.len().min(start + most));
        lacking.remove_range(start..end);
        self.sent.push(start..end);
        Some(start..end)
    }

    /// Records that the peer has durably stored the oldest transfer of these chunks.
    pub fn confirm(&mut self, parts: Range<usize>) {
        if let Some(at) = self.sent.iter().position(|other| *other == parts) {
            self.sent.remove(at);
        }
        for part in parts {
            let mut newer = self.under_way.iter().chain(&self.sent);
            let is_newer = self.lacking.as_ref().is_none_or(|lacking| lacking[part])
                || newer.any(|other| other.contains(&part));
            if !is_newer {
                self.differ.remove(part);
            }
        }
    }
}

/// The first number that is in `set`, from this one on.
fn first_from(set: &FixedBitSet, from: usize) -> Option<usize> {
    const BITS: usize = usize::BITS as usize;
    let words = set.as_slice();
    let first = words.get(from / BITS)? >> (from % BITS);
    if first != 0 {
        return Some(from + first.trailing_zeros() as usize);
    }
    let later = from / BITS + 1;
    let found = later + words[later..].iter().position(|word| *word != 0)?;
    Some(found * BITS + words[found].trailing_zeros() as usize)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const PARTS: usize = 150;

    #[derive(Debug, Clone)]
    enum Step {
        /// A write begins.
        Begin(Range<usize>),
        /// An in-flight write completes.
        End(usize),
        /// The resync reads and sends some chunks.
        Take(usize),
        /// The peer confirms the oldest transfer.
        Confirm,
    }

    fn steps() -> impl Strategy<Value = Vec<Step>> {
        let parts =
            (0..PARTS, 1..20usize).prop_map(|(from, length)| from..(from + length).min(PARTS));
        let step = prop_oneof![
            2 => parts.prop_map(Step::Begin),
            2 => any::<usize>().prop_map(Step::End),
            3 => (1..40usize).prop_map(Step::Take),
            2 => Just(Step::Confirm),
        ];
        prop::collection::vec(step, 0..80)
    }

    proptest! {
        /// Models both replicas as chunk versions. Differing chunks must stay dirty for any interleaving of reads and
        /// writes.
        #[test]
        fn whatever_differs_is_marked(steps in steps(), at_first in prop::collection::vec(any::<bool>(), PARTS)) {
            let mut marks = Marks::new((0..PARTS).filter(|&part| at_first[part]).collect());
            marks.differ.grow(PARTS);
            marks.send();
            let mut ours: Vec<usize> = at_first.iter().map(|differs| usize::from(*differs)).collect();
            let mut theirs = vec![0; PARTS];
            let (mut under_way, mut sent) = (Vec::new(), std::collections::VecDeque::new());
            let mut from = 0;
            for (number, step) in steps.into_iter().enumerate() {
                match step {
                    Step::Begin(parts) => {
                        marks.begin(parts.clone());
                        under_way.push(parts);
                    }
                    Step::End(which) if !under_way.is_empty() => {
                        let parts: Range<usize> = under_way.swap_remove(which % under_way.len());
                        ours[parts.clone()].fill(number + 2);
                        marks.end(&parts);
                    }
                    Step::Take(most) => match marks.take(from, most) {
                        Some(parts) => {
                            sent.push_back((parts.clone(), ours[parts.clone()].to_vec()));
                            from = parts.end;
                        }
                        None => from = 0,
                    },
                    Step::Confirm => {
                        if let Some((parts, versions)) = sent.pop_front() {
                            theirs[parts.clone()].copy_from_slice(&versions);
                            marks.confirm(parts);
                        }
                    }
                    Step::End(_) => {}
                }
                for part in 0..PARTS {
                    prop_assert!(ours[part] == theirs[part] || marks.differ()[part], "part {}", part);
                }
            }
            for parts in under_way {
                ours[parts.clone()].fill(1000);
                marks.end(&parts);
            }
            for (parts, versions) in sent {
                theirs[parts].copy_from_slice(&versions);
            }
            while let Some(parts) = marks.take(0, PARTS) {
                theirs[parts.clone()].copy_from_slice(&ours[parts]);
            }
            prop_assert_eq!(ours, theirs);
        }
    }
}
