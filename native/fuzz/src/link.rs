//! Fuzzes the frame reader with raw bytes from an untrusted peer.

use kemari_engine::wire::{Filled, FrameReader};

use crate::frames;

/// The first byte selects the chunk size in which the rest arrives.
pub fn run(data: &[u8]) {
    let Some((&piece, mut rest)) = data.split_first() else {
        return;
    };
    let mut reader = FrameReader::new();
    loop {
        let (now, later) = rest.split_at(rest.len().min(1 + usize::from(piece) * 16));
        let filled = reader
            .fill(&mut &*now)
            .expect("in-memory operation succeeds");
        rest = later;
        loop {
            match reader.next() {
                Ok(Some(frame)) => assert!(frame.payload.len() <= 1 << 21),
                Ok(None) => break,
                Err(error) => {
                    assert_eq!(
                        reader.next().err(),
                        Some(error),
                        "the reader must keep returning its first error"
                    );
                    return;
                }
            }
        }
        if filled == Filled::Eof {
            return;
        }
    }
}

pub fn seeds() -> Vec<Vec<u8>> {
    frames::connections()
        .into_iter()
        .map(|wire| [&[255][..], &wire].concat())
        .collect()
}
