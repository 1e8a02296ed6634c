//! Corrupts data in flight. Most modes operate on whole frames, so the checksums stay valid.

use std::ops::Range;

use fastrand::Rng;

use crate::wire::limits::HEADER_BYTES;
use crate::wire::{FrameKind, Header};

/// Most frames that are lost, repeated or moved at once.
const FRAMES_MAX: usize = 3;

/// A corruption mode.
#[derive(Debug, Clone, Copy)]
pub(super) enum Tampering {
    /// Flips one bit.
    Flip,
    /// Drops data.
    Drop,
    /// Duplicates data, immediately or later in the stream.
    Repeat,
    /// Reorders data.
    Swap,
    /// Injects data from an older connection, replacing the frame with the same sequence number if there is one.
    Foreign,
    /// Repeats a transaction with new, valid sequence numbers.
    Again,
}

impl Tampering {
    pub(super) const ALL: [Self; 6] = [
        Self::Flip,
        Self::Drop,
        Self::Repeat,
        Self::Swap,
        Self::Foreign,
        Self::Again,
    ];

    /// Corrupts `bytes`. `older` is data from an earlier connection. Returns false if the mode is not applicable.
    pub(super) fn apply(self, bytes: &mut Vec<u8>, older: Option<&[u8]>, rng: &mut Rng) -> bool {
        // Occasionally ignore frame boundaries.
        let boundaries = if rng.usize(0..4) == 0 {
            let mut boundaries: Vec<usize> = (0..6).map(|_| rng.usize(0..=bytes.len())).collect();
            boundaries.sort_unstable();
            boundaries.dedup();
            boundaries
        } else {
            frame_boundaries(bytes)
        };
        match self {
            Self::Flip if !bytes.is_empty() => {
                let at = rng.usize(0..bytes.len());
                bytes[at] ^= 1 << rng.u32(0..8);
                true
            }
            Self::Flip => false,
            Self::Drop => random_range(&boundaries, rng).is_some_and(|lost| {
                bytes.drain(lost);
                true
            }),
            Self::Repeat => random_range(&boundaries, rng).is_some_and(|original| {
                let again = bytes[original.clone()].to_vec();
                let later: Vec<usize> = boundaries
                    .into_iter()
                    .filter(|&cut| cut >= original.end)
                    .collect();
                let at = later[rng.usize(0..later.len())];
                bytes.splice(at..at, again);
                true
            }),
            Self::Swap => random_range(&boundaries, rng).is_some_and(|first| {
                let later: Vec<usize> = boundaries
                    .into_iter()
                    .filter(|&cut| cut > first.end)
                    .collect();
                let end = later.get(rng.usize(0..FRAMES_MAX)).copied();
                end.is_some_and(|end| {
                    bytes[first.start..end].rotate_left(first.len());
                    true
                })
            }),
            Self::Foreign => older.is_some_and(|older| foreign(bytes, &boundaries, older, rng)),
            Self::Again => again(bytes),
        }
    }
}

/// The header at `at`, if one is there.
fn header_at(bytes: &[u8], at: usize) -> Option<Header> {
    let header = bytes.get(at..)?.first_chunk::<HEADER_BYTES>()?;
    Header::decode(header).ok()
}

/// Returns the boundaries of all complete frames. `bytes` may begin inside a frame.
fn frame_boundaries(bytes: &[u8]) -> Vec<usize> {
    let begin = (0..bytes.len()).find(|&at| header_at(bytes, at).is_some());
    let mut boundaries = Vec::from_iter(begin);
    while let Some(&at) = boundaries.last()
        && let Some(header) = header_at(bytes, at)
    {
        let end = at + HEADER_BYTES + header.payload_len as usize;
        if end > bytes.len() {
            break;
        }
        boundaries.push(end);
    }
    boundaries
}

/// Picks a random range between two nearby boundaries.
fn random_range(boundaries: &[usize], rng: &mut Rng) -> Option<Range<usize>> {
    let pieces = boundaries
        .len()
        .checked_sub(1)
        .filter(|&pieces| pieces > 0)?;
    let first = rng.usize(0..pieces);
    let last = first + rng.usize(0..FRAMES_MAX.min(pieces - first));
    Some(boundaries[first]..boundaries[last + 1])
}

fn foreign(bytes: &mut Vec<u8>, boundaries: &[usize], older: &[u8], rng: &mut Rng) -> bool {
    let theirs = frame_boundaries(older);
    let (Some(ours), Some(piece)) = (random_range(boundaries, rng), random_range(&theirs, rng))
    else {
        return false;
    };
    let number = header_at(bytes, ours.start).map(|header| header.sequence);
    let same = theirs.windows(2).find(|frame| {
        number.is_some_and(|number| header_at(older, frame[0]).map(|h| h.sequence) == Some(number))
    });
    if let Some(frame) = same {
        let end = boundaries.iter().find(|&&cut| cut > ours.start);
        let end = *end.expect("the range has an end boundary");
        bytes.splice(ours.start..end, older[frame[0]..frame[1]].iter().copied());
    } else {
        bytes.splice(ours.start..ours.start, older[piece].iter().copied());
    }
    true
}

