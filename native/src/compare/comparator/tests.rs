use proptest::prelude::*;

use super::*;
use crate::output_buffer::test_packets::Tcp;

const FIN: u8 = 0x11;
const SYN: u8 = 0x12;
const RST: u8 = 0x14;

const MATCHES: Verdict = Verdict {
    matched: 1,
    unmatched: None,
};
const WAITS: Verdict = Verdict {
    matched: 0,
    unmatched: None,
};

fn fails(reason: Reason) -> Verdict {
    Verdict {
        matched: 0,
        unmatched: Some(reason),
    }
}

fn verdict(follower: &[Tcp<'_>], candidate: Tcp<'_>) -> Verdict {
    let mut comparator = Comparator::default();
    for segment in follower {
        comparator.record(&segment.packet());
    }
    comparator.offer(&candidate.packet());
    comparator.advance()
}

fn flagged(flags: u8, sequence: u32, payload: &[u8]) -> Tcp<'_> {
    Tcp {
        flags,
        ..Tcp::data(sequence, payload)
    }
}

#[test]
fn data_matches_only_the_same_bytes_at_the_same_place() {
    let sent = [Tcp::data(10, b"ab"), Tcp::data(12, b"cd")];
    for (sequence, payload, wanted) in [
        (10, &b"abcd"[..], MATCHES),
        (11, b"bc", MATCHES),
        (10, b"abcde", WAITS),
        (20, b"z", WAITS),
        (10, b"abxde", fails(Reason::Different)),
        (11, b"ab", fails(Reason::Different)),
        (9, b"zab", fails(Reason::Different)),
    ] {
        assert_eq!(verdict(&sent, Tcp::data(sequence, payload)), wanted);
    }
    let other_port = Tcp {
        port: 81,
        ..sent[0]
    };
    assert_eq!(verdict(&sent, other_port), WAITS);
}

#[test]
fn segment_waits_until_the_follower_has_acknowledged_as_much() {
    for payload in [&b""[..], b"reply"] {
        let acking = |ack| Tcp {
            ack,
            ..Tcp::data(1, payload)
        };
        assert_eq!(verdict(&[acking(u32::MAX)], acking(3)), WAITS);
        assert_eq!(verdict(&[acking(3)], acking(u32::MAX)), MATCHES);
        assert_eq!(verdict(&[acking(3), acking(1)], acking(3)), MATCHES);
    }
}

#[test]
fn segment_waits_while_the_followers_timestamp_is_far_behind() {
    let at = |timestamp| Tcp {
        timestamp,
        ..Tcp::data(1, b"reply")
    };
    assert_eq!(verdict(&[at(1000)], at(1100)), MATCHES);
    assert_eq!(verdict(&[at(1000)], at(1101)), WAITS);
    assert_eq!(verdict(&[at(9000)], at(1000)), MATCHES);
}

#[test]
fn both_guests_must_close_at_the_same_place() {
    let (open, closing) = (Tcp::data(1, b"bye"), flagged(FIN, 1, b"bye"));
    assert_eq!(verdict(&[open], closing), WAITS);
    assert_eq!(verdict(&[open, flagged(FIN, 4, b"")], closing), MATCHES);
    assert_eq!(verdict(&[closing], open), MATCHES);
    assert_eq!(verdict(&[closing], Tcp::data(5, b"")), MATCHES);
    assert_eq!(verdict(&[open], Tcp::data(5, b"")), WAITS);
    let longer = Tcp::data(1, b"bye!");
    assert_eq!(verdict(&[longer], closing), fails(Reason::Different));
    assert_eq!(verdict(&[closing], longer), fails(Reason::Different));
}

#[test]
fn syn_and_reset_never_match() {
    let data = Tcp::data(1, b"reply");
    for flags in [SYN, RST] {
        let segment = flagged(flags, 0, b"");
        assert_eq!(verdict(&[segment], segment), fails(Reason::Connection));
        assert_eq!(verdict(&[segment, data], data), fails(Reason::Different));
    }
}

