//! Follows a port's bridge or host interface down to the real links. Pure.

use std::cmp::Reverse;

use super::links::{Link, Links, VlanRange};

/// Whether frames can leave this host. A later variant is better.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reach {
    /// A fault, with its cause.
    Down(String),
    /// No uplink is configured. That may be intended.
    Isolated(String),
    /// This number of the port's VLANs has no uplink, and the others work.
    Partial(Reverse<usize>, String),
    Up,
}

/// The reach of a device and of everything below it. The kernel forbids loops between stacked devices.
pub(super) fn of_device(links: &Links, device: &Link) -> Reach {
    let name = &device.ifname;
    if !device.has_flag("UP") {
        return Reach::Down(format!("{name} is down"));
    }
    let lower = device.lower.as_ref().and_then(|lower| links.find(lower));
    let below = match (device.kind(), lower) {
        // A bridge has a carrier as long as any port has one, including that of a guest.
        ("bridge", _) => return of_ports(links, name, &links.ports_of(device)),
        // Without link monitoring, a bond has a carrier as long as it has a member.
        ("bond" | "team", _) => any_of(links, &links.ports_of(device)).unwrap_or(Reach::Up),
        ("vlan" | "macvlan" | "macvtap" | "ipvlan", Some(lower)) => of_device(links, lower),
        _ => Reach::Up,
    };
    match below {
        Reach::Up if device.has_flag("NO-CARRIER") => Reach::Down(format!("{name} has no carrier")),
        other => other,
    }
}

/// The reach of the Linux bridge port `tap`. On a bridge that filters VLANs, each VLAN of the port needs an uplink.
pub(super) fn of_bridge_port(links: &Links, tap: &Link, bridge: &Link) -> Reach {
    let name = &bridge.ifname;
    let whole = of_device(links, bridge);
    if whole != Reach::Up {
        return whole;
    }
    if let Some(state) = tap.blocked_state() {
        return Reach::Down(format!("the bridge port {} is {state}", tap.ifname));
    }
    if !bridge.filters_vlans() {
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
    match port.kind() {
        "" => port.ifname.starts_with("vif"),
        "veth" => !port.ifname.starts_with("eth"),
        kind => ["tun", "dummy"].contains(&kind),
    }
}

fn any_of(links: &Links, ports: &[&Link]) -> Option<Reach> {
    let of_port = |port: &&Link| match (of_device(links, port), port.blocked_state()) {
        (Reach::Up, Some(state)) => {
            Reach::Down(format!("the bridge port {} is {state}", port.ifname))
        }
        (reach, _) => reach,
    };
    ports.iter().map(of_port).max()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Each device is `NAME[:KIND][@LOWER] [in MASTER] [STATE]`. The guest's port is `tap`.
    fn host(devices: &str, vlans: &Value) -> Links {
        let device = |text: &str| {
            let words: Vec<&str> = text.split_whitespace().collect();
            let (head, lower) = words[0].split_once('@').unwrap_or((words[0], ""));
            let (name, kind) = head.split_once(':').unwrap_or((head, ""));
            let master = (words.get(1) == Some(&"in")).then(|| words[2]);
            let (flags, state) = match words[words.len() - 1] {
                "down" => (json!([]), "disabled"),
                "unplugged" => (json!(["NO-CARRIER", "UP"]), "disabled"),
                "blocking" => (json!(["UP", "LOWER_UP"]), "blocking"),
                _ => (json!(["UP", "LOWER_UP"]), "forwarding"),
            };
            let (master_kind, state) = match master {
                Some("bond0") => ("bond", "ACTIVE"),
                _ => ("bridge", state),
            };
            let mut info = json!({"info_kind": kind, "info_data": {"vlan_filtering": u8::from(*vlans != json!([]))}});
            if master.is_some() {
                info["info_slave_kind"] = json!(master_kind);
                info["info_slave_data"] = json!({"state": state});
            }
            json!({"ifname": name, "link": lower, "master": master, "flags": flags, "linkinfo": info})
        };
        let devices: Value = devices.split(',').map(device).collect();
        Links::parse(&devices.to_string(), &vlans.to_string()).expect("valid")
    }

    fn reach(links: &Links) -> String {
        let find = |name| links.find(name).expect("a device");
        let tap = find("tap");
        let reach = match tap.lower.as_deref() {
            Some(lower) if !lower.is_empty() => of_device(links, find(lower)),
            _ => of_bridge_port(links, tap, find("br0")),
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
