//! A promotion announces the further source addresses of the guest. `failover` shows the network.

use std::thread::sleep;

use kemari_engine::limits::GUEST_ADDRESS_ECHO;
use serde_json::{Value, json};

use super::failover::{add_bridges, add_uplinks, specs};
use super::frames::{
    BROADCAST, GUEST, Mac, PEER, STRANGER, TestPort, announcement, plain, receive_all, run, tagged,
};
use super::trunk::assert_echoes;
use crate::common::client::{connect, connect_at};
use crate::common::engine::{Engine, wait_gone};
use crate::common::shell::{self, add_to_cmdline};
use crate::common::sniffer::Sniffer;
use crate::common::{eventually, in_guest_lab, in_lab, ip};

const CONTAINER: &str = "02:00:00:00:00:21";

/// Starts an echo server in a network namespace behind a bridge. Without IPv6 and ARP probes, it sends nothing by itself.
/// It has first used the address [`STRANGER`].
const START_CONTAINER: &str = "
    ip() { busybox ip \"$@\"; }
    echo 1 >/proc/sys/net/ipv6/conf/default/disable_ipv6
    ip link add br0 type bridge; ip link set br0 address 52:54:00:6b:00:01; ip link set br0 up
    ip link add type veth; ip link set veth0 master br0; ip link set veth0 up
    ip link set eth0 master br0; ip addr flush dev eth0; ip addr add 10.77.3.10/24 dev br0
    busybox unshare -n busybox nc -ll -p 7002 -e /bin/busybox cat </dev/null >/dev/null 2>&1 &
    while [ $(busybox readlink /proc/$!/ns/net) = $(busybox readlink /proc/1/ns/net) ]; do :; done
    ip link set veth1 netns $!
    busybox nsenter -t $! -n busybox sh -ec '
        echo 1 >/proc/sys/net/ipv6/conf/veth1/disable_ipv6
        echo 3600 >/proc/sys/net/ipv4/neigh/veth1/delay_first_probe_time
        busybox ip link set veth1 address 02:00:00:00:00:08 up
        busybox ip addr add 10.77.3.21/24 dev veth1
        busybox arping -q -f -w 30 -I veth1 10.77.3.254
        busybox ip link set veth1 address 02:00:00:00:00:21'";

fn await_container_on(port: &str) {
    eventually(&format!("the switch has the container on {port}"), || {
        let entries = run(&format!("bridge fdb show br br0 brport {port}"));
        entries.contains(CONTAINER).then_some(())
    });
}

fn switch_over(from: &Engine, to: &Engine, generation: u64) {
    let demote = json!({"command": "demote", "timeout_ms": 60_000, "swap_generation": generation});
    assert_eq!(from.command(demote).expect("demote")["demoted"], "swapped");
    to.wait_state("handed-over");
    to.promote("hot", generation).expect("hot");
}

#[test]
fn idle_container_stays_reachable_through_two_moves_and_a_failover() {
    in_guest_lab(|lab| {
        add_uplinks();
        add_bridges();
        let outside = TestPort::open(lab, "outside", Some("br0"), &json!({}));
        let mut specs = specs(lab, |interface, node| {
            interface["bridge"] = json!(format!("br{node}"));
        });
        for spec in &mut specs {
            add_to_cmdline(spec, "kemari.modules=bridge,veth");
        }
        let first = Engine::start(&specs[0]);
        first.promote("cold", 1).expect("cold");
        drop(connect(7000));
        assert_eq!(shell::run(START_CONTAINER), "");
        // Like a router, the client sends no broadcast that would find the container.
        ip(&format!(
            "neigh replace 10.77.3.21 lladdr {CONTAINER} dev br0"
        ));
        let idle = connect_at("10.77.3.21", 7002);
        assert_echoes(&idle, "before the initial sync");
        let second = Engine::start(&specs[1]);
        first.wait_state("protected");

        // Another machine takes over the container's first address.
        sleep(GUEST_ADDRESS_ECHO);
        outside.send(&plain(STRANGER, BROADCAST, &[]));
        assert_eq!(shell::run("busybox sleep 1"), "");
        let sniffer = Sniffer::new();

        switch_over(&first, &second, 2);
        await_container_on("down2");
        switch_over(&second, &first, 3);
        await_container_on("down1");
        let orphan = first.qemu_pid();
        first.kill();
        wait_gone(orphan);
        second.promote("hot", 4).expect("hot");
        assert_echoes(&idle, "after the failover");
        let frames = sniffer.take_frames_of_all();
        assert!(frames.iter().all(|frame| frame[6..12] != STRANGER));
    });
}

#[test]
fn announcements_keep_their_vlan_and_obey_the_filter() {
    const LISTED: Mac = [2, 0, 0, 0, 0, 9];
    let filter = |name| json!({"name": name, "mac": ["02:00:00:00:00:09"]});
    let cases: [(Value, &[(Mac, u8)]); 3] = [
        (Value::Null, &[(STRANGER, 0), (STRANGER, 30), (LISTED, 0)]),
        (filter("no-mac-spoofing"), &[(LISTED, 0)]),
        (filter("clean-traffic"), &[(LISTED, 0)]),
    ];
    for (filter, expected) in cases {
        in_lab(|lab| {
            let wire = TestPort::open(lab, "wire", Some("br0"), &json!({}));
            let guest = TestPort::open(lab, "guest", Some("br0"), &json!({"filter": filter}));
            let own = [announcement(GUEST)];
            guest.assert_delivers(&wire, &own, &own);
            guest.send(&plain(STRANGER, PEER, &[]));
            guest.send(&tagged(30, &plain(STRANGER, PEER, &[])));
            guest.send(&plain(LISTED, PEER, &[]));
            guest.send(&own[0]);
            let mut announced = Vec::new();
            eventually("the last announcement", || {
                for frame in receive_all(wire.port().tap()) {
                    let mac = Mac::try_from(&frame[6..12]).expect("six bytes");
                    match frame[12..] {
                        _ if mac == GUEST => {}
                        [0x80, 0x35, ..] => announced.push((mac, 0)),
                        [0x81, 0, 0, vlan, 0x80, 0x35, ..] => announced.push((mac, vlan)),
                        _ => {}
                    }
                }
                announced.contains(&(LISTED, 0)).then_some(())
            });
            assert_eq!(announced, expected, "{filter}");
        });
    }
}
