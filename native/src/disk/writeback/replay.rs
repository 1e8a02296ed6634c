//! Finds how much of an epoch a failed host had written. Writes that it confirmed to clients may already be on disk. Replay
//! must not overwrite them with older data even temporarily, because this host may fail too.

use std::io;
use std::ops::Range;

use super::extents::{Content, Extents};
use super::writes::Writes;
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
        for written in &by_segment {
            all.put_all(written);
        }
        for piece in all.iter().flat_map(|(range, _)| pieces(range)) {
            let mut found = Buffer::new(in_memory(piece.end - piece.start));
            read(disk, piece.start, &mut found)?;
            tally.compare(&by_segment, &piece, &found);
        }
    }
    Ok(tally.most())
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
    fn written(writes: &Writes, segment: usize) -> [[Option<u8>; SECTORS]; DISKS] {
        let mut all = [[None; SECTORS]; DISKS];
        for (disk, part) in writes.segments()[segment].disks.iter().enumerate() {
            for (range, content) in part.written.iter() {
                for at in range.step_by(SECTOR_BYTES) {
                    all[disk][in_memory(at) / SECTOR_BYTES] = Some(match content {
                        Content::Data(data) => data[0],
                        Content::Zeroes { .. } => 0,
                    });
                }
            }
        }
        all
    }

    fn play(writes: &Writes, segment: usize, keeps: impl Fn(usize) -> bool, disks: &mut Sectors) {
        for (disk, sectors) in written(writes, segment).into_iter().enumerate() {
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
            (0..done).for_each(|segment| play(&writes, segment, |_| true, &mut disks));
            if done < count {
                play(&writes, done, |sector| part & 1 << sector != 0, &mut disks);
            }
            let found = replay_position(&writes, &[0, 1], |disk, at, into| {
                let sectors = into.chunks_mut(SECTOR_BYTES).zip(&disks[disk][in_memory(at) / SECTOR_BYTES..]);
                sectors.for_each(|(into, byte)| into.fill(*byte));
                Ok(())
            });
            let found = found.expect("read");
            prop_assert!(found >= done || count < 2, "found position {found} of {count}, but {done} segments were written");
            let mut explained = original;
            (0..found).for_each(|segment| play(&writes, segment, |_| true, &mut explained));
            for disk in 0..DISKS {
                for sector in 0..SECTORS {
                    let next = (found < count).then(|| written(&writes, found)[disk][sector]).flatten();
                    let is = disks[disk][sector];
                    prop_assert!(is == explained[disk][sector] || Some(is) == next, "disk {disk}, sector {sector}");
                }
            }
        }
    }
}
