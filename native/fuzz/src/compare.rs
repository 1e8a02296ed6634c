//! Fuzzes the comparator of compare mode, whose packets both guests control. It must stay bounded, and must match only a
//! candidate that was offered, after the follower has sent a packet.
//!
//! Input: records of `{ u8 what, u16 length, length bytes }`. Bits of `what`: 0 a candidate, 1 a packet of the follower, 2 a long
//! packet.

use kemari_engine::compare::Comparator;

pub fn run(data: &[u8]) {
    let mut comparator = Comparator::default();
    let (mut waiting, mut has_output) = (0, false);
    let mut rest = data;
    while let [what, low, high, body @ ..] = rest {
        let length = usize::from(u16::from_le_bytes([*low, *high]));
        let (body, later) = body.split_at(length.min(body.len()));
        rest = later;
        let mut packet = body.to_vec();
        if what & 4 != 0 {
            packet.resize(65_600, *what);
        }
        if what & 1 != 0 {
            comparator.offer(&packet);
            waiting += 1;
        }
        if what & 2 != 0 {
            comparator.record(&packet);
            has_output = true;
        }
        let matched = comparator.advance().matched;
        assert!(matched <= waiting && (has_output || matched == 0));
        waiting -= matched;
        assert!(comparator.buffered_bytes() <= Comparator::BYTES_MAX);
    }
}

pub fn seeds() -> Vec<Vec<u8>> {
    let ipv4 = |length: u8| {
        let header = [8, 0, 0x45, 0, 0, 20 + length, 0, 0, 0x40, 0, 64, 6, 0, 0];
        [&header[..], &[9; 8]].concat()
    };
    let tagged_ipv6 = |length: u8| {
        let header = [0x81, 0, 0, 5, 0x86, 0xdd, 0x60, 0, 0, 0, 0, length, 6, 64];
        [&header[..], &[9; 32]].concat()
    };
    let networks: [&dyn Fn(u8) -> Vec<u8>; 2] = [&ipv4, &tagged_ipv6];
    let seed = |network: &dyn Fn(u8) -> Vec<u8>| {
        let record = |what: u8, sequence: u8, flags: u8, payload: &[u8]| {
            let ports_and_numbers = [0, 80, 9, 9, 0, 0, 0, sequence, 0, 0, 0, 1];
            let rest = [
                0x80, flags, 9, 9, 0, 0, 0, 0, 1, 1, 8, 10, 0, 0, 0, 1, 0, 0, 0, 0,
            ];
            let tcp = [&ports_and_numbers[..], &rest, payload].concat();
            let length = u8::try_from(tcp.len()).expect("a short segment");
            let packet = [vec![0; 1 + 10 + 12], network(length), tcp].concat();
            let length = u16::try_from(packet.len()).expect("a short packet");
            [&[what][..], &length.to_le_bytes(), &packet].concat()
        };
        [
            record(1, 1, 0x10, b"abcd"),
            record(2, 1, 0x10, b"ab"),
            record(2, 3, 0x11, b"cd"),
            record(3, 6, 0x10, b""),
            record(7, 9, 0x14, b""),
        ]
        .concat()
    };
    networks.map(seed).to_vec()
}
