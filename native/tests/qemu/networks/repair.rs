//! The watch repairs ports and follows them to their uplinks.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use kemari_engine::network::{PortState, Watch};
use rustix::mount::{UnmountFlags, mount_bind, unmount};
use serde_json::{Value, json};

use super::frames::{GUEST, PEER, STRANGER, TestPort, plain, run};
use super::openvswitch::{self, Switch};
use crate::common::{Lab, eventually, in_lab, ip};

/// Waits until the first port has this state and this reason.
pub fn await_port(watch: &Watch, state: PortState, reason: &str) {
    eventually(&format!("a port that is {state:?}: {reason}"), || {
        let port = watch.report().ports().into_iter().next()?;
        (port.state == state && port.reason.unwrap_or_default() == reason).then_some(())
    });
}

/// Adds `uplink`. Its carrier follows the state of `switch`.
pub fn add_cable(uplink: &str, switch: &str) {
    ip(&format!(
        "link add {uplink} up type veth peer name {switch}"
    ));
    ip(&format!("link set {switch} up"));
}

fn watched(lab: &Lab, bridge: Option<&str>, settings: &Value) -> (TestPort, Watch) {
    let guest = TestPort::open(lab, "guest", bridge, settings);
    let watch = guest.watch();
    (guest, watch)
}

fn check_carrier(watch: &Watch) {
    await_port(watch, PortState::Up, "");
    ip("link set switch down");
    await_port(watch, PortState::Down, "eth0 has no carrier");
    ip("link set switch up");
    await_port(watch, PortState::Up, "");
}

fn assert_filtered(guest: &TestPort, wire: &TestPort) {
    guest.assert_filters(
        wire,
        &[plain(GUEST, PEER, &[])],
        &[plain(STRANGER, PEER, &[])],
    );
}

#[test]
fn bridge_port_follows_its_uplink_and_ignores_other_guests() {
    in_lab(|lab| {
        let _neighbour = TestPort::open(lab, "neighbour", Some("br0"), &json!({}));
        add_cable("veth1", "container");
        ip("link set veth1 master br0");
        let (_guest, watch) = watched(lab, Some("br0"), &json!({}));
        await_port(&watch, PortState::Isolated, "br0 has no uplink");
        add_cable("eth0", "switch");
        ip("link set eth0 master br0");
        check_carrier(&watch);
        ip("link set eth0 nomaster");
        await_port(&watch, PortState::Isolated, "br0 has no uplink");
    });
}

#[test]
fn macvtap_port_follows_its_host_interface_in_either_role() {
    in_lab(|lab| {
        add_cable("eth0", "switch");
        let (guest, watch) = watched(
            lab,
            None,
            &json!({"macvtap": {"device": "eth0", "mode": "bridge"}}),
        );
        check_carrier(&watch);
        assert!(!run("ip link show up type macvtap").contains("guest"));
        guest.port().set_active(true).expect("activate");
        check_carrier(&watch);
        ip("link set guest down");
        eventually("the device is up", || {
            run("ip link show up type macvtap")
                .contains("guest")
                .then_some(())
        });
        ip("link del eth0");
        await_port(
            &watch,
            PortState::Down,
            "guest has been deleted; restart the instance",
        );
    });
}

#[test]
fn port_joins_a_new_bridge_with_its_settings() {
    in_lab(|lab| {
        ip("link set br0 mtu 9000");
        let (guest, watch) = watched(
            lab,
            Some("br0"),
            &json!({"isolated": true, "filter": {"name": "no-mac-spoofing"}}),
        );
        ip("link del br0");
        await_port(&watch, PortState::Down, "the bridge br0 does not exist");
        ip("link add br0 up type bridge");
        await_port(&watch, PortState::Isolated, "br0 has no uplink");
        let port = run("ip -details link show dev guest");
        assert!(
            ["master br0", "mtu 9000", "isolated on"]
                .iter()
                .all(|part| port.contains(part)),
            "{port}"
        );
        assert_filtered(
            &guest,
            &TestPort::open(lab, "wire", Some("br0"), &json!({})),
        );
        ip("link set br0 mtu 9100");
        eventually("the larger MTU", || {
            run("ip link show dev guest")
                .contains("mtu 9100")
                .then_some(())
        });
    });
}

#[test]
fn port_that_the_operator_has_moved_is_reported_and_left_there() {
    in_lab(|lab| {
        let (_guest, watch) = watched(lab, Some("br0"), &json!({}));
        ip("link add br1 up type bridge");
        ip("link set guest master br1");
        await_port(
            &watch,
            PortState::Down,
            "guest is a port of br1 instead of br0; run: ip link set guest nomaster",
        );
        ip("link set guest nomaster");
        await_port(&watch, PortState::Isolated, "br0 has no uplink");
        assert!(run("ip link show dev guest").contains("master br0"));
    });
}

#[test]
fn filter_returns_after_the_death_of_nft() {
    in_lab(|lab| {
        let wire = TestPort::open(lab, "wire", Some("br0"), &json!({}));
        let (guest, _watch) = watched(
            lab,
            Some("br0"),
            &json!({"filter": {"name": "no-mac-spoofing"}}),
        );
        let children = fs::read_to_string("/proc/thread-self/children").expect("read");
        let is_nft = |pid: &&str| {
            fs::read_to_string(format!("/proc/{pid}/comm")).is_ok_and(|name| name == "nft\n")
        };
        let nft = children.split_whitespace().find(is_nft).expect("nft runs");
        let handle = || {
            run("nft --handle list ruleset")
                .lines()
                .next()
                .map(str::to_owned)
        };
        let before = handle();
        run(&format!("kill -KILL {nft}"));
        eventually("a new table", || {
            handle().filter(|now| Some(now) != before.as_ref())
        });
        assert_filtered(&guest, &wire);
    });
}

