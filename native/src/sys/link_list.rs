//! Lists the network devices.
//!
//! Only the attributes below are parsed, so a device of an unknown kind cannot make the list fail.
//!
//! Source: rtnetlink(7), `RTM_GETLINK`, and `include/uapi/linux/if_link.h`.
//!
//! The engine does not run `ip` for this list. Some builds of `ip` crash on the details of a single device, so an unrelated
//! device could prevent a start or a repair.

use std::io;

use netlink_packet_core::{
    NLM_F_DUMP, NLM_F_DUMP_INTR, NLM_F_REQUEST, NLMSG_DONE, NLMSG_ERROR, NetlinkBuffer,
    NetlinkHeader, NetlinkMessage, NlasIterator,
};
use netlink_packet_route::RouteNetlinkMessage;
use netlink_packet_route::link::{LinkAttribute, LinkExtentMask, LinkMessage};
use netlink_sys::Socket;
use netlink_sys::protocols::NETLINK_ROUTE;

const IFLA_BR_VLAN_FILTERING: u16 = 7;
const IFLA_BR_VLAN_DEFAULT_PVID: u16 = 39;
const IFLA_BRPORT_STATE: u16 = 1;
const IFLA_BRPORT_ISOLATED: u16 = 33;
const IFLA_BOND_SLAVE_AD_PARTNER_OPER_PORT_STATE: u16 = 8;
/// The size of `struct ifinfomsg`.
const HEADER_BYTES: usize = 16;
/// A device that appears or disappears during a dump can hide another one, so such a dump is repeated.
const DUMPS_MAX: usize = 5;

/// One network device.
#[derive(Debug, Default)]
pub struct Link {
    /// The interface index.
    pub index: u32,
    /// The interface name.
    pub name: String,
    /// The driver of a virtual device, such as `bridge`. Empty for hardware.
    pub kind: String,
    /// In bytes.
    pub mtu: u32,
    /// The administrative state.
    pub is_up: bool,
    /// The operational state. It is false without a carrier.
    pub is_running: bool,
    /// The index of the bridge or bond that has this device as a port.
    pub master: Option<u32>,
    /// The index of the device below a VLAN or macvlan device, or of a veth device's peer. Absent if that is in another
    /// namespace.
    pub lower: Option<u32>,
    /// The VLAN settings, if this is a bridge that filters VLANs.
    pub vlan_filter: Option<VlanFilter>,
    /// The settings of a bridge port.
    pub bridge_port: Option<BridgePort>,
    /// The `LACP_STATE_` bits of the partner, if this is a member of an LACP bond.
    pub lacp_partner: Option<u32>,
}

/// The VLAN settings of a bridge.
#[derive(Debug, Clone, Copy)]
pub struct VlanFilter {
    /// The VLAN that the bridge gives each new port.
    pub default_vlan: Option<u32>,
}

/// The settings of a bridge port.
#[derive(Debug, Clone, Copy)]
pub struct BridgePort {
    /// A `BR_STATE_` constant of `linux/if_bridge.h`.
    pub stp_state: u32,
    /// Whether the port is cut off from the other isolated ports.
    pub is_isolated: bool,
}

/// The devices of this thread's network namespace. `/sys/class/net` may show another namespace.
///
/// # Errors
/// The kernel's error, or `InvalidData` for a malformed reply.
pub fn list() -> io::Result<Vec<Link>> {
    for _ in 1..DUMPS_MAX {
        if let (links, true) = dump()? {
            return Ok(links);
        }
    }
    Ok(dump()?.0)
}

/// Also returns whether the dump is consistent.
fn dump() -> io::Result<(Vec<Link>, bool)> {
    let socket = Socket::new(NETLINK_ROUTE)?;
    socket.send(&request(), 0)?;
    let (mut links, mut is_consistent) = (Vec::new(), true);
    loop {
        let (datagram, _) = socket.recv_from_full()?;
        let mut rest = &datagram[..];
        while !rest.is_empty() {
            let message =
                NetlinkBuffer::new_checked(rest).map_err(|_| io::ErrorKind::InvalidData)?;
            let payload = message.payload();
            is_consistent &= message.flags() & NLM_F_DUMP_INTR == 0;
            if let NLMSG_DONE | NLMSG_ERROR = message.message_type() {
                return match number(payload).cast_signed() {
                    0 => Ok((links, is_consistent)),
                    code => Err(io::Error::from_raw_os_error(code.wrapping_neg())),
                };
            }
            links.push(parse(payload).ok_or(io::ErrorKind::InvalidData)?);
            let length = (message.length() as usize).next_multiple_of(4);
            rest = rest.get(length..).unwrap_or_default();
        }
    }
}

