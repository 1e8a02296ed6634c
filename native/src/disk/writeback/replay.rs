//! Finds how much of an epoch a failed host had written. Writes that it confirmed to clients may already be on disk. Replay
//! must not overwrite them with older data even temporarily, because this host may fail too.

use std::io;
use std::iter;
use std::ops::Range;

use super::extents::{Content, Extents};
use super::writes::{Part, Segment, Writes};
use crate::disk::backend::buffer::Buffer;

/// The smallest unit that a disk writes atomically.
const SECTOR_BYTES: usize = 512;
/// The size of each read.
const PIECE_BYTES: u64 = 1 << 20;

/// Returns the largest number of complete segments that, with part of the next segment, explains the disk contents. A power
/// failure leaves such a state, so replay can resume there. Only `disks` are examined. `read` fills a buffer from a disk
/// number and offset.
///
/// # Errors
/// The error from `read`.
pub fn replay_position(
    writes: &Writes,
    disks: &[usize],
    read: impl Fn(usize, u64, &mut Buffer) -> io::Result<()>,
) -> io::Result<usize> {
    let segments = writes.segments();
    let mut tally = Tally::new(segments.len());
    // A single segment writes no sector twice, so a full replay is safe.
    if segments.len() < 2 {
        return Ok(0);
    }
    for &disk in disks {
        let by_segment: Vec<&Extents> = (segments.iter())
            .map(|segment| &segment.disks[disk].written)
            .collect();
        let mut all = Extents::default();
        // Only data can be overwritten with older data. Other ranges may be far longer, and are not read.
        for written in &by_segment {
            all.put_all(&written.filtered(|content| matches!(content, Content::Data(_))));
        }
        for piece in all.iter().flat_map(|(range, _)| pieces(range)) {
            let mut found = Buffer::new(in_memory(piece.end - piece.start));
            read(disk, piece.start, &mut found)?;
            tally.compare(&by_segment, &piece, &found);
        }
    }
    Ok(tally.most())
}

/// Returns the segments to write if [`replay_position`] has returned `done`.
///
/// The first `done` segments must be rewritten, because a local flush may not cover another host's writes. Their data is merged
/// into one segment, so that old data never overwrites new data. Their other ranges may still be missing, and keep their order.
pub fn remaining_segments(writes: &Writes, done: usize) -> Vec<Segment> {
    let (there, rest) = writes.segments().split_at(done);
    let mut remaining = rest.to_vec();
    let Some(last) = there.last() else {
        return remaining;
    };
    // The walk goes backwards, so `later` holds everything that supersedes the current segment.
    let mut later = vec![Extents::default(); last.disks.len()];
    let mut cleared = Vec::new();
    let is_data = |content: &Content| matches!(content, Content::Data(_));
    for segment in there.iter().rev() {
        let parts = segment.disks.iter().zip(&mut later).map(|(part, later)| {
            let mut written = Extents::default();
            for (range, content) in part.written.iter() {
                for gap in later.gaps(range.clone()) {
                    let kept = content.part(gap.start - range.start..gap.end - range.start);
                    if !is_data(content) {
                        written.put(gap.clone(), kept.clone());
                    }
                    later.put(gap, kept);
                }
            }
            flushed(written)
        });
        cleared.push(Segment {
            disks: parts.collect(),
        });
    }
    let data = later.iter().map(|all| flushed(all.filtered(is_data)));
    let data = Segment {
        disks: data.collect(),
    };
    remaining.splice(..0, iter::once(data).chain(cleared.into_iter().rev()));
    remaining
}

fn flushed(written: Extents) -> Part {
    let flushed = !written.is_empty();
    Part { written, flushed }
}

fn pieces(range: Range<u64>) -> impl Iterator<Item = Range<u64>> {
    let starts = (range.start..range.end).step_by(in_memory(PIECE_BYTES));
    starts.map(move |start| start..range.end.min(start + PIECE_BYTES))
}

/// Counts the sectors that are consistent with each candidate replay position.
struct Tally {
    /// A difference array: the count for each position minus the count for the previous one.
    steps: Vec<isize>,
    sectors: isize,
}

