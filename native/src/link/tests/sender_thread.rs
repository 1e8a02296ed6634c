//! The sender thread.

use super::*;

fn payload(number: usize) -> Vec<u8> {
    vec![number.to_le_bytes()[0]; [60_000, 3][number % 2]]
}

/// Queues frames until the thread's queue is full too. Returns their number.
fn saturate(link: &mut Link<Channel>) -> usize {
    link.allow_sender_thread();
    let mut count = 0;
    while link.flush(&[]).expect("flush") == Progress::Done {
        // The batch fits one buffer of the thread. A small remainder could bypass an idle thread, and fill the socket itself.
        for _ in 0..6 {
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
