//! A TCP connection survives switchovers and a failover on each attachment.
//!
//! ```text
//!  client ── br0 ─┬─ down1 ── up1 ── attachment of n1
//!                 └─ down2 ── up2 ── attachment of n2
//! ```

use std::fs;

use serde_json::{Value, json};

use super::frames::run;
use crate::common::client::Flood;
use crate::common::engine::{Engine, protected_pair_of, spec, wait_gone};
use crate::common::shell::{self, add_to_cmdline};
use crate::common::{Lab, eventually, in_guest_lab, ip};

/// Connects the interfaces `up1` and `up2` to the switch.
pub fn add_uplinks() {
    // All hosts share one network stack here. Only the switch's interface may answer for the client.
    fs::write("/proc/sys/net/ipv4/conf/all/arp_ignore", "1").expect("sysctl");
    for node in [1, 2] {
        ip(&format!("link add up{node} type veth peer name down{node}"));
        ip(&format!("link set down{node} master br0 up"));
        ip(&format!("link set up{node} up"));
    }
}

/// Puts the uplinks into the bridges `br1` and `br2`.
pub fn add_bridges() {
    for node in [1, 2] {
        ip(&format!("link add br{node} up type bridge forward_delay 0"));
        ip(&format!("link set up{node} master br{node}"));
    }
}

pub fn specs(lab: &Lab, attach: impl Fn(&mut Value, u8)) -> [Value; 2] {
    [1, 2].map(|node| {
        let mut spec = spec(lab, node);
        add_to_cmdline(&mut spec, "kemari.shell=1");
        attach(&mut spec["machine"]["interfaces"][0], node);
        spec
    })
}

/// Moves the guest to n2 with role reversal, then fails it over to n1. `check` gets the number of the primary.
fn switch_and_fail_over(specs: [Value; 2], check: impl Fn(u8)) {
    let (first, second, mut traffic): (Engine, Engine, _) = protected_pair_of(specs);
    let flood = Flood::start();
    flood.wait_progress(100_000);
    check(1);
    let demote = json!({"command": "demote", "timeout_ms": 60_000, "swap_generation": 2});
    assert_eq!(first.command(demote).expect("demote")["demoted"], "swapped");
    second.wait_state("handed-over");
    second.promote("hot", 2).expect("hot");
    traffic.wait_progress(50);
    check(2);
    let orphan = second.qemu_pid();
    second.kill();
    wait_gone(orphan);
    first.promote("hot", 3).expect("hot");
    traffic.wait_progress(50);
    flood.wait_progress(100_000);
    flood.settle();
    traffic.finish();
    first.stop();
}

#[test]
fn macvtap_device_is_up_only_on_the_primary() {
    in_guest_lab(|lab| {
        add_uplinks();
        let specs = specs(lab, |interface, node| {
            interface["bridge"] = Value::Null;
            interface["port"] =
                json!({"macvtap": {"device": format!("up{node}"), "mode": "bridge"}});
        });
        switch_and_fail_over(specs, |primary| {
            eventually("only the primary's device is up", || {
                let up = run("ip -brief link show up type macvtap");
                (up.lines().count() == 1 && up.starts_with(&format!("kt{primary}@"))).then_some(())
            });
        });
    });
}

#[test]
fn isolated_port_with_a_filter_and_rate_limits() {
    in_guest_lab(|lab| {
        add_uplinks();
        add_bridges();
        let limit = json!({"average_bytes_per_s": 1_000_000});
        let specs = specs(lab, |interface, node| {
            interface["bridge"] = json!(format!("br{node}"));
            interface["port"] = json!({"isolated": true, "filter": {"name": "clean-traffic"}, "inbound": limit, "outbound": limit});
        });
        switch_and_fail_over(specs, |primary| {
            let learned = run(&format!("nft list set netdev kemari-kt{primary} learned"));
            assert!(learned.contains("{ 10.77.3.10 }"), "{learned}");
            assert!(run(&format!("tc qdisc show dev kt{primary}")).contains("rate 8Mbit"));
        });
    });
}

#[test]
fn offload_settings_reach_the_guest_and_stay_with_it() {
    in_guest_lab(|lab| {
        // n2 has no such settings, so it must adopt those of the running guest.
        let specs = specs(lab, |interface, node| {
            if node == 1 {
                interface["properties"] = json!({"host_tso4": "off", "guest_tso6": "off"});
            }
        });
        switch_and_fail_over(specs, |_| {
            // Bits 7 and 8 are TSO to the guest over IPv4 and IPv6. Bits 11 and 12 are TSO from the guest.
            let features = shell::run("busybox cat /sys/class/net/eth0/device/features");
            assert_eq!(
                [&features[7..9], &features[11..13]],
                ["10", "01"],
                "{features}"
            );
        });
    });
}