/// The state of one sector during the scan over the segments.
#[derive(Clone, Copy)]
struct Seen {
    /// The first position that has not been counted.
    from: usize,
    /// Whether the sector matches the latest write scanned. Any contents match before the first write.
    is_match: bool,
}

impl Tally {
    fn new(segments: usize) -> Self {
        Self {
            steps: vec![0; segments + 2],
            sectors: 0,
        }
    }

    /// Compares the data `found` at `place` with the writes of each segment.
    fn compare(&mut self, by_segment: &[&Extents], place: &Range<u64>, found: &[u8]) {
        let mut sectors = vec![
            Seen {
                from: 0,
                is_match: true
            };
            found.len() / SECTOR_BYTES
        ];
        for (before, written) in by_segment.iter().enumerate() {
            for (range, content) in written.within(place.clone()) {
                let first = in_memory(range.start - place.start) / SECTOR_BYTES;
                let count = in_memory(range.end - range.start) / SECTOR_BYTES;
                for (at, seen) in sectors[first..first + count].iter_mut().enumerate() {
                    let bytes = |at: usize| at * SECTOR_BYTES..(at + 1) * SECTOR_BYTES;
                    let there = &found[bytes(first + at)];
                    let is_match = match &content {
                        Content::Data(data) => data[bytes(at)] == *there,
                        Content::Zeroes { .. } => there.iter().all(|byte| *byte == 0),
                        Content::Discarded => true,
                    };
                    // A segment may be partly written.
                    if seen.is_match {
                        self.count(seen.from..before + 1);
                    }
                    let from = before + usize::from(seen.is_match);
                    *seen = Seen { from, is_match };
                }
            }
        }
        self.sectors += sectors.len().cast_signed();
        for seen in sectors.iter().filter(|seen| seen.is_match) {
            self.count(seen.from..by_segment.len() + 1);
        }
    }

    fn count(&mut self, numbers: Range<usize>) {
        self.steps[numbers.start] += 1;
        self.steps[numbers.end] -= 1;
    }

    /// The highest position that is consistent with every sector.
    fn most(&self) -> usize {
        let explained = self.steps.iter().scan(0, |sectors, step| {
            *sectors += step;
            Some(*sectors)
        });
        let all = explained
            .enumerate()
            .filter(|(_, sectors)| *sectors == self.sectors);
        all.map(|(segments, _)| segments)
            .take_while(|segments| *segments + 1 < self.steps.len())
            .last()
            .unwrap_or(0)
    }
}

