//! The host side of a network interface. The guest does not see these settings, and they may differ between the nodes.

use std::net::{Ipv4Addr, Ipv6Addr};

use serde::Deserialize;
use uuid::Uuid;

/// Everything beyond a plain port of a Linux bridge.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct PortSettings {
    /// Replaces the TAP device and the bridge.
    pub macvtap: Option<Macvtap>,
    /// Present if the bridge belongs to Open vSwitch.
    pub openvswitch: Option<OpenVswitch>,
    /// The port's VLAN membership.
    pub vlan: Option<Vlan>,
    /// The port cannot reach other isolated ports of its bridge.
    pub isolated: bool,
    /// The packet filter.
    pub filter: Option<Filter>,
    /// Limits traffic to the guest.
    pub inbound: Option<RateLimit>,
    /// Limits traffic from the guest.
    pub outbound: Option<RateLimit>,
}

/// A macvtap device.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Macvtap {
    /// The host interface below it.
    pub device: String,
    /// See ip-link(8).
    pub mode: MacvtapMode,
}

/// How a macvtap device reaches others on the same host interface.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MacvtapMode {
    /// Through the external switch.
    Vepa,
    /// Directly.
    Bridge,
    /// Not at all.
    Private,
    /// The guest has the host interface to itself.
    Passthrough,
}

/// The identifiers by which a controller recognises an Open vSwitch port.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OpenVswitch {
    /// The value of `external_ids:iface-id`.
    pub interface_id: Option<Uuid>,
    /// The value of `external_ids:port-profile`.
    pub profile_id: Option<String>,
}

/// The VLANs of a port. An access port has only a native VLAN.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Vlan {
    /// The VLANs whose frames the guest receives with a tag.
    pub tagged: Vec<u16>,
    /// The VLAN of the guest's untagged frames.
    pub native: Option<u16>,
}

/// One of libvirt's standard filters, with its parameters.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Filter {
    /// Selects the rules.
    pub name: FilterName,
    /// MAC addresses that the guest may use besides that of its interface.
    #[serde(default)]
    pub mac: Vec<String>,
    /// The guest's IPv4 addresses. Without any, the filter learns the first one that the guest uses.
    #[serde(default)]
    pub ip: Vec<Ipv4Addr>,
    /// The guest's IPv6 addresses.
    #[serde(default)]
    pub ipv6: Vec<Ipv6Addr>,
    /// The MAC addresses of the gateways.
    #[serde(default)]
    pub gateway_mac: Vec<String>,
}

/// The filters that drop something. docs/reference/network.md describes them.
#[expect(missing_docs, reason = "the names are libvirt's")]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FilterName {
    CleanTraffic,
    CleanTrafficGateway,
    NoArpIpSpoofing,
    NoArpMacSpoofing,
    NoArpSpoofing,
    NoIpMulticast,
    NoIpSpoofing,
    NoIpv6Multicast,
    NoIpv6Spoofing,
    NoMacBroadcast,
    NoMacSpoofing,
    NoOtherL2Traffic,
    NoOtherRarpTraffic,
    QemuAnnounceSelf,
    VdsmNoMacSpoofing,
}

/// A token bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RateLimit {
    /// The long-term rate.
    pub average_bytes_per_s: u64,
    /// The rate within a burst.
    pub peak_bytes_per_s: Option<u64>,
    /// The size of the bucket.
    pub burst_bytes: Option<u64>,
}
