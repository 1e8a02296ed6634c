//! Follows a port's bridge or host interface down to the real links. Pure.

use std::cmp::Reverse;

use super::links::{Link, Links, VlanRange};

/// The names of the `BR_STATE_` constants in `linux/if_bridge.h`.
const STP_STATES: [&str; 5] = [
    "disabled",
    "listening",
    "learning",
    "forwarding",
    "blocking",
];
/// `LACP_STATE_SYNCHRONIZATION` and `LACP_STATE_COLLECTING`: the switch has added the link to its group and accepts frames.
const LACP_ACCEPTS: u32 = 0x08 | 0x10;

/// Whether frames can leave this host. A later variant is better.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reach {
    /// A fault, with its cause.
    Down(String),
    /// No uplink is configured, or none has an LACP partner. That may be intended.
    Isolated(String),
    /// This number of the port's VLANs has no uplink, and the others work.
    Partial(Reverse<usize>, String),
    Up,
}

/// The reach of a device and of everything below it. The kernel forbids loops between stacked devices.
pub(super) fn of_device(links: &Links, device: &Link) -> Reach {
    let name = &device.name;
    if !device.is_up {
        return Reach::Down(format!("{name} is down"));
    }
    let below = match (&*device.kind, links.at(device.lower)) {
        // A bridge has a carrier as long as any port has one, including that of a guest.
        ("bridge", _) => return of_ports(links, name, &links.ports_of(device)),
        // Without link monitoring, a bond has a carrier as long as it has a member.
        ("bond" | "team", _) => any_of(links, &links.ports_of(device)).unwrap_or(Reach::Up),
        ("vlan" | "macvlan" | "macvtap" | "ipvlan", Some(lower)) => of_device(links, lower),
        _ => Reach::Up,
    };
    match below {
        Reach::Up if !device.is_running => Reach::Down(format!("{name} has no carrier")),
        Reach::Up if lacks_lacp_partner(links, device) => Reach::Isolated(format!(
            "{name} has no LACP partner; check the link aggregation on the switch"
        )),
        other => other,
    }
}

/// Linux keeps the carrier of an LACP bond without a partner, and uses one member as a plain link. A switch may have
/// suspended that link, or may forward its frames. The host cannot tell which.
fn lacks_lacp_partner(links: &Links, device: &Link) -> bool {
    let accepts = |member: &Link| {
        let state = member.lacp_partner?;
        Some(member.is_running && state & LACP_ACCEPTS == LACP_ACCEPTS)
    };
    links.ports_of(device).into_iter().filter_map(accepts).max() == Some(false)
}

/// The STP state of a bridge port that does not forward.
fn blocked_state(port: &Link) -> Option<&'static str> {
    let state = *STP_STATES.get(port.bridge_port?.stp_state as usize)?;
    (state != "forwarding").then_some(state)
}

/// The reach of the Linux bridge port `tap`. On a bridge that filters VLANs, each VLAN of the port needs an uplink.
pub(super) fn of_bridge_port(links: &Links, tap: &Link, bridge: &Link) -> Reach {
    let name = &bridge.name;
    let whole = of_device(links, bridge);
    if whole != Reach::Up {
        return whole;
    }
    if let Some(state) = blocked_state(tap) {
        return Reach::Down(format!("the bridge port {} is {state}", tap.name));
    }
    if bridge.vlan_filter.is_none() {
        return Reach::Up;
    }
    let ports = links.ports_of(bridge);
    let of_vlan = |vlan| {
        let mut members = ports.clone();
        members.retain(|port| links.carries(port, vlan));
        of_ports(links, &format!("VLAN {vlan} of {name}"), &members)
    };
    let vlans = links.vlans_of(tap).iter().flat_map(VlanRange::ids);
    let (working, others): (Vec<Reach>, Vec<Reach>) =
        vlans.map(of_vlan).partition(|reach| *reach == Reach::Up);
    let missing = Reverse(others.len());
    match others.into_iter().min() {
        Some(Reach::Isolated(reason)) if !working.is_empty() => Reach::Partial(missing, reason),
        worst => worst.unwrap_or(Reach::Up),
    }
}

