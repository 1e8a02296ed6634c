//! Fuzzes the failover ingress buffer. It must stay bounded, preserve order and keep exactly the frames for the guest.
//!
//! Input: records of `{ u8 what, u8 seconds, u16 length, length bytes }`. Bits of `what`: 0-1 destination, 2 heartbeat from
//! the primary, 3 long frame, 4 use the interface in bits 5-7.

use std::time::{Duration, Instant};

use kemari_engine::limits::MIRRORED_INPUTS_MAX_BYTES;
use kemari_engine::role::ingress_buffer::IngressBuffer;
use kemari_engine::support::interfaces::{frame_of, packet_of};

const GUEST: [u8; 6] = [0x52, 0x54, 0, 0x6b, 0, 1];
const OTHER: [u8; 6] = [0x52, 0x54, 0, 0x6b, 0, 2];
/// A `virtio_net_hdr` without offloads.
const HEADER: [u8; 10] = [0; 10];

pub fn run(data: &[u8]) {
    let mut now = Instant::now();
    let silence = Duration::from_millis(350);
    let mut buffer = IngressBuffer::new(vec![OTHER, GUEST], silence, now);
    let mut given = Vec::new();
    let mut rest = data;
    // The assertions take quadratic time.
    while given.len() < 500
        && let [what, seconds, low, high, body @ ..] = rest
    {
        let length = usize::from(u16::from_le_bytes([*low, *high]));
        let (body, later) = body.split_at(length.min(body.len()));
        rest = later;
        now += Duration::from_secs((*seconds).into());
        if what & 4 != 0 {
            buffer.record_traffic(now);
            given.clear();
            assert!(buffer.recent(now).next().is_none());
            continue;
        }
        let delay = buffer.time_until_start(now);
        assert_eq!(buffer.start_if_due(now), delay == Some(Duration::ZERO));
        let address: &[u8] = match what & 3 {
            0 => &GUEST,
            1 => &[0xff; 6],
            2 => &[0x33, 0x33, 0xff, 1, 2, 3],
            _ => &[],
        };
        // Default to the second interface.
        let number = if what & 16 == 0 { 1 } else { what >> 5 };
        let mut frame = [address, body].concat();
        if what & 8 != 0 {
            frame.resize(frame.len() + 60_000, *what);
        }
        let packet = packet_of(number, &[&HEADER[..], &frame].concat());
        let is_buffering = buffer.time_until_start(now).is_none();
        buffer.take(&packet, now);
        let kept: Vec<&[u8]> = buffer.recent(now).collect();
        if is_buffering && number == 1 && !address.is_empty() && frame.get(6..12) != Some(&GUEST) {
            assert!(
                kept.last() == Some(&&packet[..]),
                "a frame for the guest was dropped"
            );
        }
        given.push(packet);
        let bytes: usize = kept.iter().map(|frame| frame.len()).sum();
        assert!(bytes <= MIRRORED_INPUTS_MAX_BYTES);
        // The buffered frames must be a subsequence of the input.
        let mut from = given.iter();
        for packet in kept {
            let (number, frame) = frame_of(packet).expect("the packet has a number and a header");
            let guest = [OTHER, GUEST][number];
            assert!(
                frame.starts_with(&guest)
                    || frame.starts_with(&[0xff; 6])
                    || frame.starts_with(&[0x33, 0x33, 0xff])
            );
            assert!(
                frame.get(6..12) != Some(&guest),
                "a frame from the guest itself was buffered"
            );
            assert!(from.any(|given| given == packet), "out of order");
        }
    }
}

pub fn seeds() -> Vec<Vec<u8>> {
    let frame = |what: u8, seconds: u8, body: &[u8]| {
        let length = u16::try_from(body.len()).expect("the value fits the integer type");
        [&[what, seconds][..], &length.to_le_bytes(), body].concat()
    };
    vec![
        [
            frame(0, 1, b"one"),
            frame(1, 0, b"two"),
            frame(2, 9, b"three"),
            frame(3, 9, b"x"),
        ]
        .concat(),
        [
            frame(8, 1, b"long"),
            frame(8, 0, b""),
            frame(9, 0, b""),
            frame(4, 0, b""),
            frame(0, 3, b""),
        ]
        .concat(),
        frame(1, 1, &GUEST),
    ]
}
