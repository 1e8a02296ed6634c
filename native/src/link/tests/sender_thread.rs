//! The sender thread, and payloads without a checksum.

use super::*;
use crate::wire::limits::{NO_CHECKSUM, PROTOCOL_REFERENCES};
use crate::wire::{CapturedRun, FrameKind};

fn payload(number: usize) -> Vec<u8> {
    vec![number.to_le_bytes()[0]; [60_000, 3][number % 2]]
}

/// Queues frames until the thread's queue is full too. Returns their number.
fn saturate(link: &mut Link<Channel>) -> usize {
    link.allow_sender_thread();
    let mut count = 0;
    while link.flush(&[]).expect("flush") == Progress::Done {
        for _ in 0..10 {
            (link.encoder()).control(ControlKind::Input, 0, 0, &payload(count));
            count += 1;
        }
    }
    count
}

#[test]
fn frames_keep_their_order_when_the_thread_starts_and_stops() {
    let folder = folder();
    let (mut sender, mut receiver) = links(&tls(folder.path(), 1));
    for _ in 0..3 {
        let count = saturate(&mut sender);
        // The thread may deliver all that it has accepted.
        assert_eq!(sender.sent_at_most(), sender.outgoing.bytes_written());
        for number in 0..count + 20 {
            if number >= count {
                (sender.encoder()).control(ControlKind::Input, 0, 0, &payload(number));
            }
            sender.flush(&[]).expect("flush");
            assert!(next_payload(&mut receiver) == payload(number), "{number}");
        }
    }
}

#[test]
fn a_closed_link_ends_the_thread_on_either_side() {
    let folder = folder();
    let (mut sender, mut receiver) = links(&tls(folder.path(), 1));
    saturate(&mut sender);
    drop(sender);
    while ready(&receiver) && receiver.fill().is_ok() {
        while receiver.reader.next().expect("a good frame").is_some() {}
    }
    assert!(matches!(receiver.fill(), Err(LinkError::Closed)));

    let (mut sender, receiver) = links(&tls(folder.path(), 1));
    saturate(&mut sender);
    drop(receiver);
    while sender.flush(&[]).is_ok() {
        (sender.encoder()).control(ControlKind::Input, 0, 0, &payload(0));
        assert!(ready(&sender), "the failure wakes the event loop");
    }
}

#[test]
fn only_tls_with_a_recent_peer_replaces_the_checksum() {
    let folder = folder();
    for (choice, protocol, has_checksum) in [
        (tls(folder.path(), 1), PROTOCOL_REFERENCES, false),
        (tls(folder.path(), 1), PROTOCOL_REFERENCES - 1, true),
        (TransportChoice::Plain, PROTOCOL_REFERENCES, true),
    ] {
        let (sender, receiver) = links(&choice);
        let [mut sender, mut receiver] = [sender, receiver].map(|it| it.with_protocol(protocol));
        let (body, run) = (
            [7; 4096],
            CapturedRun {
                first_page: 0,
                pages: 1,
                body_offset: 0,
            },
        );
        sender.encoder().sync_pages(1, 1, &body, &[run]);
        assert_eq!(sender.flush(&body).expect("flush"), Progress::Done);
        while receiver.reader.peek().next().is_none() {
            assert!(ready(&receiver));
            receiver.fill().expect("fill");
        }
        let header = receiver
            .reader
            .next()
            .expect("valid")
            .expect("whole")
            .header;
        assert_eq!(header.kind, FrameKind::SyncPages);
        assert_eq!(header.payload_checksum != NO_CHECKSUM, has_checksum);
    }
}
