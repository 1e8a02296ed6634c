//! The engine on hosts whose network differs from the test network.

use kemari_engine::guest::RunControl;
use std::process::Command;

use kemari_engine::sys::interface::Tap;

use crate::common::engine::bare_spec;
use crate::common::guest::emulated;
use crate::common::{in_lab, ip};

fn link(name: &str) -> String {
    let output = Command::new("ip").args(["link", "show", name]).output();
    String::from_utf8(output.expect("ip runs").stdout).expect("text")
}

#[test]
fn a_tap_device_does_not_change_the_address_of_its_bridge() {
    const UPLINK: &str = "f8:f2:1e:00:00:01";
    in_lab(|_| {
        ip("link add br1 type bridge");
        ip(&format!("link add uplink address {UPLINK} type veth"));
        ip("link set uplink master br1");
        for _ in 0..10 {
            let tap = Tap::create("kt1", Some("br1"), None).expect("a TAP device");
            tap.join_bridge("br1").expect("a bridge");
            assert!(link("br1").contains(UPLINK), "{}", link("br1"));
        }
    });
}

#[test]
fn qemu_starts_on_a_host_without_ipv4() {
    in_lab(|lab| {
        ip("addr flush dev br0");
        ip("-4 addr flush dev lo");
        ip("addr add 127.0.0.1/8 dev lo");
        ip("addr add fd00:77::1/64 dev lo nodad");
        let (mut guest, _) = emulated(lab, &bare_spec(lab, 1));
        guest.resume().expect("resume");
        assert!(guest.monitor.is_in_state("running").expect("QEMU answers"));
    });
}