fn request() -> Vec<u8> {
    let mut link = LinkMessage::default();
    // With any mask, the kernel makes its buffer large enough for the largest device.
    link.attributes = vec![LinkAttribute::ExtMask(vec![LinkExtentMask::SkipStats])];
    let mut header = NetlinkHeader::default();
    header.flags = NLM_F_REQUEST | NLM_F_DUMP;
    let mut message = NetlinkMessage::new(header, RouteNetlinkMessage::GetLink(link).into());
    message.finalize();
    let mut buffer = vec![0; message.buffer_len()];
    message.serialize(&mut buffer);
    buffer
}

fn parse(message: &[u8]) -> Option<Link> {
    let (header, attributes) = message.split_at_checked(HEADER_BYTES)?;
    let has_flag = |flag: libc::c_int| number(&header[8..]) & flag.unsigned_abs() != 0;
    let info = find(attributes, libc::IFLA_LINKINFO).unwrap_or_default();
    // The meaning of these attributes depends on the kind of the device, or of its master.
    let data_of =
        |kind, wanted: &str, data| find(info, data).filter(|_| text(info, kind) == wanted);
    let port_of = |master| {
        data_of(
            libc::IFLA_INFO_SLAVE_KIND,
            master,
            libc::IFLA_INFO_SLAVE_DATA,
        )
    };
    let value = |attributes, kind| find(attributes, kind).map(number);
    let is_lower_here = find(attributes, libc::IFLA_LINK_NETNSID).is_none();
    Some(Link {
        index: number(&header[4..]),
        name: text(attributes, libc::IFLA_IFNAME),
        kind: text(info, libc::IFLA_INFO_KIND),
        mtu: value(attributes, libc::IFLA_MTU)?,
        is_up: has_flag(libc::IFF_UP),
        is_running: has_flag(libc::IFF_RUNNING),
        master: value(attributes, libc::IFLA_MASTER),
        lower: value(attributes, libc::IFLA_LINK).filter(|_| is_lower_here),
        vlan_filter: data_of(libc::IFLA_INFO_KIND, "bridge", libc::IFLA_INFO_DATA)
            .filter(|bridge| value(bridge, IFLA_BR_VLAN_FILTERING) == Some(1))
            .map(|bridge| VlanFilter {
                default_vlan: value(bridge, IFLA_BR_VLAN_DEFAULT_PVID).filter(|&id| id != 0),
            }),
        bridge_port: port_of("bridge").and_then(|port| {
            Some(BridgePort {
                stp_state: value(port, IFLA_BRPORT_STATE)?,
                is_isolated: value(port, IFLA_BRPORT_ISOLATED) == Some(1),
            })
        }),
        lacp_partner: port_of("bond")
            .and_then(|member| value(member, IFLA_BOND_SLAVE_AD_PARTNER_OPER_PORT_STATE)),
    })
}

/// The value of the attribute `kind`.
fn find(attributes: &[u8], kind: u16) -> Option<&[u8]> {
    let mut all = NlasIterator::new(attributes).flatten();
    let found = all.find(|one| one.kind() == kind)?;
    let end = usize::from(found.length());
    found.into_inner().get(4..end)
}

/// Empty if the attribute is missing.
fn text(attributes: &[u8], kind: u16) -> String {
    let value = String::from_utf8_lossy(find(attributes, kind).unwrap_or_default());
    value.trim_end_matches('\0').to_owned()
}

/// Reads a little-endian number from up to four bytes.
fn number(bytes: &[u8]) -> u32 {
    let digits = bytes.iter().take(4).rev();
    digits.fold(0, |sum, &byte| sum << 8 | u32::from(byte))
}