/// The reach of a switch with these ports. One working uplink suffices.
pub(super) fn of_ports(links: &Links, switch: &str, ports: &[&Link]) -> Reach {
    let uplinks: Vec<&Link> = (ports.iter().copied())
        .filter(|port| !is_local(port))
        .collect();
    any_of(links, &uplinks).unwrap_or_else(|| Reach::Isolated(format!("{switch} has no uplink")))
}

/// Whether the port leads to a guest, a container or nothing. Xen names a guest's port `vifDOMAIN.NUMBER`. A veth device is an
/// uplink only on a node that is itself a container, where it has the name of a NIC.
fn is_local(port: &Link) -> bool {
    match &*port.kind {
        "" => port.name.starts_with("vif"),
        "veth" => !port.name.starts_with("eth"),
        kind => ["tun", "dummy"].contains(&kind),
    }
}

fn any_of(links: &Links, ports: &[&Link]) -> Option<Reach> {
    let of_port = |port: &&Link| match (of_device(links, port), blocked_state(port)) {
        (Reach::Up, Some(state)) => {
            Reach::Down(format!("the bridge port {} is {state}", port.name))
        }
        (reach, _) => reach,
    };
    ports.iter().map(of_port).max()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::sys::link_list::{BridgePort, VlanFilter};

    /// Each device is `NAME[:KIND][@LOWER] [in MASTER] [lacp=PARTNER] [STATE]`. The guest's port is `tap`.
    fn host(devices: &str, vlans: &Value) -> Links {
        let index_of = |name: &str| {
            let mut numbered = devices.split(',').zip(1..);
            let found =
                numbered.find(|(text, _)| text.trim().split([':', '@', ' ']).next() == Some(name));
            found.map(|(_, index)| index)
        };
        let device = |(text, index): (&str, u32)| {
            let words: Vec<&str> = text.split_whitespace().collect();
            let (head, lower) = words[0].split_once('@').unwrap_or((words[0], ""));
            let (name, kind) = head.split_once(':').unwrap_or((head, ""));
            let master = (words.get(1) == Some(&"in")).then(|| words[2]);
            let (is_up, is_running, stp_state) = match words[words.len() - 1] {
                "down" => (false, false, 0),
                "unplugged" => (true, false, 0),
                "blocking" => (true, true, 4),
                _ => (true, true, 3),
            };
            let lacp = words.iter().find_map(|word| word.strip_prefix("lacp="));
            Link {
                index,
                name: name.to_owned(),
                kind: kind.to_owned(),
                mtu: 1500,
                is_up,
                is_running,
                master: master.and_then(index_of),
                lower: index_of(lower),
                vlan_filter: (*vlans != json!([])).then_some(VlanFilter { default_vlan: None }),
                bridge_port: master.filter(|&name| name != "bond0").map(|_| BridgePort {
                    stp_state,
                    is_isolated: false,
                }),
                lacp_partner: lacp.map(|state| state.parse().expect("a number")),
            }
        };
        let devices = devices.split(',').zip(1..).map(device).collect();
        Links::new(devices, &vlans.to_string()).expect("valid")
    }

    fn reach(links: &Links) -> String {
        let find = |name| links.find(name).expect("a device");
        let tap = find("tap");
        let reach = match links.at(tap.lower) {
            Some(lower) => of_device(links, lower),
            None => of_bridge_port(links, tap, find("br0")),
        };
        match reach {
            Reach::Down(reason) => reason,
            Reach::Isolated(reason) => format!("isolated: {reason}"),
            Reach::Partial(Reverse(missing), reason) => format!("{missing} missing: {reason}"),
            Reach::Up => "up".to_owned(),
        }
    }

    #[test]
    fn a_bridge_needs_one_working_uplink() {
        const ISOLATED: &str = "isolated: br0 has no uplink";
        for (ports, expected) in [
            ("eth0 in br0", "up"),
            ("eth0 in br0 unplugged", "eth0 has no carrier"),
            ("eth0 in br0 down", "eth0 is down"),
            ("eth0 in br0 blocking", "the bridge port eth0 is blocking"),
            ("eth0 in br0 unplugged, eth1 in br0", "up"),
            ("eth0 in br0 unplugged, eth1", "eth0 has no carrier"),
            (
                "eth0 in br0 unplugged, vnet0:tun in br0, vif3.0 in br0, box:veth in br0",
                "eth0 has no carrier",
            ),
            ("eth3:veth in br0", "up"),
            (
                "eth3:veth in br0 unplugged, vnet0:tun in br0",
                "eth3 has no carrier",
            ),
            ("eth0", ISOLATED),
            ("veth7a:veth in br0", ISOLATED),
            ("vnet0:tun in br0 unplugged, dummy0:dummy in br0", ISOLATED),
            (
                "bond0:bond in br0, eth0 in bond0 unplugged, eth1 in bond0",
                "up",
            ),
            (
                "bond0:bond in br0, eth0 in bond0 unplugged, eth1 in bond0 unplugged",
                "eth1 has no carrier",
            ),
            (
                "bond0:bond in br0 unplugged, eth0 in bond0",
                "bond0 has no carrier",
            ),
            ("bond0:bond in br0 unplugged", "bond0 has no carrier"),
            ("v20:vlan@bond0 in br0, bond0:bond, eth0 in bond0", "up"),
            (
                "v20:vlan@bond0 in br0, bond0:bond, eth0 in bond0 unplugged",
                "eth0 has no carrier",
            ),
            (
                "v20:vlan@br1 in br0, br1:bridge, eth0 in br1 unplugged, vnet0:tun in br1",
                "eth0 has no carrier",
            ),
        ] {
            let links = host(&format!("br0:bridge, tap:tun in br0, {ports}"), &json!([]));
            assert_eq!(reach(&links), expected, "{ports}");
        }
    }

    /// Linux reports the partner state 63 for a working link, 55 after its timeout, and 1 without any partner.
    #[test]
    fn an_lacp_bond_needs_a_partner_that_accepts_frames() {
        const ALONE: &str =
            "isolated: bond0 has no LACP partner; check the link aggregation on the switch";
        for (bond, first, second, expected) in [
            ("", "lacp=63", "lacp=1", "up"),
            ("", "lacp=1", "lacp=1", ALONE),
            ("", "lacp=55", "lacp=15", ALONE),
            ("", "lacp=63 unplugged", "lacp=1", ALONE),
            ("unplugged", "lacp=1", "lacp=1", "bond0 has no carrier"),
        ] {
            let devices = format!(
                "br0:bridge, tap:tun in br0, v20:vlan@bond0 in br0, bond0:bond {bond}, \
                 eth0 in bond0 {first}, eth1 in bond0 {second}"
            );
            assert_eq!(reach(&host(&devices, &json!([]))), expected, "{devices}");
        }
    }

    #[test]
    fn the_bridge_the_port_and_the_host_interface_of_a_macvtap_device_count_too() {
        for (devices, expected) in [
            (
                "br0:bridge down, tap:tun in br0, eth0 in br0",
                "br0 is down",
            ),
            (
                "br0:bridge, tap:tun in br0 blocking, eth0 in br0",
                "the bridge port tap is blocking",
            ),
            ("tap:macvtap@eth0 down, eth0", "up"),
            (
                "tap:macvtap@v20, v20:vlan@eth0 unplugged, eth0 unplugged",
                "eth0 has no carrier",
            ),
            (
                "tap:macvtap@br0, br0:bridge unplugged",
                "isolated: br0 has no uplink",
            ),
        ] {
            assert_eq!(reach(&host(devices, &json!([]))), expected, "{devices}");
        }
    }

    #[test]
    fn each_vlan_of_the_port_needs_an_uplink() {
        let devices = "br0:bridge, tap:tun in br0, eth0 in br0, eth1 in br0 unplugged";
        for (tap, expected) in [
            (json!([{"vlan": 20, "flags": ["PVID"]}, {"vlan": 25}]), "up"),
            (
                json!([{"vlan": 25, "vlanEnd": 26}]),
                "1 missing: VLAN 26 of br0 has no uplink",
            ),
            (
                json!([{"vlan": 26}]),
                "isolated: VLAN 26 of br0 has no uplink",
            ),
            (
                json!([{"vlan": 20}, {"vlan": 26}, {"vlan": 30}]),
                "eth1 has no carrier",
            ),
        ] {
            let vlans = json!([
                {"ifname": "tap", "vlans": tap},
                {"ifname": "eth0", "vlans": [{"vlan": 20, "vlanEnd": 25}]},
                {"ifname": "eth1", "vlans": [{"vlan": 30}]},
            ]);
            assert_eq!(reach(&host(devices, &vlans)), expected);
        }
    }
}
