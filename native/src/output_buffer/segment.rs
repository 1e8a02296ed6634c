//! Parses a guest's packet as a TCP segment (RFC 9293). The guest controls every byte.
//!
//! The parser accepts only what its callers understand completely. It rejects IP options, fragments, extension headers and
//! urgent data. It also rejects unknown TCP options, because Multipath TCP, for example, acknowledges data in an option.

use crate::support::interfaces::{agent_bytes, frame_of};

const MAC_ADDRESSES_BYTES: usize = 12;
const VLAN_TAG_BYTES: usize = 4;
const VLAN_TAGS_MAX: usize = 2;
const VLAN_TYPES: [u16; 2] = [0x8100, 0x88a8];
const IPV4: u16 = 0x0800;
const IPV6: u16 = 0x86dd;
const TCP: u8 = 6;
const TCP_HEADER_BYTES: usize = 20;

const FIN: u8 = 0x01;
const SYN: u8 = 0x02;
const RST: u8 = 0x04;
const ACK: u8 = 0x10;
const URG: u8 = 0x20;

/// One direction of a connection, including the interface, the MAC addresses and the VLAN tags.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct FlowKey {
    interface: usize,
    ethernet: [u8; MAC_ADDRESSES_BYTES + VLAN_TAGS_MAX * VLAN_TAG_BYTES + 2],
    addresses: [u8; 32],
    ports: u32,
}

/// The fields of a segment that its receiver relies on.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Segment<'a> {
    pub(crate) key: FlowKey,
    pub(crate) sequence: u32,
    pub(crate) ack: u32,
    /// `TSval` of RFC 7323.
    pub(crate) timestamp: Option<u32>,
    pub(crate) has_fin: bool,
    /// The segment opens or resets a connection. Only `key` is meaningful then.
    pub(crate) is_syn_or_reset: bool,
    pub(crate) payload: &'a [u8],
}

impl<'a> Segment<'a> {
    /// Parses a packet in the format of [`crate::support::interfaces`].
    pub(crate) fn parse(packet: &'a [u8]) -> Option<Self> {
        let (interface, frame) = frame_of(packet).filter(|_| agent_bytes(packet).is_none())?;
        let (ethernet, ether_type, network) = split_ethernet(frame)?;
        let (addresses, tcp) = match ether_type {
            IPV4 => split_ipv4(network)?,
            IPV6 => split_ipv6(network)?,
            _ => return None,
        };
        let (header, payload) = tcp.split_at_checked(usize::from(tcp.get(12)? >> 4) * 4)?;
        let options = header.get(TCP_HEADER_BYTES..)?;
        let flags = header[13];
        let is_syn_or_reset = flags & (SYN | RST) != 0;
        let timestamp = match flags & (ACK | URG) {
            _ if is_syn_or_reset => None,
            ACK => parse_options(options).ok()?,
            _ => return None,
        };
        Some(Self {
            key: FlowKey {
                interface,
                ethernet: padded(ethernet),
                addresses: padded(addresses),
                ports: word(header, 0)?,
            },
            sequence: word(header, 4)?,
            ack: word(header, 8)?,
            timestamp,
            has_fin: flags & FIN != 0,
            is_syn_or_reset,
            payload,
        })
    }
}

/// Returns the header, the type and the payload.
fn split_ethernet(frame: &[u8]) -> Option<(&[u8], u16, &[u8])> {
    for tags in 0..=VLAN_TAGS_MAX {
        let type_at = MAC_ADDRESSES_BYTES + tags * VLAN_TAG_BYTES;
        let ether_type = half_word(frame, type_at)?;
        if !VLAN_TYPES.contains(&ether_type) {
            let (header, payload) = frame.split_at(type_at + 2);
            return Some((header, ether_type, payload));
        }
    }
    None
}

/// Returns the addresses and the TCP segment, without Ethernet's padding.
fn split_ipv4(packet: &[u8]) -> Option<(&[u8], &[u8])> {
    let (header, _) = packet.split_first_chunk::<20>()?;
    let is_fragment = half_word(header, 6)? & 0x3fff != 0;
    let segment = packet.get(header.len()..usize::from(half_word(header, 2)?))?;
    (header[0] == 0x45 && header[9] == TCP && !is_fragment).then_some((&header[12..], segment))
}

