//! A map of non-overlapping disk extents in which the latest write wins.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;

/// The contents of an extent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Content {
    /// Data of the same length as the extent.
    Data(Bytes),
    /// Zeroes.
    Zeroes {
        /// Whether the backend may deallocate the range.
        unmap: bool,
    },
    /// The guest no longer needs the range, and accepts any contents. The write buffer returns zeroes for it.
    Discarded,
}

impl Content {
    /// Returns a slice. `range` is relative to the start of the extent.
    pub(super) fn part(&self, range: Range<u64>) -> Self {
        match self {
            Self::Data(bytes) => {
                Self::Data(bytes.slice(in_memory(range.start)..in_memory(range.end)))
            }
            Self::Zeroes { .. } | Self::Discarded => self.clone(),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Extent {
    end: u64,
    content: Content,
}

/// The latest contents of the written ranges of a disk.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Extents(BTreeMap<u64, Extent>);

impl Extents {
    /// Whether the map has no extents.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Overwrites `range` with `content`.
    ///
    /// # Panics
    /// If data is not as long as the range.
    pub fn put(&mut self, range: Range<u64>, content: Content) {
        if let Content::Data(bytes) = &content {
            assert_eq!(
                bytes.len() as u64,
                range.end - range.start,
                "the data length must match the range"
            );
        }
        if range.is_empty() {
            return;
        }
        self.carve(range.clone());
        let end = range.end;
        self.0.insert(range.start, Extent { end, content });
    }

    /// Overlays all extents of `newer`.
    pub fn put_all(&mut self, newer: &Self) {
        for (range, content) in newer.iter() {
            self.put(range, content.clone());
        }
    }

    /// Returns the extents whose content `keeps` accepts.
    #[must_use]
    pub fn filtered(&self, keeps: impl Fn(&Content) -> bool) -> Self {
        let kept = self.0.iter().filter(|(_, extent)| keeps(&extent.content));
        Self(
            kept.map(|(start, extent)| (*start, extent.clone()))
                .collect(),
        )
    }

    /// Iterates over the extents in offset order.
    pub fn iter(&self) -> impl Iterator<Item = (Range<u64>, &Content)> {
        let extents = self.0.iter();
        extents.map(|(&start, extent)| (start..extent.end, &extent.content))
    }

    /// Returns the extents clipped to `range`, without copying their data.
    pub fn within(&self, range: Range<u64>) -> impl Iterator<Item = (Range<u64>, Content)> {
        self.touching(range.clone()).map(move |(start, extent)| {
            let part = start.max(range.start)..extent.end.min(range.end);
            let content = extent.content.part(part.start - start..part.end - start);
            (part, content)
        })
    }

    /// The parts of `range` that no extent covers.
    pub fn gaps(&self, range: Range<u64>) -> Vec<Range<u64>> {
        let (mut gaps, mut reached) = (Vec::new(), range.start);
        for (start, extent) in self.touching(range.clone()) {
            gaps.push(reached..start);
            reached = extent.end;
        }
        gaps.push(reached..range.end);
        gaps.retain(|gap| !gap.is_empty());
        gaps
    }

    /// Whether the extents cover all of `range`.
    pub fn covers(&self, range: Range<u64>) -> bool {
        let mut reached = range.start;
        for (start, extent) in self.touching(range.clone()) {
            if start > reached {
                return false;
            }
            reached = extent.end;
        }
        reached >= range.end
    }

    /// Overlays the extents on `below`, which was read from disk offset `offset`.
    pub fn overlay(&self, offset: u64, below: &mut [u8]) {
        for (part, content) in self.within(offset..offset + below.len() as u64) {
            let place = &mut below[in_memory(part.start - offset)..in_memory(part.end - offset)];
            match content {
                Content::Data(bytes) => place.copy_from_slice(&bytes),
                Content::Zeroes { .. } | Content::Discarded => place.fill(0),
            }
        }
    }

    /// The extents that overlap `range`, in offset order.
    fn touching(&self, range: Range<u64>) -> impl Iterator<Item = (u64, &Extent)> {
        // Extents are disjoint, so only the last one that starts before the range can overlap it.
        let before = self.0.range(..range.start).next_back();
        let before = before.filter(|(_, extent)| extent.end > range.start);
        let inside = (!range.is_empty()).then(|| self.0.range(range));
        let all = before.into_iter().chain(inside.into_iter().flatten());
        all.map(|(&start, extent)| (start, extent))
    }

    /// Removes `range` and splits any extent that crosses its ends.
    fn carve(&mut self, range: Range<u64>) {
        let touched: Vec<u64> = self
            .touching(range.clone())
            .map(|(start, _)| start)
            .collect();
        for start in touched {
            let Some(Extent { end, content }) = self.0.remove(&start) else {
                continue;
            };
            for rest in [start..range.start, range.end..end] {
                if !rest.is_empty() {
                    let content = content.part(rest.start - start..rest.end - start);
                    let end = rest.end;
                    self.0.insert(rest.start, Extent { end, content });
                }
            }
        }
    }
}

/// Splits `data`, which was read at `offset`, into runs of data and runs of zeroes.
pub fn sparse_extents(offset: u64, data: &Bytes) -> Vec<(Range<u64>, Content)> {
    const STRETCH_BYTES: usize = 64 << 10;
    static ZEROES: [u8; STRETCH_BYTES] = [0; STRETCH_BYTES];
    let stretches = data.chunks(STRETCH_BYTES);
    let is_zero: Vec<bool> = stretches.map(|part| ZEROES.starts_with(part)).collect();
    let mut to = 0;
    let runs = is_zero.chunk_by(|one, next| one == next).map(|run| {
        let from = to;
        to = (from + run.len() * STRETCH_BYTES).min(data.len());
        let content = if run[0] {
            Content::Zeroes { unmap: true }
        } else {
            Content::Data(data.slice(from..to))
        };
        (offset + from as u64..offset + to as u64, content)
    });
    runs.collect()
}

/// Converts the length of an in-memory buffer to `usize`.
fn in_memory(bytes: u64) -> usize {
    usize::try_from(bytes).expect("the length fits in usize")
}

#[cfg(test)]
#[expect(clippy::cast_possible_truncation, reason = "a disk of a few bytes")]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const DISK: u64 = 64;

    /// Generates writes: a range, and a seed byte or `None` for zeroes.
    fn writes() -> impl Strategy<Value = Vec<(Range<u64>, Option<u8>)>> {
        let place = (0..DISK, 0..DISK).prop_map(|(a, b)| a.min(b)..a.max(b));
        prop::collection::vec((place, prop::option::of(1..=255u8)), 0..40)
    }

    fn content(range: &Range<u64>, byte: Option<u8>) -> Content {
        match byte {
            Some(byte) => {
                // Distinct bytes expose an incorrect slice.
                let bytes = range.clone().map(|at| byte.wrapping_add(at as u8));
                Content::Data(bytes.collect())
            }
            None => Content::Zeroes { unmap: true },
        }
    }

    /// Applies the writes to a flat reference disk. Unwritten bytes are `None`.
    fn flat(writes: &[(Range<u64>, Option<u8>)]) -> Vec<Option<u8>> {
        let mut disk = vec![None; DISK as usize];
        for (range, byte) in writes {
            for at in range.clone() {
                disk[at as usize] = Some(byte.map_or(0, |byte| byte.wrapping_add(at as u8)));
            }
        }
        disk
    }

    fn extents(writes: &[(Range<u64>, Option<u8>)]) -> Extents {
        let mut extents = Extents::default();
        for (range, byte) in writes {
            extents.put(range.clone(), content(range, *byte));
        }
        extents
    }

    proptest! {
        #[test]
        fn reads_match_flat_disk(writes in writes(), (a, b) in (0..DISK, 0..DISK)) {
            let (extents, disk) = (extents(&writes), flat(&writes));
            let range = a.min(b)..a.max(b);
            let wanted = &disk[range.start as usize..range.end as usize];
            let mut read = vec![0xee; wanted.len()];
            extents.overlay(range.start, &mut read);
            let below: Vec<u8> = wanted.iter().map(|byte| byte.unwrap_or(0xee)).collect();
            prop_assert_eq!(read, below);
            prop_assert_eq!(extents.covers(range), wanted.iter().all(Option::is_some));
        }

        #[test]
        fn extents_never_overlap(writes in writes()) {
            let extents = extents(&writes);
            let mut reached = 0;
            for (range, content) in extents.iter() {
                prop_assert!(range.start >= reached && !range.is_empty());
                if let Content::Data(bytes) = content {
                    prop_assert_eq!(bytes.len() as u64, range.end - range.start);
                }
                reached = range.end;
            }
        }

        #[test]
        fn newer_extents_overwrite_older_ones(older in writes(), newer in writes()) {
            let mut both = extents(&older);
            both.put_all(&extents(&newer));
            let all: Vec<_> = older.into_iter().chain(newer).collect();
            let mut read = vec![0xee; DISK as usize];
            both.overlay(0, &mut read);
            let wanted: Vec<u8> = flat(&all).into_iter().map(|byte| byte.unwrap_or(0xee)).collect();
            prop_assert_eq!(read, wanted);
        }
    }
}