fn in_memory(bytes: u64) -> usize {
    usize::try_from(bytes).expect("the length fits in usize")
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use bytes::Bytes;
    use proptest::prelude::*;

    use super::*;

    const DISKS: usize = 2;
    const SECTORS: usize = 3;

    type Sectors = [[u8; SECTORS]; DISKS];

    /// A write, or `None` for a flush. Writes use few values, so old and new data often match.
    type Step = Option<(usize, usize, u8)>;

    fn steps() -> impl Strategy<Value = Vec<Step>> {
        let write = (0..DISKS, 0..SECTORS, 0..3u8).prop_map(Some);
        prop::collection::vec(prop_oneof![3 => write, 2 => Just(None)], 0..16)
    }

    fn log(steps: &[Step]) -> Writes {
        let mut writes = Writes::new(DISKS);
        for step in steps {
            match *step {
                Some((disk, sector, 0)) => {
                    let from = (sector * SECTOR_BYTES) as u64;
                    writes.zero(disk, from..from + SECTOR_BYTES as u64, false);
                }
                Some((disk, sector, byte)) => {
                    let data = Bytes::from(vec![byte; SECTOR_BYTES]);
                    writes.write(disk, (sector * SECTOR_BYTES) as u64, data);
                }
                None => (0..DISKS).for_each(|disk| writes.flush(disk)),
            }
        }
        writes
    }

    /// The value that a segment writes to each sector.
    fn written(segment: &Segment) -> [[Option<u8>; SECTORS]; DISKS] {
        let mut all = [[None; SECTORS]; DISKS];
        for (disk, part) in segment.disks.iter().enumerate() {
            for (range, content) in part.written.iter() {
                for at in range.step_by(SECTOR_BYTES) {
                    all[disk][in_memory(at) / SECTOR_BYTES] = Some(match content {
                        Content::Data(data) => data[0],
                        Content::Zeroes { .. } | Content::Discarded => 0,
                    });
                }
            }
        }
        all
    }

    fn play(segment: &Segment, keeps: impl Fn(usize) -> bool, disks: &mut Sectors) {
        for (disk, sectors) in written(segment).into_iter().enumerate() {
            for (sector, byte) in sectors.into_iter().enumerate() {
                if let Some(byte) = byte.filter(|_| keeps(disk * SECTORS + sector)) {
                    disks[disk][sector] = byte;
                }
            }
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(4000))]

        /// A host fails partway through a segment, and another host finds the replay position.
        #[test]
        fn replay_position_explains_disk_contents(
            steps in steps(), done in 0..8usize, part in any::<u8>(), original in any::<[[u8; SECTORS]; DISKS]>(),
        ) {
            let writes = log(&steps);
            let count = writes.segments().len();
            let done = done.min(count);
            let mut disks = original;
            (0..done).for_each(|segment| play(&writes.segments()[segment], |_| true, &mut disks));
            if done < count {
                play(&writes.segments()[done], |sector| part & 1 << sector != 0, &mut disks);
            }
            let found = replay_position(&writes, &[0, 1], |disk, at, into| {
                let sectors = into.chunks_mut(SECTOR_BYTES).zip(&disks[disk][in_memory(at) / SECTOR_BYTES..]);
                sectors.for_each(|(into, byte)| into.fill(*byte));
                Ok(())
            });
            let found = found.expect("read");
            prop_assert!(found >= done || count < 2, "found position {found} of {count}, but {done} segments were written");
            // No step of the replay may put an older value over a newer one, and the last step leaves the final contents.
            let mut states = vec![original];
            for segment in 0..count {
                let mut next = states[segment];
                play(&writes.segments()[segment], |_| true, &mut next);
                states.push(next);
            }
            for segment in remaining_segments(&writes, found) {
                play(&segment, |_| true, &mut disks);
                for (disk, sector) in (0..DISKS).flat_map(|disk| (0..SECTORS).map(move |sector| (disk, sector))) {
                    let is_current = states[done..].iter().any(|state| state[disk][sector] == disks[disk][sector]);
                    prop_assert!(is_current || count < 2, "disk {disk}, sector {sector}");
                }
            }
            prop_assert_eq!(disks, states[count]);
        }
    }

    #[test]
    fn discarded_and_zeroed_ranges_are_not_read() {
        let mut writes = Writes::new(1);
        let data = || Bytes::from(vec![1; SECTOR_BYTES]);
        writes.write(0, 0, data());
        writes.flush(0);
        writes.put(0, 0..16 << 30, Content::Discarded);
        writes.zero(0, 16 << 30..32 << 30, true);
        writes.flush(0);
        writes.write(0, 4096, data());
        let read_bytes = Cell::new(0);
        let found = replay_position(&writes, &[0], |_, at, into| {
            read_bytes.set(read_bytes.get() + into.len());
            // A block device may return anything for the discarded sector.
            into.fill(if at == 0 { 9 } else { 1 });
            Ok(())
        });
        assert_eq!(
            (found.expect("read"), read_bytes.get()),
            (3, 2 * SECTOR_BYTES)
        );
    }

    #[test]
    fn unverified_zeroes_keep_their_order() {
        let remaining = remaining_segments(&log(&[Some((0, 1, 0)), None, Some((0, 0, 0))]), 2);
        let starts = remaining.iter().flat_map(|segment| {
            let part = &segment.disks[0];
            part.written
                .iter()
                .map(|(range, _)| (range.start, part.flushed))
        });
        assert_eq!(starts.collect::<Vec<_>>(), [(512, true), (0, true)]);
    }
}
