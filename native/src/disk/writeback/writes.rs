//! A log of guest writes, ordered by flushes. Writes between two flushes are unordered.

use std::ops::Range;

use bytes::Bytes;

use super::extents::{Content, Extents};
use super::pace::Load;
use crate::limits::{DISK_ENTRY_BYTES, PAGE_BYTES};

/// The writes between two flush barriers. They may reach the backends in any order. Later writes must wait until the flushes
/// of this segment complete.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Segment {
    /// Indexed by disk number.
    pub disks: Vec<Part>,
}

/// A disk's part of a segment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Part {
    /// The written extents.
    pub written: Extents,
    /// Whether the segment ends with a flush of this disk, which also covers all earlier writes.
    pub flushed: bool,
}

impl Segment {
    fn new(disks: usize) -> Self {
        Self {
            disks: vec![Part::default(); disks],
        }
    }

    fn is_flushed(&self) -> bool {
        self.disks.iter().any(|part| part.flushed)
    }
}

/// A sequence of writes and flushes for all disks of a guest.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Writes {
    disks: usize,
    /// Only the last segment may lack a flush.
    segments: Vec<Segment>,
    charged: usize,
    /// The total length of the write-zeroes and discard requests.
    cleared_bytes: u64,
}

impl Writes {
    /// Creates an empty log for `disks` disks.
    pub fn new(disks: usize) -> Self {
        Self {
            disks,
            segments: Vec::new(),
            charged: 0,
            cleared_bytes: 0,
        }
    }

    /// Whether nothing was written or flushed.
    pub fn is_empty(&self) -> bool {
        self.segments.is_empty()
    }

    /// Whether the log ends with a flush.
    pub fn is_flushed(&self) -> bool {
        self.segments.last().is_some_and(Segment::is_flushed)
    }

    /// Whether the last request for `disk` is a flush. Returns `None` if the log has no request for it.
    pub fn ends_with_flush_of(&self, disk: usize) -> Option<bool> {
        let mut parts = self.segments.iter().map(|segment| &segment.disks[disk]);
        let last = parts.rfind(|part| part.flushed || !part.written.is_empty());
        last.map(|part| part.flushed)
    }

    /// An upper bound on memory use, in bytes. A partly overwritten buffer stays allocated in full.
    pub fn charged(&self) -> usize {
        self.charged
    }

    /// The work that the log gives a backend.
    pub fn load(&self) -> Load {
        let unflushed = usize::from(!self.is_empty() && !self.is_flushed());
        Load {
            flushes: (self.segments.len() - unflushed) as u64,
            data_bytes: self.charged as u64,
            cleared_bytes: self.cleared_bytes,
        }
    }

    /// The total length of the written extents.
    pub fn bytes(&self) -> u64 {
        let parts = self.segments.iter().flat_map(|segment| &segment.disks);
        let written = parts.flat_map(|part| part.written.iter());
        written.map(|(range, _)| range.end - range.start).sum()
    }

    /// The segments, oldest first.
    pub fn segments(&self) -> &[Segment] {
        &self.segments
    }

    /// Appends a write.
    pub fn write(&mut self, disk: usize, offset: u64, data: Bytes) {
        let range = offset..offset + data.len() as u64;
        self.put(disk, range, Content::Data(data));
    }

    /// Appends a write-zeroes request. With `unmap`, the backend may deallocate the range.
    pub fn zero(&mut self, disk: usize, range: Range<u64>, unmap: bool) {
        self.put(disk, range, Content::Zeroes { unmap });
    }

    /// Appends a request of any kind.
    pub fn put(&mut self, disk: usize, range: Range<u64>, content: Content) {
        self.charged += DISK_ENTRY_BYTES;
        match &content {
            // One more page is needed for the alignment of a `Buffer`.
            Content::Data(data) => self.charged += data.len() + PAGE_BYTES,
            Content::Zeroes { .. } | Content::Discarded => {
                self.cleared_bytes += range.end - range.start;
            }
        }
        self.open().disks[disk].written.put(range, content);
    }

    /// Appends a flush of `disk`.
    pub fn flush(&mut self, disk: usize) {
        // Consecutive flushes of several disks form one barrier.
        if let Some(last) = self.segments.last_mut() {
            last.disks[disk].flushed = true;
        } else {
            let mut first = Segment::new(self.disks);
            first.disks[disk].flushed = true;
            self.segments.push(first);
        }
    }

    /// Appends the `later` log.
    pub fn append(&mut self, later: Self) {
        self.charged += later.charged;
        self.cleared_bytes += later.cleared_bytes;
        let mut later = later.segments.into_iter();
        // Merge the adjoining segments if no flush separates them.
        if let Some(last) = self.segments.last_mut()
            && !last.is_flushed()
            && let Some(first) = later.next()
        {
            for (part, newer) in last.disks.iter_mut().zip(first.disks) {
                part.written.put_all(&newer.written);
                part.flushed = newer.flushed;
            }
        }
        self.segments.extend(later);
    }

