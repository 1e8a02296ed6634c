//! libvirt's standard network filters as nftables rules.
//!
//! As under libvirt, the rules for IP and ARP do not look into frames with a VLAN tag, and `clean-traffic` drops such frames.
//!
//! Source: <https://libvirt.org/formatnwfilter.html>, "Pre-existing network filters".

use std::fmt::Display;
use std::io;

use super::nftables::{Direction, Table};
use super::tool::explain;
use crate::spec::{Filter, FilterName, Interface};

/// One group of rules. A filter applies its parts in order, and accepts a frame that none of them decides.
#[derive(Debug, Clone, Copy)]
enum Part {
    OwnMac,
    OwnIp,
    OwnIpv6,
    OwnArpMac,
    OwnArpIp,
    NoIpMulticast,
    NoIpv6Multicast,
    NoIpBroadcast,
    AcceptIp,
    AcceptArp,
    AcceptAnnouncement,
    AcceptGateway,
    NoRarp,
    Nothing,
}

fn parts(name: FilterName) -> &'static [Part] {
    use Part::{
        AcceptAnnouncement, AcceptArp, AcceptGateway, AcceptIp, NoIpBroadcast, NoIpMulticast,
        NoIpv6Multicast, NoRarp, Nothing, OwnArpIp, OwnArpMac, OwnIp, OwnIpv6, OwnMac,
    };
    match name {
        FilterName::CleanTraffic => &[
            OwnMac,
            OwnIp,
            AcceptIp,
            OwnArpMac,
            OwnArpIp,
            AcceptArp,
            AcceptAnnouncement,
            Nothing,
        ],
        FilterName::CleanTrafficGateway => &[
            OwnMac,
            OwnIp,
            OwnArpMac,
            OwnArpIp,
            AcceptArp,
            AcceptAnnouncement,
            NoRarp,
            AcceptGateway,
            Nothing,
        ],
        FilterName::NoArpIpSpoofing => &[OwnArpIp],
        FilterName::NoArpMacSpoofing => &[OwnArpMac],
        FilterName::NoArpSpoofing => &[OwnArpMac, OwnArpIp],
        FilterName::NoIpMulticast => &[NoIpMulticast],
        FilterName::NoIpSpoofing => &[OwnIp],
        FilterName::NoIpv6Multicast => &[NoIpv6Multicast],
        FilterName::NoIpv6Spoofing => &[OwnIpv6],
        FilterName::NoMacBroadcast => &[NoIpBroadcast],
        FilterName::NoMacSpoofing => &[OwnMac],
        FilterName::NoOtherL2Traffic => &[Nothing],
        FilterName::NoOtherRarpTraffic => &[NoRarp],
        FilterName::QemuAnnounceSelf => &[AcceptAnnouncement, NoRarp],
        FilterName::VdsmNoMacSpoofing => &[OwnMac, OwnArpMac],
    }
}

/// A set with room for one address. The kernel fills it from the guest's first packet, and refuses further addresses.
const LEARNED_SET: &str = "set learned {\ntype ipv4_addr; flags dynamic; size 1;\n}\n";
/// A guest uses these addresses only while it waits for DHCP.
const NOT_LEARNED: &str = "{ 0.0.0.0, 169.254.0.0/16 }";
const RARP: &str = "ether type 0x8035";

pub(super) fn install(
    interface: &Interface,
    filter: &Filter,
    table: &mut Table<'_>,
) -> io::Result<()> {
    let chains = [Direction::Outbound, Direction::Inbound].map(|direction| {
        let of_part = |&part| match direction {
            Direction::Outbound => outbound_rules(part, &interface.mac, filter),
            Direction::Inbound => inbound_rules(part, filter),
        };
        let rules: Vec<String> = parts(filter.name).iter().flat_map(of_part).collect();
        table.chain("filter", direction, 0, &rules)
    });
    let chains = chains.concat();
    let set = if chains.contains("@learned") {
        LEARNED_SET
    } else {
        ""
    };
    let step = format!("failed to install the filter of {}", interface.tap);
    table.add(&format!("{set}{chains}")).map_err(explain(step))
}

