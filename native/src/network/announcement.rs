//! The frames that redirect the network to a promoted guest. Each begins with a `virtio_net_hdr`.
//!
//! QEMU's announcement is an untagged RARP request from the interface's own address. A switch learns each address on each VLAN
//! separately, so the engine adds the other requests.
//!
//! A snooping switch must also learn the guest's multicast groups, on which IPv6 neighbour discovery depends.
//! Only the guest knows those.
//!
//! Source: QEMU `net/announce.c`, RFC 903, RFC 3376 section 4.1 and RFC 3810 section 5.1.

use std::net::Ipv6Addr;

use kemari_guest_clock::HEADER_BYTES;

use super::addresses::SourceAddress;

/// The length of the shortest Ethernet frame, without its checksum.
const FRAME_MIN_BYTES: usize = 60;
/// The offset of the Ethernet type.
const TYPE_AT: usize = HEADER_BYTES + 12;
/// The type RARP, then a reverse request for an IPv4 address on Ethernet.
const REVERSE_REQUEST: [u8; 10] = [0x80, 0x35, 0, 1, 8, 0, 6, 4, 0, 3];
const VLAN_TYPE: [u8; 2] = [0x81, 0];

/// These source addresses never win the election of a querier, in case the guest routes multicast.
const QUERIER_MAC: [u8; 6] = [0xfe, 0xff, 0xff, 0xff, 0xff, 0xff];
const QUERIER_IPV4: [u8; 4] = [0; 4];
const QUERIER_IPV6: Ipv6Addr = Ipv6Addr::new(0xfe80, 0, 0, 0, 0xffff, 0xffff, 0xffff, 0xffff);
/// The default robustness and query interval, and no sources.
const QUERY_END: [u8; 4] = [2, 125, 0, 0];
const RESPONSE_DELAY_MS: u8 = 100;

pub(super) fn is_announcement(frame: &[u8]) -> bool {
    (frame.get(TYPE_AT..)).is_some_and(|rest| rest.starts_with(&REVERSE_REQUEST))
}

/// The request that QEMU would send for `address`.
pub(super) fn announce(SourceAddress { mac, vlan }: SourceAddress) -> Vec<u8> {
    let start = [&[0; HEADER_BYTES][..], &[0xff; 6], &mac, &REVERSE_REQUEST].concat();
    let mut frame = [&start[..], &mac, &[0; 4], &mac].concat();
    frame.resize(HEADER_BYTES + FRAME_MIN_BYTES, 0);
    vlan.map(|vlan| with_tag(&frame, vlan)).unwrap_or(frame)
}

/// Returns `None` unless the frame has a unicast sender.
pub(super) fn source_of(frame: &[u8]) -> Option<SourceAddress> {
    let (mac, vlan) = (*frame.get(..TYPE_AT)?.last_chunk()?, vlan_of(frame));
    (mac != [0; 6] && mac[0] & 1 == 0).then_some(SourceAddress { mac, vlan })
}

/// The VLAN in the frame's 802.1Q tag. A tag with VLAN 0 carries only a priority.
fn vlan_of(frame: &[u8]) -> Option<u16> {
    let tag = frame
        .get(TYPE_AT..)?
        .strip_prefix(&VLAN_TYPE)?
        .first_chunk()?;
    Some(u16::from_be_bytes(*tag) & 0xfff).filter(|&vlan| vlan != 0)
}

/// Inserts an 802.1Q tag into a frame that uses no offload.
pub(super) fn with_tag(frame: &[u8], vlan: u16) -> Vec<u8> {
    let (addresses, rest) = frame.split_at(TYPE_AT);
    [addresses, &VLAN_TYPE, &vlan.to_be_bytes(), rest].concat()
}

/// General queries of IGMP version 3 and MLD version 2.
pub(super) fn membership_queries() -> [Vec<u8>; 2] {
    let frame = |to: [u8; 6], kind: [u8; 2], packet: &[u8]| {
        [&[0; HEADER_BYTES][..], &to, &QUERIER_MAC, &kind, packet].concat()
    };
    [
        frame([1, 0, 0x5e, 0, 0, 1], [8, 0], &igmp_query()),
        frame([0x33, 0x33, 0, 0, 0, 1], [0x86, 0xdd], &mld_query()),
    ]
}

fn igmp_query() -> Vec<u8> {
    // 36 bytes in all, time to live 1, protocol 2.
    let start = [0x46, 0xc0, 0, 36, 0, 0, 0, 0, 1, 2, 0, 0];
    let (all_hosts, router_alert) = ([224, 0, 0, 1], [0x94, 4, 0, 0]);
    let mut header = [&start[..], &QUERIER_IPV4, &all_hosts, &router_alert].concat();
    let mut query = [[0x11, RESPONSE_DELAY_MS / 100, 0, 0], [0; 4], QUERY_END].concat();
    let sums = [checksum(&header), checksum(&query)];
    header[10..12].copy_from_slice(&sums[0]);
    query[2..4].copy_from_slice(&sums[1]);
    [header, query].concat()
}

fn mld_query() -> Vec<u8> {
    const ICMPV6: u8 = 58;
    let all_nodes = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
    let addresses = [QUERIER_IPV6.octets(), all_nodes.octets()].concat();
    let start = [130, 0, 0, 0, 0, RESPONSE_DELAY_MS, 0, 0];
    let mut query = [&start[..], &[0; 16], &QUERY_END].concat();
    let sum = checksum(&[&addresses[..], &[0, 0, 0, 28, 0, 0, 0, ICMPV6], &query].concat());
    query[2..4].copy_from_slice(&sum);
    // 36 bytes of payload that begin with hop-by-hop options, hop limit 1.
    let header = [0x60, 0, 0, 0, 0, 36, 0, 1];
    let router_alert = [ICMPV6, 0, 5, 2, 0, 0, 1, 0];
    [&header[..], &addresses, &router_alert, &query].concat()
}

/// The Internet checksum (RFC 1071) of an even number of bytes.
fn checksum(bytes: &[u8]) -> [u8; 2] {
    let words = (bytes.chunks_exact(2)).map(|pair| u16::from_be_bytes([pair[0], pair[1]]));
    let sum = words.fold(0_u16, |sum, word| {
        let (sum, carry) = sum.overflowing_add(word);
        sum + u16::from(carry)
    });
    (!sum).to_be_bytes()
}