fn again(bytes: &mut Vec<u8>) -> bool {
    let boundaries = frame_boundaries(bytes);
    let frames = || {
        let places = boundaries.windows(2).map(|frame| frame[0]..frame[1]);
        places.filter_map(|place| Some((header_at(bytes, place.start)?, place)))
    };
    let Some((begin, from)) = frames().find(|(header, _)| header.kind == FrameKind::Begin) else {
        return false;
    };
    let is_its = |header: &Header| header.epoch == begin.epoch && header.kind.is_transaction();
    let Some((commit, to)) =
        frames().find(|(header, _)| header.kind == FrameKind::Commit && is_its(header))
    else {
        return false;
    };
    let original = frames().filter(|(header, place)| place.start >= from.start && is_its(header));
    let repeated: Vec<u8> = original
        .zip(commit.sequence + 1..)
        .flat_map(|((header, place), sequence)| {
            let header = Header { sequence, ..header };
            let payload = &bytes[place.start + HEADER_BYTES..place.end];
            [&header.encode()[..], payload].concat()
        })
        .collect();
    bytes.splice(to.end..to.end, repeated);
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::{ControlKind, FrameReader, Outgoing, Progress, SendState, TransactionHeader};

    /// Encodes three control frames and one transaction for `session`.
    fn connection(session: u64) -> Vec<u8> {
        let (mut direction, mut outgoing) = (SendState::new(), Outgoing::new());
        direction.join(session);
        let mut encoder = direction.encoder(&mut outgoing);
        for number in 0..3 {
            encoder.control(ControlKind::Input, 1, number, &[7; 90]);
        }
        encoder.begin(1, 9, &TransactionHeader::default());
        encoder.device_state(&[5; 300], 0..300, None);
        encoder.commit();
        let mut wire = Vec::new();
        let written = outgoing.write_to(&mut wire, &[5; 300]);
        assert_eq!(
            written.expect("in-memory operation succeeds"),
            Progress::Done
        );
        wire
    }

    fn sequences(wire: &[u8]) -> Vec<u64> {
        frame_boundaries(wire)
            .iter()
            .filter_map(|&at| header_at(wire, at).map(|header| header.sequence))
            .collect()
    }

    /// Whether a `FrameReader` accepts all of `wire`.
    fn is_accepted(wire: &[u8]) -> bool {
        let mut reader = FrameReader::new();
        reader.join(7);
        reader
            .fill(&mut &wire[..])
            .expect("in-memory operation succeeds");
        loop {
            match reader.next() {
                Ok(Some(_)) => {}
                Ok(None) => return reader.buffered_bytes() == 0,
                Err(_) => return false,
            }
        }
    }

    #[test]
    fn finds_frame_boundaries_from_any_offset() {
        let wire = connection(7);
        assert_eq!(sequences(&wire), (0..6).collect::<Vec<_>>());
        for from in [1, 100, 154] {
            assert_eq!(sequences(&wire[from..]), (1..6).collect::<Vec<_>>());
        }
        let torn = &wire[..wire.len() - 1];
        assert_eq!(
            *frame_boundaries(torn)
                .last()
                .expect("a frame boundary exists"),
            frame_boundaries(&wire)[5]
        );
        assert!(frame_boundaries(&[]).is_empty() && frame_boundaries(&wire[1..50]).is_empty());
    }

    #[test]
    fn sequence_numbers_expose_whole_frame_tampering() {
        let (ours, theirs) = (connection(7), connection(8));
        let mut rng = Rng::with_seed(1);
        for how in [Tampering::Drop, Tampering::Repeat, Tampering::Swap] {
            let mut found = 0;
            for _ in 0..200 {
                let mut wire = ours.clone();
                if how.apply(&mut wire, Some(&theirs), &mut rng) && wire != ours {
                    let begins_and_ends = frame_boundaries(&wire);
                    let is_whole = begins_and_ends.first() == Some(&0)
                        && begins_and_ends.last() == Some(&wire.len());
                    found += usize::from(is_whole);
                    let is_cut_short = ours.starts_with(&wire);
                    assert_eq!(is_accepted(&wire), is_cut_short && is_whole, "{how:?}");
                }
            }
            assert!(found > 50, "{how:?}: {found}");
        }
    }

    #[test]
    fn foreign_frame_keeps_the_replaced_sequence_number() {
        let (ours, theirs) = (connection(7), connection(8));
        let mut rng = Rng::with_seed(2);
        let mut found = 0;
        for _ in 0..200 {
            let mut wire = ours.clone();
            assert!(Tampering::Foreign.apply(&mut wire, Some(&theirs), &mut rng) || wire == ours);
            assert!(wire == ours || !is_accepted(&wire));
            found += usize::from(wire != ours && sequences(&wire) == sequences(&ours));
        }
        assert!(found > 50, "{found}");
    }

    #[test]
    fn repeated_transaction_passes_the_frame_reader() {
        let mut wire = connection(7);
        let mut rng = Rng::with_seed(3);
        assert!(Tampering::Again.apply(&mut wire, None, &mut rng));
        assert_eq!(sequences(&wire), (0..9).collect::<Vec<_>>());
        assert!(is_accepted(&wire));
    }
}