#[test]
fn bytes_that_the_follower_skipped_do_not_match() {
    let sent = [Tcp::data(1, b"old"), Tcp::data(9, b"new")];
    assert_eq!(verdict(&sent, sent[1]), MATCHES);
    assert_eq!(verdict(&sent, Tcp::data(4, b"new")).matched, 0);
}

#[test]
fn candidates_match_in_order_and_stop_at_other_protocols() {
    let on = |port| {
        let segment = Tcp::data(1, b"reply");
        Tcp { port, ..segment }.packet()
    };
    let mut comparator = Comparator::default();
    for packet in [on(1), on(2), vec![0; 70], on(2)] {
        comparator.offer(&packet);
    }
    comparator.record(&on(2));
    assert_eq!(comparator.advance(), WAITS);
    comparator.record(&on(1));
    let Verdict { matched, unmatched } = comparator.advance();
    assert_eq!((matched, unmatched), (2, Some(Reason::NotTcp)));
}

#[test]
fn floods_end_the_comparison_within_the_memory_bound() {
    type Flood<'a> = &'a dyn Fn(&mut Comparator, u16);
    let payload = vec![7; 60_000];
    let stream = |number: u16| Tcp::data(u32::from(number) * 60_000, &payload).packet();
    let connection = |port| {
        let segment = Tcp::data(0, b"");
        Tcp { port, ..segment }.packet()
    };
    let floods: [Flood<'_>; 3] = [
        &|comparator, number| comparator.offer(&stream(number % 2)),
        &|comparator, number| comparator.record(&stream(number)),
        &|comparator, number| comparator.record(&connection(number)),
    ];
    for flood in floods {
        let mut comparator = Comparator::default();
        (0..5000).for_each(|number| flood(&mut comparator, number));
        assert!(comparator.buffered_bytes() <= Comparator::BYTES_MAX);
        assert_eq!(comparator.advance(), fails(Reason::Overflow));
    }
}

#[test]
fn matched_stream_of_any_length_stays_small() {
    let (payload, mut comparator) = (vec![7; 10_000], Comparator::default());
    for number in 0..100 {
        let packet = Tcp::data(number * 10_000, &payload).packet();
        comparator.record(&packet);
        // The second one is a retransmission.
        for _ in 0..2 {
            comparator.offer(&packet);
            assert_eq!(comparator.advance(), MATCHES);
        }
    }
    assert!(comparator.buffered_bytes() < 100_000);
}

fn segments(start: u32, stream: &[u8], size: usize) -> impl Iterator<Item = Vec<u8>> {
    (stream.chunks(size).zip((0..).step_by(size)))
        .map(move |(part, offset)| Tcp::data(start.wrapping_add(offset), part).packet())
}

proptest! {
    #[test]
    fn exactly_the_common_prefix_matches_in_any_segmentation(
        start in prop_oneof![any::<u32>(), u32::MAX - 50..],
        common in prop::collection::vec(any::<u8>(), 0..100),
        tails in [prop::collection::vec(0..2_u8, 0..9), prop::collection::vec(0..2_u8, 0..9)],
        sizes in [1..30_usize, 1..30_usize],
    ) {
        let [primary, follower] = tails.map(|tail| [common.clone(), tail].concat());
        let mut comparator = Comparator::default();
        segments(start, &primary, sizes[0]).for_each(|packet| comparator.offer(&packet));
        let mut matched = 0;
        for packet in segments(start, &follower, sizes[1]) {
            comparator.record(&packet);
            matched += comparator.advance().matched;
        }
        let is_common = |count: &usize| follower.starts_with(&primary[..primary.len().min(count * sizes[0])]);
        let wanted = (1..=primary.len().div_ceil(sizes[0])).take_while(is_common).count();
        prop_assert_eq!(matched, wanted);
    }
}