fn outbound_rules(part: Part, mac: &str, filter: &Filter) -> Vec<String> {
    let allowed = [mac]
        .into_iter()
        .chain(filter.mac.iter().map(String::as_str));
    let macs = set_of(allowed.clone());
    let rule = match part {
        Part::OwnMac => format!("ether saddr != {macs} drop"),
        Part::OwnIp => {
            return own_ip_rules("ether type ip", "ip saddr", "ip protocol != udp", filter);
        }
        Part::OwnArpIp => {
            // A probe (RFC 5227) is a request from address 0.
            return own_ip_rules(
                "ether type arp",
                "arp saddr ip",
                "arp operation != request",
                filter,
            );
        }
        Part::OwnIpv6 => {
            let foreign = format!("ether type ip6 ip6 saddr != {}", set_of(&filter.ipv6));
            return vec![
                format!("{foreign} ip6 saddr != fe80::/10 drop"),
                format!("{foreign} meta l4proto != udp drop"),
            ];
        }
        Part::OwnArpMac => format!("ether type arp arp saddr ether != {macs} drop"),
        Part::NoIpMulticast => "ether type ip ip daddr 224.0.0.0/4 drop".to_owned(),
        Part::NoIpv6Multicast => "ether type ip6 ip6 daddr ff00::/8 drop".to_owned(),
        Part::NoIpBroadcast => "ether type ip ether daddr ff:ff:ff:ff:ff:ff drop".to_owned(),
        Part::AcceptAnnouncement => {
            let accept = |mac: &str| {
                let own = mac.replace(':', "");
                format!(
                    "ether saddr {mac} {} @ll,176,48 0x{own} @ll,256,48 0x{own} accept",
                    announcement()
                )
            };
            return allowed.map(accept).collect();
        }
        Part::AcceptGateway => format!("ether daddr {} accept", set_of(&filter.gateway_mac)),
        Part::AcceptIp | Part::AcceptArp | Part::NoRarp | Part::Nothing => {
            return inbound_rules(part, filter);
        }
    };
    vec![rule]
}

fn inbound_rules(part: Part, filter: &Filter) -> Vec<String> {
    vec![match part {
        Part::AcceptIp => "ether type ip accept".to_owned(),
        Part::AcceptArp => "ether type arp accept".to_owned(),
        Part::AcceptGateway => format!("ether saddr {} accept", set_of(&filter.gateway_mac)),
        Part::NoRarp => format!("{RARP} drop"),
        Part::Nothing => "drop".to_owned(),
        _ => return Vec::new(),
    }]
}

/// Drops frames of `kind` whose `source` is not the guest's. Address 0 passes unless `misuse` matches.
fn own_ip_rules(kind: &str, source: &str, misuse: &str, filter: &Filter) -> Vec<String> {
    let mut rules = vec![format!("{kind} {source} 0.0.0.0 {misuse} drop")];
    let own = if filter.ip.is_empty() {
        rules.push(format!(
            "{kind} {source} != {NOT_LEARNED} add @learned {{ {source} }}"
        ));
        "@learned".to_owned()
    } else {
        set_of(&filter.ip)
    };
    rules.push(format!("{kind} {source} != 0.0.0.0 {source} != {own} drop"));
    rules
}

/// Matches a broadcast reverse request without IP addresses. Offsets and lengths are in bits.
fn announcement() -> String {
    format!("ether daddr ff:ff:ff:ff:ff:ff {RARP} @ll,160,16 3 @ll,224,32 0 @ll,304,32 0")
}

fn set_of(elements: impl IntoIterator<Item = impl Display>) -> String {
    let elements: Vec<String> = elements.into_iter().map(|one| one.to_string()).collect();
    format!("{{ {} }}", elements.join(", "))
}
