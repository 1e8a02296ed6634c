//! Each standard filter, on a bridge port and on a macvtap device.

use serde_json::{Value, json};

use super::frames::{
    BROADCAST, Frame, GUEST, PEER, STRANGER, TCP, TestPort, UDP, announcement, arp, ipv4, ipv6,
    plain, tagged,
};
use crate::common::in_lab;

const OWN: &str = "10.1.0.10";
const FOREIGN: &str = "10.1.0.11";

fn from(source: &str) -> Frame {
    ipv4(GUEST, PEER, source, "10.1.0.1", TCP)
}

/// The frames that pass, and those that are dropped.
type Outcome<'a> = [&'a [Frame]; 2];

fn check(filter: &Value, [sent, unsent]: Outcome<'_>, [received, unreceived]: Outcome<'_>) {
    println!("{filter}");
    let macvtap = json!({"device": "wire", "mode": "bridge"});
    for (bridge, macvtap) in [(Some("br0"), Value::Null), (None, macvtap)] {
        in_lab(|lab| {
            let wire = TestPort::open(lab, "wire", bridge, &json!({}));
            let guest = TestPort::open(
                lab,
                "guest",
                bridge,
                &json!({"filter": filter, "macvtap": macvtap}),
            );
            guest.port().set_active(true).expect("activate");
            // A filter that learns must see the guest's own address first.
            guest.assert_filters(&wire, sent, &[]);
            guest.assert_filters(&wire, sent, unsent);
            wire.assert_filters(&guest, received, unreceived);
        });
    }
}

#[test]
fn clean_traffic_drops_spoofed_frames_with_a_given_or_a_learned_address() {
    let dhcp = ipv4(GUEST, BROADCAST, "0.0.0.0", "255.255.255.255", UDP);
    let sent = [
        dhcp,
        arp(GUEST, GUEST, "0.0.0.0"),
        arp(GUEST, GUEST, OWN),
        from(OWN),
        announcement(GUEST),
    ];
    let unsent = [
        from(FOREIGN),
        from("0.0.0.0"),
        from("169.254.1.1"),
        ipv4(STRANGER, PEER, OWN, "10.1.0.1", TCP),
        arp(GUEST, GUEST, FOREIGN),
        arp(GUEST, STRANGER, OWN),
        announcement(STRANGER),
        tagged(5, &from(OWN)),
        ipv6("fd00::1", "fd00::2", TCP),
        plain(GUEST, PEER, &[]),
    ];
    let received = [
        ipv4(PEER, GUEST, FOREIGN, OWN, TCP),
        arp(PEER, PEER, FOREIGN),
    ];
    for addresses in [json!([OWN]), json!([])] {
        let filter = json!({"name": "clean-traffic", "ip": addresses});
        check(
            &filter,
            [&sent, &unsent],
            [&received, &[plain(PEER, GUEST, &[])]],
        );
    }
}

#[test]
fn gateway_filter_passes_only_frames_from_and_to_a_gateway() {
    check(
        &json!({"name": "clean-traffic-gateway", "ip": [OWN], "gateway_mac": ["02:00:00:00:00:07"]}),
        [
            &[from(OWN), arp(GUEST, GUEST, OWN), announcement(GUEST)],
            &[from(FOREIGN), ipv4(GUEST, STRANGER, OWN, FOREIGN, TCP)],
        ],
        [&[plain(PEER, GUEST, &[])], &[plain(STRANGER, GUEST, &[])]],
    );
}

#[test]
fn each_part_drops_only_what_it_names() {
    let to = |mac, destination| ipv4(GUEST, mac, OWN, destination, UDP);
    let (wrong_mac, wrong_ip) = (arp(GUEST, STRANGER, OWN), arp(GUEST, GUEST, FOREIGN));
    let (stranger, own_arp) = (plain(STRANGER, PEER, &[]), arp(GUEST, GUEST, OWN));
    let both = [wrong_mac.clone(), wrong_ip.clone()];
    let other_mac = [wrong_mac.clone(), stranger.clone()];
    let cases: [(&str, Outcome<'_>); 11] = [
        (
            "no-mac-spoofing",
            [
                &[from(FOREIGN), plain([2, 0, 0, 0, 0, 9], PEER, &[])],
                &[stranger],
            ],
        ),
        (
            "vdsm-no-mac-spoofing",
            [&[from(FOREIGN), tagged(5, &from(OWN))], &other_mac],
        ),
        (
            "no-ip-spoofing",
            [&[from(OWN), from("10.1.0.12"), wrong_ip], &[from(FOREIGN)]],
        ),
        ("no-arp-mac-spoofing", [&both[1..], &both[..1]]),
        ("no-arp-ip-spoofing", [&[wrong_mac], &both[1..]]),
        (
            "no-arp-spoofing",
            [&[own_arp.clone(), from(FOREIGN)], &both],
        ),
        ("no-ip-multicast", [&[from(OWN)], &[to(PEER, "239.1.1.1")]]),
        (
            "no-mac-broadcast",
            [&[from(OWN), own_arp], &[to(BROADCAST, "10.1.0.255")]],
        ),
        (
            "no-ipv6-multicast",
            [
                &[ipv6("fd00::1", "fd00::2", UDP)],
                &[ipv6("fd00::1", "ff02::1", UDP)],
            ],
        ),
        (
            "qemu-announce-self",
            [&[announcement(GUEST), from(OWN)], &[announcement(STRANGER)]],
        ),
        (
            "no-other-rarp-traffic",
            [&[from(OWN)], &[announcement(GUEST)]],
        ),
    ];
    let received = [plain(STRANGER, GUEST, &[])];
    for (name, outbound) in cases {
        let filter = json!({"name": name, "ip": [OWN, "10.1.0.12"], "mac": ["02:00:00:00:00:09"]});
        check(&filter, outbound, [&received, &[]]);
    }
    let from_ipv6 = |source, protocol| ipv6(source, "fd00::2", protocol);
    let sent = [
        from_ipv6("fd00::1", TCP),
        from_ipv6("fe80::1", UDP),
        from(FOREIGN),
    ];
    let unsent = [from_ipv6("fd00::3", UDP), from_ipv6("fe80::1", TCP)];
    let filter = json!({"name": "no-ipv6-spoofing", "ipv6": ["fd00::1"]});
    check(&filter, [&sent, &unsent], [&received, &[]]);
    check(
        &json!({"name": "no-other-l2-traffic"}),
        [&[], &[from(OWN)]],
        [&[], &received],
    );
}
