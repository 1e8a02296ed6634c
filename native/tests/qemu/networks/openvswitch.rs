//! Open vSwitch ports on the userspace datapath, which needs no kernel module.

use std::fs;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use kemari_engine::network::flush_openvswitch_fdb;
use kemari_engine::sys::process::spawn_bound;
use rustix::mount::{MountFlags, mount};
use serde_json::{Value, json};

use super::frames::{BROADCAST, GUEST, PEER, TestPort, plain, run};
use super::trunk;
use crate::common::{Lab, eventually, in_guest_lab, in_lab, ip};

/// The daemons of one test, with a private `/run`.
pub struct Switch {
    daemons: Vec<Child>,
    datapath: &'static str,
}

impl Switch {
    pub fn start(datapath: &'static str) -> Self {
        mount("tmpfs", "/run", "tmpfs", MountFlags::empty(), None).expect("mount /run");
        fs::create_dir("/run/openvswitch").expect("mkdir");
        run("ovsdb-tool create /run/openvswitch/conf.db");
        let spawn = |program, arguments: &[&str]| {
            let mut command = Command::new(program);
            command
                .args(arguments)
                .args(["--pidfile", "-vconsole:err", "-vsyslog:off"]);
            command.stdin(Stdio::null());
            spawn_bound(command, &[]).expect("install openvswitch-switch")
        };
        let socket = "/run/openvswitch/db.sock";
        let server = spawn(
            "ovsdb-server",
            &[
                "/run/openvswitch/conf.db",
                &format!("--remote=punix:{socket}"),
            ],
        );
        eventually("the database", || Path::new(socket).exists().then_some(()));
        run("ovs-vsctl --retry --timeout=60 --no-wait init");
        let daemons = vec![server, spawn("ovs-vswitchd", &[])];
        Self { daemons, datapath }
    }

    pub fn add_bridge(&self, name: &str) {
        run(&format!(
            "ovs-vsctl --timeout=60 add-br {name} -- set Bridge {name} datapath_type={}",
            self.datapath
        ));
    }
}

impl Drop for Switch {
    fn drop(&mut self) {
        for daemon in &mut self.daemons {
            let _ = daemon.kill();
            let _ = daemon.wait();
        }
    }
}

pub fn base() -> Value {
    json!({"openvswitch": {}})
}

/// Checks the VLAN modes and the isolation on the bridge `ovs0`.
pub fn check_ports(lab: &Lab) {
    trunk::check_modes(lab, "ovs0", &base());
    let [guest, neighbour, wire] =
        [("guest", true), ("neighbour", true), ("wire", false)].map(|(name, isolated)| {
            TestPort::open(
                lab,
                name,
                Some("ovs0"),
                &json!({"openvswitch": {}, "isolated": isolated}),
            )
        });
    guest.assert_filters(&wire, &[plain(GUEST, BROADCAST, &[])], &[]);
    wire.assert_filters(&neighbour, &[plain(PEER, BROADCAST, &[])], &[]);
    drop([guest, neighbour, wire]);
    assert_eq!(run("ovs-vsctl list-ports ovs0"), "");
}

#[test]
fn ports_have_their_vlans_and_isolation() {
    in_lab(|lab| {
        let switch = Switch::start("netdev");
        switch.add_bridge("ovs0");
        // A power failure has left this port in the database.
        run("ovs-vsctl --no-wait add-port ovs0 guest tag=40");
        check_ports(lab);
    });
}

#[test]
fn only_an_active_port_shows_its_interface_id() {
    const ID: &str = "200995d2-7a1b-481f-9c9a-1b4fc61d598d";
    in_lab(|lab| {
        let switch = Switch::start("netdev");
        switch.add_bridge("ovs0");
        let settings = json!({"openvswitch": {"interface_id": ID, "profile_id": "web"}});
        let guest = TestPort::open(lab, "guest", Some("ovs0"), &settings);
        let ids = || run("ovs-vsctl get Interface guest external_ids");
        assert_eq!(
            ids(),
            "{attached-mac=\"52:54:00:6b:00:01\", port-profile=web}"
        );
        for is_active in [true, false, true] {
            guest.port().set_active(is_active).expect("switch");
            eventually("the change", || {
                (ids().contains(ID) == is_active).then_some(())
            });
        }
    });
}