    /// Overlays the writes within `range` on `found`.
    pub fn find(&self, disk: usize, range: &Range<u64>, found: &mut Extents) {
        for segment in &self.segments {
            for (part, content) in segment.disks[disk].written.within(range.clone()) {
                found.put(part, content);
            }
        }
    }

    /// Returns the segment for new writes.
    fn open(&mut self) -> &mut Segment {
        if self.segments.last().is_none_or(Segment::is_flushed) {
            self.segments.push(Segment::new(self.disks));
        }
        self.segments
            .last_mut()
            .expect("the log has at least one segment")
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const DISKS: usize = 2;
    const BYTES: usize = 16;

    /// A guest operation.
    #[derive(Debug, Clone)]
    enum Step {
        Write { disk: usize, range: Range<usize> },
        Zero { disk: usize, range: Range<usize> },
        Flush { disk: usize },
    }

    fn steps() -> impl Strategy<Value = Vec<Step>> {
        let range =
            (0..BYTES, 1..=BYTES).prop_map(|(from, length)| from..(from + length).min(BYTES));
        let step = prop_oneof![
            4 => (0..DISKS, range.clone()).prop_map(|(disk, range)| Step::Write { disk, range }),
            1 => (0..DISKS, range).prop_map(|(disk, range)| Step::Zero { disk, range }),
            2 => (0..DISKS).prop_map(|disk| Step::Flush { disk }),
        ];
        prop::collection::vec(step, 0..30)
    }

    /// Builds a log in which each write has a unique byte value.
    fn log(steps: &[Step], first: usize) -> Writes {
        let mut writes = Writes::new(DISKS);
        for (number, step) in steps.iter().enumerate() {
            let byte = u8::try_from(first + number + 1).expect("the step number fits in u8");
            match step.clone() {
                Step::Write { disk, range } => {
                    writes.write(disk, range.start as u64, vec![byte; range.len()].into());
                }
                Step::Zero { disk, range } => {
                    writes.zero(disk, range.start as u64..range.end as u64, false);
                }
                Step::Flush { disk } => writes.flush(disk),
            }
        }
        writes
    }

    /// Applies `steps` to model disks. Each byte holds the number of the step that last wrote it.
    fn played(steps: &[Step]) -> [[usize; BYTES]; DISKS] {
        let mut disks = [[0; BYTES]; DISKS];
        for (number, step) in steps.iter().enumerate() {
            if let Step::Write { disk, range } | Step::Zero { disk, range } = step.clone() {
                disks[disk][range].fill(number + 1);
            }
        }
        disks
    }

    proptest! {
        #[test]
        fn find_returns_latest_data(steps in steps(), cut in 0..30usize) {
            let cut = cut.min(steps.len());
            let mut writes = log(&steps[..cut], 0);
            writes.append(log(&steps[cut..], cut));
            for (disk, wanted) in played(&steps).into_iter().enumerate() {
                let mut found = Extents::default();
                writes.find(disk, &(0..BYTES as u64), &mut found);
                let mut bytes = [0; BYTES];
                found.overlay(0, &mut bytes);
                let wanted = wanted.map(|step| match step.checked_sub(1).map(|step| &steps[step]) {
                    Some(Step::Write { .. }) => u8::try_from(step).expect("the step number fits in u8"),
                    _ => 0,
                });
                prop_assert_eq!(bytes, wanted);
            }
        }

        /// A power failure can persist any subset of the current segment. If a write persists, all writes flushed before it
        /// must persist too.
        #[test]
        fn nothing_overtakes_a_flush(steps in steps(), cut in 0..30usize) {
            let cut = cut.min(steps.len());
            let mut writes = log(&steps[..cut], 0);
            writes.append(log(&steps[cut..], cut));
            let flushes = steps.iter().enumerate().filter_map(|(at, step)| match step {
                Step::Flush { disk } => Some((at, *disk)),
                _ => None,
            });
            for (at, flushed) in flushes {
                let there = played(&steps[..at])[flushed];
                // Find the first segment that contains a write issued after the flush.
                let later = |segment: &Segment| segment.disks.iter().any(|part| {
                    part.written.iter().any(|(_, content)| matches!(
                        content, Content::Data(bytes) if bytes.first().is_some_and(|byte| usize::from(*byte) > at + 1)
                    ))
                });
                let Some(first) = writes.segments().iter().position(later) else { continue };
                let mut durable = Extents::default();
                let before = &writes.segments()[..first];
                let last_flush = before.iter().rposition(|segment| segment.disks[flushed].flushed);
                for segment in &before[..last_flush.map_or(0, |last| last + 1)] {
                    durable.put_all(&segment.disks[flushed].written);
                }
                for (place, step) in there.into_iter().enumerate() {
                    if step > 0 {
                        let place = place as u64;
                        prop_assert!(durable.covers(place..place + 1), "flush {at}, byte {place}");
                    }
                }
            }
        }
    }
}
