//! Buffering of inbound frames during failover and switchover.

use std::net::UdpSocket;
use std::thread;
use std::time::Duration;

use crate::common::engine::{Engine, protected_pair, spec, wait_gone};
use crate::common::{GUEST, eventually, frames_to, in_guest_lab, in_lab};
use kemari_engine::sys::bridge;
use rustix::process::Signal;
use serde_json::json;

const SENT: u64 = 20;
const SILENT: &str = "the primary is unresponsive; buffering inbound frames for the guest";

#[test]
fn promoted_guest_receives_frames_sent_during_the_outage() {
    in_guest_lab(|lab| {
        let (first, second, mut traffic) = protected_pair(lab);

        // A briefly suspended primary keeps its guest. A busy host can have stalled it before.
        let stalls = second.log_count(SILENT);
        first.suspend();
        eventually(
            "the secondary flushes the bridge's forwarding table",
            || (second.log_count(SILENT) > stalls).then_some(()),
        );
        let before = frames_to("kt2");
        eventually("frames for the guest come to the secondary", || {
            (frames_to("kt2") > before).then_some(())
        });
        first.signal(Signal::CONT);
        traffic.wait_progress(50);
        first.wait_state("protected");

        // After the primary dies, the secondary buffers inbound frames.
        let orphan = first.qemu_pid();
        let stalls = second.log_count(SILENT);
        first.kill();
        wait_gone(orphan);
        eventually("the primary is unresponsive", || {
            (second.log_count(SILENT) > stalls).then_some(())
        });
        send_some("kt2");
        second.promote("hot", 2).expect("promote");
        traffic.wait_progress(50);
        traffic.finish();
        // A few of the frames that were counted may have been the bridge's own.
        assert!(second.logged("promoted", "strays").as_u64() >= Some(SENT / 2));

        // During a switchover, frames reach the old primary until the target is promoted.
        let first = Engine::start(&spec(lab, 1));
        second.wait_state("protected");
        let demoted = second.command(json!({"command": "demote", "timeout_ms": 60_000}));
        assert_eq!(demoted.expect("demote")["demoted"], "handed-over");
        first.wait_state("handed-over");
        send_some("kt2");
        // No event signals that the frames have been forwarded.
        thread::sleep(Duration::from_millis(300));
        first.promote("hot", 3).expect("promote");
        assert!(first.logged("promoted", "inputs").as_u64() >= Some(SENT));
        second.stop();
    });
}

/// Sends datagrams to the guest and waits until they reach `tap`.
fn send_some(tap: &str) {
    let before = frames_to(tap);
    let client = UdpSocket::bind("10.77.3.254:0").expect("a socket");
    for _ in 0..SENT {
        client.send_to(b"anybody there?", (GUEST, 9)).expect("send");
    }
    eventually("the datagrams reach the TAP device", || {
        (frames_to(tap) >= before + SENT).then_some(())
    });
}

#[test]
fn forwarding_table_flush_requires_a_bridge() {
    in_lab(|_| {
        bridge::flush_bridge_fdb("br0").expect("a bridge");
        let missing = bridge::flush_bridge_fdb("br7").expect_err("no such interface");
        assert_eq!(
            missing.raw_os_error(),
            Some(rustix::io::Errno::NODEV.raw_os_error())
        );
        bridge::flush_bridge_fdb("lo").expect_err("not a bridge");
    });
}