#[test]
fn flush_forgets_the_learned_addresses() {
    in_lab(|lab| {
        let switch = Switch::start("netdev");
        switch.add_bridge("ovs0");
        let wire = TestPort::open(lab, "wire", Some("ovs0"), &base());
        let is_known = || run("ovs-appctl fdb/show ovs0").contains("52:54:00:6b:00:01");
        wire.send(&plain(GUEST, PEER, &[]));
        eventually("the address is learned", || is_known().then_some(()));
        flush_openvswitch_fdb("ovs0").expect("a thread");
        eventually("the address is forgotten", || (!is_known()).then_some(()));
    });
}

#[test]
fn a_bridge_for_one_vlan_tags_its_port_and_can_be_flushed() {
    in_lab(|lab| {
        let switch = Switch::start("netdev");
        switch.add_bridge("ovs0");
        run("ovs-vsctl --timeout=60 add-br vlan10 ovs0 10");
        let wire = TestPort::open(lab, "wire", Some("vlan10"), &base());
        assert_eq!(run("ovs-vsctl get Port wire tag"), "10");
        let is_known = || run("ovs-appctl fdb/show ovs0").contains("52:54:00:6b:00:01");
        wire.send(&plain(GUEST, PEER, &[]));
        eventually("the address is learned", || is_known().then_some(()));
        flush_openvswitch_fdb("vlan10").expect("a thread");
        eventually("the address is forgotten", || (!is_known()).then_some(()));
    });
}

#[test]
fn missing_bridge_and_a_filter_that_would_be_bypassed_are_refused() {
    in_lab(|lab| {
        let switch = Switch::start("netdev");
        switch.add_bridge("ovs0");
        let settings = json!({"openvswitch": {}, "filter": {"name": "clean-traffic"}});
        for (bridge, expected) in [
            ("ovs0", "bypasses <filterref>"),
            ("ovs7", "no bridge named ovs7"),
        ] {
            let error = TestPort::try_open(lab, "guest", Some(bridge), &settings).err();
            let message = error.expect("refused").to_string();
            assert!(message.contains(expected), "{message}");
        }
    });
}

#[test]
fn trunk_survives_a_failover_on_every_vlan() {
    check_failover(20, &json!({"tagged": [30], "native": 20}), trunk::e1000);
}

#[test]
fn vlan_that_only_the_guest_knows_survives_a_failover() {
    check_failover(0, &Value::Null, trunk::e1000);
}

/// The userspace datapath needs an interface without offloads.
fn virtio(machine: &mut Value) {
    machine["interfaces"][0]["properties"] =
        json!({"csum": "off", "guest_csum": "off", "host_tso4": "off", "host_tso6": "off"});
}

/// QEMU 7.2 would empty the VLAN filter. The device state has another layout in each of these three tests.
#[test]
fn vlan_survives_a_failover_on_legacy_virtio() {
    check_failover(0, &Value::Null, virtio);
}

#[test]
fn vlan_survives_a_failover_on_virtio_with_32_feature_bits() {
    check_failover(0, &Value::Null, |machine| {
        virtio(machine);
        machine["type"] = json!("pc-i440fx-6.2");
    });
}

#[test]
fn vlan_survives_a_failover_on_virtio_behind_a_root_port() {
    check_failover(0, &Value::Null, |machine| {
        virtio(machine);
        machine["type"] = json!("pc-q35-7.2");
        machine["devices"] =
            json!([{"driver": "pcie-root-port", "properties": {"id": "pci.1", "chassis": "1"}}]);
        machine["interfaces"][0]["virtio"] = json!("modern");
        machine["interfaces"][0]["properties"]["bus"] = json!("pci.1");
    });
}

fn check_failover(native: u16, vlan: &Value, hardware: fn(&mut Value)) {
    in_guest_lab(|lab| {
        let switch = Switch::start("netdev");
        switch.add_bridge("upstream");
        for host in ["ovs1", "ovs2"] {
            switch.add_bridge(host);
            for (bridge, near, far) in [(host, "up", "down"), ("upstream", "down", "up")] {
                run(&format!(
                    "ovs-vsctl add-port {bridge} {host}-{near} -- set Interface {host}-{near} type=patch options:peer={host}-{far}"
                ));
            }
        }
        ip("addr flush dev br0");
        for (vlan, address) in [(native, "10.77.3.254/24"), (30, "10.77.30.254/24")] {
            run(&format!(
                "ovs-vsctl add-port upstream v{vlan} tag={vlan} -- set Interface v{vlan} type=internal"
            ));
            ip(&format!("addr add {address} dev v{vlan}"));
            ip(&format!("link set v{vlan} up"));
        }
        ip("addr add fd00:30::1/64 dev v30 nodad");
        trunk::check_failover(
            lab,
            ["ovs1", "ovs2"],
            &json!({"openvswitch": {}, "vlan": vlan}),
            hardware,
        );
    });
}
