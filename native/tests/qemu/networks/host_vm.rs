//! VLANs on a Linux bridge, and the kernel datapath of Open vSwitch. The suite `networks-host-vm` runs these tests.

use kemari_engine::network::PortState;
use serde_json::json;

use super::failover::{add_bridges, add_uplinks};
use super::frames::{GUEST, PEER, STRANGER, TestPort, plain, run};
use super::openvswitch::{self, Switch};
use super::ports::{assert_limited, limit};
use super::repair::{add_cable, await_port};
use super::trunk;
use crate::common::{Lab, in_guest_lab, ip, kvm, skip};

fn in_host_vm(test: impl FnOnce(&Lab) + Send) {
    if kvm::is_in_host_vm() {
        in_guest_lab(test);
    } else {
        skip("this test needs the host VM's kernel; run `npm run test:long -- networks-host-vm`");
    }
}

#[test]
fn bridge_ports_have_their_vlans() {
    in_host_vm(|lab| {
        ip("link set br0 type bridge vlan_filtering 1");
        trunk::check_modes(lab, "br0", &json!({}));
        ip("link set br0 type bridge vlan_default_pvid 40");
        trunk::check_modes(lab, "br0", &json!({}));
    });
}

#[test]
fn port_regains_its_vlans_and_reports_those_of_the_bridge() {
    in_host_vm(|lab| {
        ip("link set br0 type bridge vlan_filtering 1");
        add_cable("eth0", "switch");
        let trunk = json!({"vlan": {"tagged": [30], "native": 20}});
        let guest = TestPort::open(lab, "guest", Some("br0"), &trunk);
        let (watch, vlans) = (guest.watch(), run("bridge vlan show dev guest"));
        ip("link del br0");
        ip("link add br0 up type bridge");
        let advice = "br0 ignores VLANs; run: ip link set br0 type bridge vlan_filtering 1";
        await_port(&watch, PortState::Down, advice);
        ip("link set br0 type bridge vlan_filtering 1");
        ip("link set eth0 master br0");
        run("bridge vlan add dev eth0 vid 20");
        await_port(&watch, PortState::Partial, "VLAN 30 of br0 has no uplink");
        run("bridge vlan del dev guest vid 30");
        run("bridge vlan add dev eth0 vid 21-30");
        await_port(&watch, PortState::Up, "");
        assert_eq!(run("bridge vlan show dev guest"), vlans);
        ip("link set br0 type bridge vlan_filtering 0");
        await_port(&watch, PortState::Down, advice);
    });
}

#[test]
fn port_follows_a_vlan_device_and_a_bond_to_the_cables() {
    in_host_vm(|lab| {
        run("modprobe bonding max_bonds=0");
        ip("link add bond0 type bond mode active-backup");
        for number in [0, 1] {
            add_cable(&format!("eth{number}"), &format!("switch{number}"));
            ip(&format!("link set eth{number} down"));
            ip(&format!("link set eth{number} master bond0"));
        }
        ip("link set bond0 up");
        ip("link add link bond0 name v20 up master br0 type vlan id 20");
        let guest = TestPort::open(lab, "guest", Some("br0"), &json!({}));
        let watch = guest.watch();
        await_port(&watch, PortState::Up, "");
        ip("link set switch0 down");
        ip("link set switch1 down");
        await_port(&watch, PortState::Down, "eth1 has no carrier");
        ip("link set switch0 up");
        await_port(&watch, PortState::Up, "");
    });
}

#[test]
fn port_is_isolated_while_its_lacp_bond_has_no_partner() {
    const ALONE: &str = "bond0 has no LACP partner; check the link aggregation on the switch";
    in_host_vm(|lab| {
        run("modprobe bonding max_bonds=0");
        add_cable("eth0", "switch0");
        for (bond, member) in [("bond0", "eth0"), ("partner", "switch0")] {
            ip(&format!(
                "link add {bond} type bond mode 802.3ad miimon 100 lacp_rate fast"
            ));
            ip(&format!("link set {member} down"));
            ip(&format!("link set {member} master {bond}"));
        }
        ip("link set bond0 up master br0");
        let guest = TestPort::open(lab, "guest", Some("br0"), &json!({}));
        let watch = guest.watch();
        await_port(&watch, PortState::Isolated, ALONE);
        ip("link set partner up");
        await_port(&watch, PortState::Up, "");
        // The partner sends no more LACP frames, but its member keeps the carrier.
        ip("link set partner down");
        await_port(&watch, PortState::Isolated, ALONE);
        assert!(run("ip link show dev bond0").contains("LOWER_UP"));
    });
}

#[test]
fn openvswitch_ports_have_their_vlans_filters_and_rate_limits() {
    in_host_vm(|lab| {
        run("modprobe openvswitch");
        let switch = Switch::start("system");
        switch.add_bridge("ovs0");
        openvswitch::check_ports(lab);
        let wire = TestPort::open(lab, "wire", Some("ovs0"), &openvswitch::base());
        let settings = json!({"openvswitch": {}, "filter": {"name": "no-mac-spoofing"}, "inbound": limit(), "outbound": limit()});
        let guest = TestPort::open(lab, "guest", Some("ovs0"), &settings);
        guest.assert_filters(
            &wire,
            &[plain(GUEST, PEER, &[])],
            &[plain(STRANGER, PEER, &[])],
        );
        assert_limited(&guest, &wire, [GUEST, PEER]);
        assert_limited(&wire, &guest, [PEER, GUEST]);
    });
}

#[test]
fn bridge_trunk_survives_a_failover_on_every_vlan() {
    in_host_vm(|lab| {
        add_uplinks();
        add_bridges();
        for bridge in ["br0", "br1", "br2"] {
            ip(&format!("link set {bridge} type bridge vlan_filtering 1"));
        }
        for port in ["up1", "up2", "down1", "down2"] {
            run(&format!("bridge vlan add dev {port} vid 20-30"));
        }
        run("bridge vlan add dev br0 vid 20 pvid untagged self");
        run("bridge vlan add dev br0 vid 30 self");
        ip("link add link br0 name v30 up type vlan id 30");
        ip("addr add 10.77.30.254/24 dev v30");
        ip("addr add fd00:30::1/64 dev v30 nodad");
        let port = json!({"vlan": {"tagged": [30], "native": 20}});
        trunk::check_failover(lab, ["br1", "br2"], &port, trunk::e1000);
    });
}
