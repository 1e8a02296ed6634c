use super::*;

const HEADER: Header = Header {
    kind: FrameKind::Pages,
    compression: None,
    payload_len: 4096,
    generation: 2,
    epoch: 4711,
    sequence: 9,
    payload_checksum: 0x0123_4567_89ab_cdef,
    session: 0xfedc_ba98_7654_3210,
};

#[test]
fn header_round_trips_for_every_kind() {
    let kinds = (0..=u16::MAX).filter_map(FrameKind::from_wire);
    let numbers: Vec<u16> = kinds
        .map(|kind| {
            let header = Header { kind, ..HEADER };
            assert_eq!(Header::decode(&header.encode()), Ok(header));
            kind as u16
        })
        .collect();
    // Kind 11 (`Cancel`) is retired.
    let wanted = (1..=38)
        .filter(|&n| n != 11)
        .chain(43..=48)
        .chain(50..=53)
        .chain(60..=67);
    assert_eq!(numbers, wanted.collect::<Vec<_>>());
}

#[test]
fn compression_requires_bulk_kind_and_known_codec() {
    for kind in (0..=u16::MAX).filter_map(FrameKind::from_wire) {
        for codec in Codec::ALL {
            let compression = Some(codec);
            let header = Header {
                kind,
                compression,
                ..HEADER
            };
            let found = codec as u32;
            let expected = if kind.may_be_compressed() {
                Ok(header)
            } else {
                Err(FrameError::UnsupportedCodec { kind, found })
            };
            assert_eq!(Header::decode(&header.encode()), expected);
        }
    }
    let mut bytes = HEADER.encode();
    bytes[8] = 3;
    let checksum = xxh3_64(&bytes[..CHECKED_BYTES]);
    bytes[CHECKED_BYTES..].copy_from_slice(&checksum.to_le_bytes());
    let (kind, found) = (FrameKind::Pages, 3);
    assert_eq!(
        Header::decode(&bytes),
        Err(FrameError::UnsupportedCodec { kind, found })
    );
}

#[test]
fn every_single_bit_flip_of_a_header_is_refused() {
    for bit in 0..HEADER_BYTES * 8 {
        let mut bytes = HEADER.encode();
        bytes[bit / 8] ^= 1 << (bit % 8);
        assert!(Header::decode(&bytes).is_err(), "bit {bit}");
    }
}

#[test]
fn rejects_oversized_payload() {
    let found = u32::try_from(MAX_PAYLOAD).expect("fits") + 1;
    let bytes = Header {
        payload_len: found,
        ..HEADER
    }
    .encode();
    assert_eq!(
        Header::decode(&bytes),
        Err(FrameError::PayloadTooLong { found })
    );
}

#[test]
fn the_errors_name_what_was_expected_and_found() {
    let mut bytes = HEADER.encode();
    bytes[4] = 99;
    let message = Header::decode(&bytes)
        .expect_err("another version")
        .to_string();
    assert_eq!(
        message,
        format!(
            "the peer uses protocol version 99, expected {FRAME_VERSION}: install the same Kemari version on both hosts"
        )
    );
}
