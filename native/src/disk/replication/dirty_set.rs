//! Tracks in memory which chunks of a disk are dirty and which remain to be sent in a resync.

use std::ops::Range;

use fixedbitset::FixedBitSet;

use crate::support::page_set::PageSet;

/// The dirty chunks of one disk.
#[derive(Debug)]
pub struct DirtySet {
    /// The chunks in which the replicas may differ.
    dirty: FixedBitSet,
    /// Chunks with writes in flight. They always stay dirty.
    in_flight: Vec<Range<usize>>,
    /// The chunks that remain to be sent. `None` outside a resync.
    unsent: Option<PageSet>,
    /// Ranges sent but not yet confirmed. The same chunk can be in flight twice.
    sent: Vec<Range<usize>>,
}

impl DirtySet {
    /// Creates a set with the given dirty chunks.
    pub fn new(dirty: FixedBitSet) -> Self {
        Self {
            dirty,
            in_flight: Vec::new(),
            unsent: None,
            sent: Vec::new(),
        }
    }

    /// Returns the dirty chunks.
    pub fn dirty(&self) -> &FixedBitSet {
        &self.dirty
    }

    /// Replaces the dirty chunks after a resize, and ends a resync. `convert` returns the new chunks of a write in flight.
    pub fn replace(&mut self, dirty: FixedBitSet, convert: impl Fn(&Range<usize>) -> Range<usize>) {
        self.dirty = dirty;
        self.in_flight = self.in_flight.iter().map(convert).collect();
        self.end_sending();
    }

    /// Marks additional chunks dirty.
    pub fn add(&mut self, chunks: &FixedBitSet) {
        self.dirty.union_with(chunks);
    }

    /// Records the start of a write.
    pub fn begin(&mut self, chunks: Range<usize>) {
        self.dirty.insert_range(chunks.clone());
        self.in_flight.push(chunks);
    }

    /// Records the end of a write, which may have failed.
    pub fn end(&mut self, chunks: &Range<usize>) {
        if let Some(at) = self.in_flight.iter().position(|other| other == chunks) {
            self.in_flight.swap_remove(at);
        }
        // Queue the chunks only now, because a read during the write may have returned torn data.
        if let Some(unsent) = &mut self.unsent {
            unsent.insert(chunks.clone());
        }
    }

    /// Clears the dirty bits after both hosts have durably stored all completed writes.
    pub fn mark_clean(&mut self) {
        self.dirty.clear();
        for chunks in &self.in_flight {
            self.dirty.insert_range(chunks.clone());
        }
    }

    /// Starts a resync by queuing all dirty chunks.
    pub fn send(&mut self) {
        let mut unsent = PageSet::new(self.dirty.len());
        if self.dirty.is_full() {
            unsent.fill();
        } else {
            (self.dirty.ones()).for_each(|chunk| unsent.insert(chunk..chunk + 1));
        }
        self.unsent = Some(unsent);
    }

    /// Ends the resync.
    pub fn end_sending(&mut self) {
        self.unsent = None;
        self.sent.clear();
    }

    /// The number of chunks that remain to be sent.
    pub fn unsent(&self) -> usize {
        self.unsent.as_ref().map_or(0, PageSet::count)
    }

    /// The number of chunks that were taken but not yet confirmed.
    pub fn unconfirmed(&self) -> usize {
        self.sent.iter().map(Range::len).sum()
    }

    /// Dequeues up to `most` consecutive unsent chunks at or after `from`, for the caller to read.
    pub fn take(&mut self, from: usize, most: usize) -> Option<Range<usize>> {
        let unsent = self.unsent.as_mut()?;
        let run = unsent.next_run(from, most)?;
        unsent.remove(run.clone());
        self.sent.push(run.clone());
        Some(run)
    }

    /// Queues the chunks from `from` on again. `taken` is the last result of [`DirtySet::take`].
    pub fn put_back(&mut self, taken: &Range<usize>, from: usize) {
        let last = self.sent.last_mut().filter(|last| *last == taken);
        if let Some((last, unsent)) = last.zip(self.unsent.as_mut()) {
            last.end = from;
            unsent.insert(from..taken.end);
        }
    }

    /// Records that the peer has durably stored the oldest transfer of these chunks.
    pub fn confirm(&mut self, chunks: Range<usize>) {
        if let Some(at) = self.sent.iter().position(|other| *other == chunks) {
            self.sent.remove(at);
        }
        let Some(unsent) = &self.unsent else { return };
        self.dirty.remove_range(chunks.clone());
        // Chunks with newer contents stay dirty.
        let mut from = chunks.start;
        while let Some(run) = unsent.next_run(from, chunks.end - from)
            && run.start < chunks.end
        {
            from = run.end.min(chunks.end);
            self.dirty.insert_range(run.start..from);
            if from == chunks.end {
                break;
            }
        }
        for other in self.in_flight.iter().chain(&self.sent) {
            let overlap = other.start.max(chunks.start)..other.end.min(chunks.end);
            if !overlap.is_empty() {
                self.dirty.insert_range(overlap);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const CHUNKS: usize = 150;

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
        let chunks =
            (0..CHUNKS, 1..20usize).prop_map(|(from, length)| from..(from + length).min(CHUNKS));
        let step = prop_oneof![
            2 => chunks.prop_map(Step::Begin),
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
        fn differing_chunks_stay_dirty(steps in steps(), at_first in prop::collection::vec(any::<bool>(), CHUNKS)) {
            let mut marks = DirtySet::new((0..CHUNKS).filter(|&chunk| at_first[chunk]).collect());
            marks.dirty.grow(CHUNKS);
            marks.send();
            let mut ours: Vec<usize> = at_first.iter().map(|differs| usize::from(*differs)).collect();
            let mut theirs = vec![0; CHUNKS];
            let (mut in_flight, mut sent) = (Vec::new(), std::collections::VecDeque::new());
            let mut from = 0;
            for (number, step) in steps.into_iter().enumerate() {
                match step {
                    Step::Begin(chunks) => {
                        marks.begin(chunks.clone());
                        in_flight.push(chunks);
                    }
                    Step::End(which) if !in_flight.is_empty() => {
                        let chunks: Range<usize> = in_flight.swap_remove(which % in_flight.len());
                        ours[chunks.clone()].fill(number + 2);
                        marks.end(&chunks);
                    }
                    Step::Take(most) => match marks.take(from, most) {
                        Some(taken) => {
                            // A reader that runs out of budget keeps only the first part.
                            let chunks = taken.start..taken.end - taken.len() / 2 * (number % 2);
                            marks.put_back(&taken, chunks.end);
                            sent.push_back((chunks.clone(), ours[chunks.clone()].to_vec()));
                            from = chunks.end;
                        }
                        None => from = 0,
                    },
                    Step::Confirm => {
                        if let Some((chunks, versions)) = sent.pop_front() {
                            theirs[chunks.clone()].copy_from_slice(&versions);
                            marks.confirm(chunks);
                        }
                    }
                    Step::End(_) => {}
                }
                for chunk in 0..CHUNKS {
                    prop_assert!(ours[chunk] == theirs[chunk] || marks.dirty()[chunk], "part {}", chunk);
                }
            }
            for chunks in in_flight {
                ours[chunks.clone()].fill(1000);
                marks.end(&chunks);
            }
            for (chunks, versions) in sent {
                theirs[chunks].copy_from_slice(&versions);
            }
            while let Some(chunks) = marks.take(0, CHUNKS) {
                theirs[chunks.clone()].copy_from_slice(&ours[chunks]);
            }
            prop_assert_eq!(ours, theirs);
        }
    }
}
