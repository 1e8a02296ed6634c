//! Fuzzes decompression, which must bound its output and reject malformed data.
//!
//! Input: a codec byte, then the payload. The payload must also survive a compression round trip.

use kemari_engine::wire::{
    CapturedRun, Codec, FrameReader, Outgoing, PageRuns, Progress, SendState, limits,
};

const PAGE_BYTES: usize = 4096;

pub fn run(data: &[u8]) {
    let Some((&codec, payload)) = data.split_first() else {
        return;
    };
    let codec = Codec::ALL[usize::from(codec) % Codec::ALL.len()];
    let mut reader = FrameReader::new();
    let frame = crate::frames::packed_pages(codec, payload);
    reader
        .fill(&mut &frame[..])
        .expect("in-memory operation succeeds");
    if let Ok(Some(frame)) = reader.next() {
        assert!(frame.payload.len() <= limits::MAX_PAYLOAD);
        let _ = PageRuns::decode(frame.payload, 1 << 20);
    }
    assert_round_trip(codec, payload);
}

/// Fills pages with repetitions of `bytes` and checks that they round-trip.
fn assert_round_trip(codec: Codec, bytes: &[u8]) {
    if bytes.is_empty() {
        return;
    }
    let body: Vec<u8> = bytes.iter().copied().cycle().take(3 * PAGE_BYTES).collect();
    let runs = [CapturedRun {
        first_page: 5,
        pages: 3,
        body_offset: 0,
    }];
    let (mut direction, mut outgoing, mut wire) = (SendState::new(), Outgoing::new(), Vec::new());
    let mut encoder = direction.encoder(&mut outgoing);
    encoder.set_codec(Some(codec));
    encoder.sync_pages(1, 1, &body, &runs);
    assert_eq!(
        outgoing
            .write_to(&mut wire, &body)
            .expect("in-memory operation succeeds"),
        Progress::Done
    );
    let mut reader = FrameReader::new();
    reader
        .fill(&mut &wire[..])
        .expect("in-memory operation succeeds");
    let frame = reader
        .next()
        .expect("the encoder's output decodes")
        .expect("the frame is complete");
    let found: Vec<u8> = PageRuns::decode(frame.payload, 8)
        .expect("the encoder's output decodes")
        .flat_map(|run| match run.content {
            kemari_engine::wire::Content::Raw(bytes) => bytes.to_vec(),
            kemari_engine::wire::Content::Zero => vec![0; run.pages as usize * PAGE_BYTES],
        })
        .collect();
    assert!(found == body);
}

pub fn seeds() -> Vec<Vec<u8>> {
    crate::frames::packed_payloads()
}
