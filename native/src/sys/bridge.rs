//! Flushes the forwarding database of a Linux bridge.
//!
//! Source: rtnetlink(7), `IFLA_BR_FDB_FLUSH` in `include/uapi/linux/if_link.h`.

use std::io;

use netlink_packet_core::{
    NLM_F_ACK, NLM_F_REQUEST, NetlinkHeader, NetlinkMessage, NetlinkPayload,
};
use netlink_packet_route::RouteNetlinkMessage;
use netlink_packet_route::link::{
    InfoBridge, InfoData, InfoKind, LinkAttribute, LinkInfo, LinkMessage,
};
use netlink_sys::protocols::NETLINK_ROUTE;
use netlink_sys::{Socket, SocketAddr};

/// Flushes the learned MAC addresses of `bridge`, as STP does after a topology change. The bridge floods frames to all ports
/// until it relearns them.
///
/// # Errors
/// `ENODEV` if the interface does not exist, `EOPNOTSUPP` if it is not a bridge, `EPERM` without `CAP_NET_ADMIN`.
pub fn flush_bridge_fdb(bridge: &str) -> io::Result<()> {
    let socket = {
        let mut socket = Socket::new(NETLINK_ROUTE)?;
        socket.bind_auto()?;
        socket.connect(&SocketAddr::new(0, 0))?;
        socket
    };
    let mut link = LinkMessage::default();
    link.attributes = vec![
        LinkAttribute::IfName(bridge.to_owned()),
        LinkAttribute::LinkInfo(vec![
            LinkInfo::Kind(InfoKind::Bridge),
            LinkInfo::Data(InfoData::Bridge(vec![InfoBridge::FdbFlush])),
        ]),
    ];
    let mut header = NetlinkHeader::default();
    header.flags = NLM_F_REQUEST | NLM_F_ACK;
    let mut message = NetlinkMessage::new(header, RouteNetlinkMessage::NewLink(link).into());
    message.finalize();
    let mut buffer = vec![0; message.buffer_len()];
    message.serialize(&mut buffer);
    socket.send(&buffer, 0)?;
    let (answer, _) = socket.recv_from_full()?;
    parse_ack(&answer)
}

/// Parses a netlink acknowledgement.
///
/// # Errors
/// The kernel's error, or `InvalidData` if the message is not an acknowledgement.
pub fn parse_ack(answer: &[u8]) -> io::Result<()> {
    let answer = NetlinkMessage::<RouteNetlinkMessage>::deserialize(answer)
        .map_err(|error| io::Error::other(error.to_string()))?;
    let NetlinkPayload::Error(ack) = answer.payload else {
        return Err(io::ErrorKind::InvalidData.into());
    };
    match ack.raw_code().checked_abs() {
        Some(0) => Ok(()),
        Some(errno) => Err(io::Error::from_raw_os_error(errno)),
        None => Err(io::ErrorKind::InvalidData.into()),
    }
}
