//! Selects the packets that a checkpoint carries. Performs no I/O.
//!
//! The secondary replays the output of its last checkpoint at a promotion, so that no client waits for a retransmission. For a
//! download, that copy would double the traffic. It is also redundant: a TCP sender keeps its data until the receiver has
//! acknowledged it (RFC 9293, section 3.8), and the checkpoint contains the guest's send queue. If the guest only forwards the
//! connection, the original sender keeps the data.
//!
//! A checkpoint therefore omits the data segments of each connection that has sent much data. The rule counts the payload of a
//! connection instead of the size of a packet, so it needs no segmentation offload and keeps the replies of other connections.
//! It keeps everything that [`Segment`] does not parse. The primary still releases the omitted packets only after the ack.

use std::collections::HashMap;

use super::PacketLog;
use super::segment::{FlowKey, Segment};
use crate::support::fault::{Fault, is_injected};

/// What one connection has sent.
#[derive(Default)]
struct Sent {
    payload_bytes: usize,
    /// The guest retransmits nothing after a reset.
    has_syn_or_reset: bool,
}

/// Returns `packets` without the data segments of the connections that have more than `bulk_bytes` of payload among them.
pub fn without_bulk_data(packets: &PacketLog, bulk_bytes: usize) -> impl Iterator<Item = &[u8]> {
    let mut bulk = HashMap::<FlowKey, Sent>::new();
    // A small checkpoint parses and allocates nothing.
    if packets.bytes() > bulk_bytes {
        for segment in packets.iter().filter_map(Segment::parse) {
            let sent = bulk.entry(segment.key).or_default();
            sent.payload_bytes += segment.payload.len();
            sent.has_syn_or_reset |=
                segment.is_syn_or_reset && !is_injected(Fault::OmitBeforeReset);
        }
        bulk.retain(|_, sent| {
            (sent.payload_bytes > bulk_bytes || is_injected(Fault::OmitSmallReplies))
                && !sent.has_syn_or_reset
        });
    }
    packets.iter().filter(move |packet| {
        bulk.is_empty()
            || Segment::parse(packet).is_none_or(|segment| {
                segment.payload.is_empty() || segment.has_fin || !bulk.contains_key(&segment.key)
            })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output_buffer::test_packets::{IP_AT, TCP_AT, Tcp};

    const BULK_BYTES: usize = 3000;
    const DATA: [u8; 1000] = [7; 1000];

    fn segment(port: u16, flags: u8, payload: &[u8]) -> Vec<u8> {
        let tcp = Tcp {
            port,
            flags,
            ..Tcp::data(1, payload)
        };
        tcp.packet()
    }

    fn download(segments: usize) -> Vec<Vec<u8>> {
        vec![segment(80, 0x10, &DATA); segments]
    }

    fn kept(packets: &[Vec<u8>]) -> Vec<Vec<u8>> {
        let mut log = PacketLog::default();
        for packet in packets {
            log.push(packet);
        }
        (without_bulk_data(&log, BULK_BYTES).map(<[u8]>::to_vec)).collect()
    }

    #[test]
    fn only_a_connection_above_the_limit_is_omitted() {
        assert_eq!(kept(&download(3)), download(3));
        assert!(kept(&download(4)).is_empty());
        assert!(kept(&[segment(80, 0x18, &vec![7; 60_000])]).is_empty());
        let replies: Vec<_> = (0..100).map(|port| segment(port, 0x18, &DATA)).collect();
        assert_eq!(kept(&replies), replies);
    }

    #[test]
    fn everything_else_keeps_its_order_beside_a_download() {
        let changed = |at: usize, byte| {
            let mut packet = segment(80, 0x10, &DATA);
            packet[at] = byte;
            packet
        };
        let others = [
            ("another connection", segment(81, 0x18, &DATA)),
            ("another interface", changed(0, 1)),
            ("ACK without data", segment(80, 0x10, &[])),
            ("FIN with data", segment(80, 0x11, &DATA)),
            ("urgent data", segment(80, 0x30, &DATA)),
            ("UDP", changed(IP_AT + 9, 17)),
            ("guest agent", changed(0, u8::MAX)),
            ("empty packet", Vec::new()),
        ];
        let others: Vec<_> = others.into_iter().map(|(_, packet)| packet).collect();
        let mixed = others
            .iter()
            .flat_map(|other| [download(4), vec![other.clone()]]);
        assert_eq!(kept(&mixed.flatten().collect::<Vec<_>>()), others);
    }

    #[test]
    fn a_connection_that_is_reset_keeps_its_data() {
        let packets = [download(4), vec![segment(80, 0x14, &[])]].concat();
        assert_eq!(kept(&packets), packets);
    }

    #[test]
    fn ipv6_and_vlan_tags_make_no_difference() {
        let plain = segment(80, 0x10, &DATA);
        let (addresses, tcp) = (&plain[..IP_AT - 2], &plain[TCP_AT..]);
        let [high, low] = u16::try_from(tcp.len()).expect("short").to_be_bytes();
        let header = [0x86, 0xdd, 0x60, 0, 0, 0, high, low, 6, 64];
        let ipv6 = [&header[..], &[1; 32], tcp].concat();
        for network in [&plain[IP_AT - 2..], &ipv6] {
            for tags in [
                &[][..],
                &[0x81, 0, 0, 5],
                &[0x88, 0xa8, 0, 4, 0x81, 0, 0, 5],
            ] {
                let packets = vec![[addresses, tags, network].concat(); 4];
                assert!(kept(&packets).is_empty(), "{tags:?}");
                assert_eq!(kept(&packets[..3]).len(), 3, "{tags:?}");
            }
        }
    }
}
