//! Output commit and failover with two NICs on separate bridges, and segmentation offload.

use std::thread;
use std::time::Duration;

use crate::common::client::{Flood, Traffic, connect_at};
use crate::common::engine::{Engine, behind_proxy, pc_spec, spec, wait_gone};
use crate::common::proxy::Proxy;
use crate::common::sniffer::Sniffer;
use crate::common::{GUEST_MACS, eventually, in_guest_lab, ip};
use serde_json::{Value, json};

/// The guest's address on the second bridge.
const SECOND: &str = "10.77.4.10";
/// How long to check that no output appears.
const WATCH: Duration = Duration::from_millis(1500);

pub fn second_bridge() {
    for step in [
        "link add br1 type bridge forward_delay 0 mcast_snooping 0",
        "link set br1 address 02:00:00:00:00:02",
        "link set br1 up",
        "addr add 10.77.4.254/24 dev br1",
    ] {
        ip(step);
    }
}

fn with_both(mut spec: Value, node: u8) -> Value {
    let machine = &mut spec["machine"];
    let cmdline = machine["cmdline"].as_str().expect("a command line");
    machine["cmdline"] = json!(format!("{cmdline} kemari.ip2={SECOND}/24"));
    let interfaces = machine["interfaces"].as_array_mut().expect("interfaces");
    interfaces.push(json!({
        "mac": "52:54:00:6b:00:02", "model": "e1000", "tap": format!("kt{node}-second"), "bridge": "br1",
    }));
    spec
}

/// Counts the frames captured from each guest NIC since the last read.
fn seen(sniffer: &Sniffer) -> [usize; 2] {
    let frames = sniffer.take_frames();
    GUEST_MACS.map(|mac| frames.iter().filter(|frame| frame[6..12] == mac).count())
}

#[test]
fn both_nics_buffer_output_and_survive_failover() {
    in_guest_lab(|lab| {
        second_bridge();
        let (proxy, sniffer) = (Proxy::before(2), Sniffer::new());
        let second = Engine::start(&with_both(pc_spec(lab, 2), 2));
        let mut first = behind_proxy(with_both(pc_spec(lab, 1), 1), 1);
        // The proxy can parse only uncompressed output frames.
        first["tuning"]["compression"] = json!("off");
        let first = Engine::start(&first);
        first.promote("cold", 1).expect("cold");
        first.wait_state("protected");
        let mut traffic = Traffic::start();
        let flood = Flood::on(connect_at(SECOND, 7));
        traffic.wait_progress(50);
        flood.wait_progress(100_000);

        // Repeat until the unacknowledged output includes frames from both NICs.
        let both_were_held = (0..10).any(|_| {
            proxy.withhold_acks(3);
            let status = first.wait_status("frozen", |status| status["state"] == "frozen");
            println!("{} packets are held", status["held_packets"]);
            let withheld = proxy.withheld_outputs();
            let outside = sniffer.take_frames();
            let is_early = |frame| withheld.contains(frame);
            assert!(!outside.iter().any(is_early), "early output");
            thread::sleep(WATCH);
            assert_eq!(seen(&sniffer), [0, 0], "early output");
            proxy.heal();
            traffic.wait_progress(50);
            flood.wait_progress(100_000);
            first.wait_state("protected");
            GUEST_MACS
                .iter()
                .all(|mac| withheld.iter().any(|frame| frame[6..12] == *mac))
        });
        assert!(both_were_held);

        // The host dies.
        let orphan = first.qemu_pid();
        first.kill();
        wait_gone(orphan);
        seen(&sniffer);
        second.promote("hot", 2).expect("hot");
        traffic.wait_progress(50);
        flood.wait_progress(100_000);
        let after = seen(&sniffer);
        assert!(after.iter().all(|frames| *frames > 0), "{after:?}");
        flood.settle();
        traffic.finish();
    });
}

/// Maximum Ethernet frame size at an MTU of 1500.
const WIRE_MAX_BYTES: usize = 1514;

/// Sizes of the largest frames that the guest sent and received since the last read.
fn longest(sniffer: &Sniffer) -> [usize; 2] {
    let frames = sniffer.take_frames_of_all();
    [6..12, 0..6].map(|address| {
        let of_guest = frames
            .iter()
            .filter(|frame| frame[address.clone()] == GUEST_MACS[0]);
        of_guest.map(Vec::len).max().unwrap_or(0)
    })
}

#[test]
fn segmentation_offload_works_before_and_after_failover() {
    in_guest_lab(|lab| {
        let sniffer = Sniffer::new();
        let (first, second) = (Engine::start(&spec(lab, 1)), Engine::start(&spec(lab, 2)));
        first.promote("cold", 1).expect("cold");
        first.wait_state("protected");
        let flood = Flood::start();
        let both_are_long = || {
            flood.wait_progress(5_000_000);
            longest(&sniffer)
                .iter()
                .all(|&bytes| bytes > WIRE_MAX_BYTES)
        };
        eventually("long frames each way", || both_are_long().then_some(()));
        let orphan = first.qemu_pid();
        first.kill();
        wait_gone(orphan);
        second.promote("hot", 2).expect("hot");
        longest(&sniffer);
        eventually("long frames of the promoted guest", || {
            both_are_long().then_some(())
        });
        flood.settle();
    });
}

#[test]
fn secondary_exits_with_an_error_when_its_tap_device_is_deleted() {
    in_guest_lab(|lab| {
        let spec = spec(lab, 2);
        let tap = spec["machine"]["interfaces"][0]["tap"]
            .as_str()
            .expect("a TAP device");
        let mut second = Engine::start(&spec);
        ip(&format!("link del {tap}"));
        assert!(!second.wait_exit().success());
        let last_line = second.last_line();
        assert!(last_line.contains("TAP device"), "{last_line}");
    });
}