#[test]
fn openvswitch_port_returns_and_follows_a_patch_port_to_a_bond() {
    const ID: &str = "200995d2-7a1b-481f-9c9a-1b4fc61d598d";
    in_lab(|lab| {
        let switch = Switch::start("netdev");
        for (bridge, peer) in [("ovs0", "ovs1"), ("ovs1", "ovs0")] {
            switch.add_bridge(bridge);
            run(&format!(
                "ovs-vsctl add-port {bridge} to-{peer} -- set Interface to-{peer} type=patch options:peer=to-{bridge}"
            ));
        }
        let _neighbour = TestPort::open(lab, "neighbour", Some("ovs0"), &openvswitch::base());
        let settings =
            json!({"openvswitch": {"interface_id": ID}, "vlan": {"tagged": [], "native": 20}});
        let (guest, watch) = watched(lab, Some("ovs0"), &settings);
        await_port(&watch, PortState::Isolated, "ovs0 has no uplink");
        add_cable("eth0", "switch");
        run("ovs-vsctl add-bond ovs1 bond eth0 absent");
        check_carrier(&watch);

        guest.port().set_active(true).expect("activate");
        let is_bound = || {
            run("ovs-vsctl --if-exists get Interface guest external_ids")
                .contains(ID)
                .then_some(())
        };
        eventually("the binding", is_bound);
        run("ovs-vsctl del-port guest");
        eventually("the port and its binding", is_bound);
        assert_eq!(run("ovs-vsctl get Port guest tag"), "20");
        run("ovs-vsctl del-br ovs0");
        await_port(&watch, PortState::Down, "the bridge ovs0 does not exist");
    });
}

#[test]
fn openvswitch_port_stays_attached_beside_a_fake_bridge_for_its_vlan() {
    in_lab(|lab| {
        let switch = Switch::start("netdev");
        switch.add_bridge("ovs0");
        run("ovs-vsctl --timeout=60 add-br vlan20 ovs0 20");
        add_cable("eth0", "switch");
        run("ovs-vsctl add-port ovs0 eth0");
        let settings = json!({"openvswitch": {}, "vlan": {"tagged": [], "native": 20}});
        let guest = TestPort::open(lab, "guest", Some("ovs0"), &settings);
        let record = || run("ovs-vsctl get Port guest _uuid");
        let (before, watch) = (record(), guest.watch());
        check_carrier(&watch);
        // An uplink with the tag belongs to the fake bridge too.
        run("ovs-vsctl set Port eth0 tag=20");
        check_carrier(&watch);
        assert_eq!(record(), before);
    });
}

/// Replaces `program` in the test's mount namespace with a script. The script finds the real program in `$real`.
fn replace_tool(lab: &Lab, program: &str, script: &str) -> PathBuf {
    let path = fs::canonicalize(run(&format!("which {program}"))).expect("the program");
    let [real, mock] = [program, "mock"].map(|name| lab.folder().join(name));
    fs::copy(&path, &real).expect("copy");
    fs::write(
        &mock,
        format!("#!/bin/sh\nreal={}\n{script}\n", real.display()),
    )
    .expect("write");
    fs::set_permissions(&mock, fs::Permissions::from_mode(0o755)).expect("chmod");
    mount_bind(&mock, &path).expect("mount");
    path
}

/// Some builds of iproute2 crash when they print the details of a VXLAN device.
#[test]
fn port_is_inspected_and_repaired_although_ip_crashes_on_a_device() {
    in_lab(|lab| {
        let script = r#"case "$*" in *-details*) kill -KILL $$ ;; esac; exec "$real" "$@""#;
        replace_tool(lab, "ip", script);
        let (_guest, watch) = watched(lab, Some("br0"), &json!({}));
        await_port(&watch, PortState::Isolated, "br0 has no uplink");
        ip("link set guest nomaster");
        ip("link add vx0 up master br0 type vxlan id 7 dstport 4789");
        await_port(&watch, PortState::Up, "");
        assert!(run("ip link show dev guest").contains("master br0"));
    });
}

#[test]
fn failed_inspection_is_reported_until_one_succeeds() {
    in_lab(|lab| {
        let switch = Switch::start("netdev");
        switch.add_bridge("ovs0");
        let (_guest, watch) = watched(lab, Some("ovs0"), &openvswitch::base());
        await_port(&watch, PortState::Isolated, "ovs0 has no uplink");
        let tool = replace_tool(lab, "ovs-vsctl", "echo no database >&2; exit 1");
        add_cable("eth0", "switch");
        let report = watch.report();
        assert_eq!(eventually("the error", || report.error()), "no database");
        assert_eq!(report.ports()[0].state, PortState::Isolated);
        unmount(&tool, UnmountFlags::DETACH).expect("unmount");
        eventually("no error", || report.error().is_none().then_some(()));
    });
}

#[test]
fn uplink_counts_only_when_stp_lets_it_forward() {
    in_lab(|lab| {
        let (_guest, watch) = watched(lab, Some("br0"), &json!({}));
        ip("link set br0 type bridge stp_state 1 forward_delay 3000");
        add_cable("eth0", "switch");
        ip("link set eth0 master br0");
        await_port(&watch, PortState::Down, "the bridge port eth0 is listening");
        ip("link set br0 type bridge stp_state 0");
        run("bridge link set dev eth0 state 3");
        await_port(&watch, PortState::Up, "");
    });
}