fn split_ipv6(packet: &[u8]) -> Option<(&[u8], &[u8])> {
    let (header, rest) = packet.split_first_chunk::<40>()?;
    let segment = rest.get(..usize::from(half_word(header, 4)?))?;
    (header[0] >> 4 == 6 && header[6] == TCP).then_some((&header[8..], segment))
}

struct UnknownOption;

/// Returns the timestamp. Selective acknowledgements are skipped, because their sender may revoke them (RFC 2018, section 8).
fn parse_options(mut options: &[u8]) -> Result<Option<u32>, UnknownOption> {
    let mut timestamp = None;
    loop {
        let length = match *options {
            [] | [0, ..] => return Ok(timestamp),
            [1, ..] => 1,
            [5, length, ..] if length >= 2 => usize::from(length),
            [8, 10, ..] => {
                timestamp = word(options, 2);
                10
            }
            _ => return Err(UnknownOption),
        };
        options = options.get(length..).ok_or(UnknownOption)?;
    }
}

fn half_word(bytes: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_be_bytes(*bytes.get(at..)?.first_chunk()?))
}

fn word(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_be_bytes(*bytes.get(at..)?.first_chunk()?))
}

fn padded<const N: usize>(bytes: &[u8]) -> [u8; N] {
    let mut array = [0; N];
    array[..bytes.len()].copy_from_slice(bytes);
    array
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output_buffer::test_packets::{IP_AT, TCP_AT, Tcp};

    fn changed(at: usize, byte: u8) -> Vec<u8> {
        let mut packet = Tcp::data(7, b"hello").packet();
        packet[at] = byte;
        packet
    }

    #[test]
    fn padding_is_not_payload() {
        let mut packet = Tcp::data(7, b"hello").packet();
        packet.extend([0; 9]);
        let segment = Segment::parse(&packet).expect("a segment");
        assert_eq!((segment.sequence, segment.payload), (7, &b"hello"[..]));
        assert_eq!(segment.timestamp, Some(0));
    }

    #[test]
    fn every_truncation_is_rejected() {
        let packet = Tcp::data(7, b"hello").packet();
        for length in 0..packet.len() {
            assert!(Segment::parse(&packet[..length]).is_none(), "{length}");
        }
    }

    #[test]
    fn anything_but_plain_tcp_is_rejected() {
        for (what, at, byte) in [
            ("guest agent", 0, u8::MAX),
            ("ARP", IP_AT - 1, 6),
            ("IP options", IP_AT, 0x46),
            ("first fragment", IP_AT + 6, 0x20),
            ("later fragment", IP_AT + 7, 1),
            ("UDP", IP_AT + 9, 17),
            ("short TCP header", TCP_AT + 12, 0x40),
            ("no ACK flag", TCP_AT + 13, 0),
            ("urgent data", TCP_AT + 13, ACK | URG),
            ("Multipath TCP", TCP_AT + 22, 30),
            ("option beyond the header", TCP_AT + 21, 8),
        ] {
            assert!(Segment::parse(&changed(at, byte)).is_none(), "{what}");
        }
    }

    #[test]
    fn interface_addresses_ports_and_vlan_identify_the_flow() {
        let key = |packet: &[u8]| Segment::parse(packet).expect("a segment").key;
        let plain = Tcp::data(7, b"hello").packet();
        for at in [0, IP_AT - 14, IP_AT + 12, IP_AT + 19, TCP_AT, TCP_AT + 3] {
            assert_ne!(key(&changed(at, 3)), key(&plain), "{at}");
        }
        let tagged = [&plain[..IP_AT - 2], &[0x81, 0, 0, 5], &plain[IP_AT - 2..]].concat();
        assert_ne!(key(&tagged), key(&plain));
        // The IP identification and the window may differ.
        for at in [IP_AT + 5, TCP_AT + 15] {
            assert_eq!(key(&changed(at, 3)), key(&plain), "{at}");
        }
    }

    #[test]
    fn ipv6_without_extension_headers_is_accepted() {
        let plain = Tcp::data(7, b"hello").packet();
        let over_ipv6 = |next_header| {
            let header = [0x86, 0xdd, 0x60, 0, 0, 0, 0, 37, next_header, 64];
            [&plain[..IP_AT - 2], &header, &[1; 32], &plain[TCP_AT..]].concat()
        };
        let packet = over_ipv6(TCP);
        assert_eq!(Segment::parse(&packet).expect("TCP").payload, b"hello");
        assert!(Segment::parse(&over_ipv6(44)).is_none());
    }
}
