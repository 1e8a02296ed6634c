//! Epoch limits. If the dirty rate exceeds the link rate, the engine pauses the guest.

use std::io::ErrorKind;
use std::net::UdpSocket;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::common::client::{Traffic, guest_command};
use crate::common::engine::{Engine, proxied_spec, spec};
use crate::common::proxy::Proxy;
use crate::common::{GUEST, Lab, eventually, in_guest_lab};
use serde_json::{Value, json};

/// Link rate in bytes per second. An epoch of whole pages takes four seconds to send.
const SLOW: u32 = 1 << 20;
/// At this rate, even the few changed blocks of a quiet guest take longer than the age limit.
const SLOWEST: u32 = 64 << 10;
const AGE_MS: u64 = 100;
const BOUND_PAGES: u64 = 1024;
/// Tolerance factor for scheduling delays on a busy host. Without limits, each epoch would last as long as the previous
/// transfer and keep growing.
const LATE: u64 = 3;

fn with_epoch_limits(pages: u64, mut spec: Value) -> Value {
    spec["limits"]["max_epoch_age_ms"] = json!(AGE_MS);
    spec["limits"]["max_epoch_bytes"] = json!(pages * 4096);
    // Socket buffers may still hold megabytes after the last write.
    spec["limits"]["ack_timeout_ms"] = json!(60_000);
    // Compression would remove almost all of this guest's load from the link.
    spec["tuning"]["compression"] = json!("off");
    spec
}

/// Starts a protected pair with a proxy on its link, and a client.
fn protected(lab: &Lab, pages: u64) -> (Proxy, [Engine; 2], Traffic) {
    let proxy = Proxy::before(2);
    let second = Engine::start(&with_epoch_limits(pages, spec(lab, 2)));
    let first = Engine::start(&with_epoch_limits(pages, proxied_spec(lab, 1)));
    first.promote("cold", 1).expect("cold");
    first.wait_state("protected");
    let mut traffic = Traffic::start();
    traffic.wait_progress(20);
    (proxy, [first, second], traffic)
}

/// Returns the statistics of several epochs that reach a limit on a slow link.
fn full_epoch_statistics(
    engine: &Engine,
    proxy: &Proxy,
    pages_per_second: u32,
    link_rate: u32,
) -> Value {
    // Connecting to the guest would time out on the slow link.
    proxy.clear_rate_limit();
    let command = format!("dirty {pages_per_second}");
    assert_eq!(guest_command(&command, true), format!("{command}\n"));
    proxy.rate_limit(link_rate);
    let waits = |status: &Value| status["paused_for"] == "epoch" && status["guest"] == "paused";
    engine.wait_status("at a bound", waits);
    engine
        .command(json!({"command": "restart-statistics"}))
        .expect("restart");
    let before = engine.status()["checkpoints"].as_u64().expect("a count");
    for more in [2, 4, 6] {
        engine.wait_status("some epochs later, and waiting again", |status| {
            waits(status) && status["checkpoints"].as_u64() >= Some(before + more)
        });
    }
    engine.status()
}

#[test]
fn checkpoint_in_the_send_queue_does_not_time_out() {
    in_guest_lab(|lab| {
        let [first, _second] = [1, 2].map(|node| {
            let mut spec = spec(lab, node);
            spec["tuning"]["compression"] = json!("off");
            Engine::start(&spec)
        });
        first.promote("cold", 1).expect("cold");
        first.wait_state("protected");
        // The first burst lets the kernel enlarge the socket's send buffer.
        assert_eq!(guest_command("pages 3000", true), "pages 3000\n");
        let connections = first.status()["peer"]["connections"].clone();
        // At this rate, a send buffer of 4 MiB takes more than twice the ack timeout to drain.
        let shaping = "qdisc add dev lo root tbf rate 8mbit burst 128kb limit 256kb";
        let shaped = Command::new("tc").args(shaping.split(' ')).status();
        assert!(shaped.expect("run tc").success());
        assert_eq!(guest_command("pages 1500", true), "pages 1500\n");
        let status = first.status();
        assert_eq!(status["peer"]["connections"], connections, "{status}");
        assert_eq!(first.log_count("has not acknowledged"), 0);
    });
}

/// Inbound rate in bytes per second, several times the link rate.
const FLOOD: u64 = 8 << 20;
/// The most bytes of a flood that may cross the link per checkpoint.
const INPUT_BYTES_PER_EPOCH: usize = 256 << 10;

/// Sends UDP datagrams to a closed guest port until `stop` is set, and counts the guest's ICMP errors.
fn flood(stop: &AtomicBool, refusals: &AtomicU64) {
    let socket = UdpSocket::bind("0.0.0.0:0").expect("socket");
    socket.connect((GUEST, 9999)).expect("connect");
    let packet = [7; 1400];
    let (began, mut sent) = (Instant::now(), 0);
    while !stop.load(Ordering::Relaxed) {
        let due = u128::from(FLOOD) * began.elapsed().as_millis() / 1000;
        while sent < due {
            let outcome = socket.send(&packet);
            if outcome.is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused) {
                refusals.fetch_add(1, Ordering::Relaxed);
            }
            sent += packet.len() as u128;
        }
        thread::sleep(Duration::from_millis(1));
    }
}

#[test]
fn inbound_flood_does_not_starve_checkpoints() {
    in_guest_lab(|lab| {
        let (proxy, [first, second], traffic) = protected(lab, BOUND_PAGES);
        // On a slow host, the flood overflows the TAP queue, and a TCP client backs off.
        // The ICMP errors, about one per second, prove the release of output despite that loss.
        traffic.finish();
        proxy.rate_limit(2 * SLOW);
        proxy.take_forwarded();
        let (stop, refusals) = (AtomicBool::new(false), AtomicU64::new(0));
        let wait_refusals = |more: u64| {
            let goal = refusals.load(Ordering::Relaxed) + more;
            eventually("the guest answers during the flood", || {
                (refusals.load(Ordering::Relaxed) >= goal).then_some(())
            });
        };
        thread::scope(|scope| {
            scope.spawn(|| flood(&stop, &refusals));
            let outcome = catch_unwind(AssertUnwindSafe(|| {
                wait_refusals(5);
                let (before, kib) = (first.status(), first.private_kib());
                wait_refusals(5);
                let made = |status: &Value| status["checkpoints"].as_u64().expect("a count");
                let goal = made(&before) + 40;
                first.wait_status("40 more checkpoints", |status| made(status) >= goal);
                let grown = first.private_kib().saturating_sub(kib);
                assert!(grown < 8 << 10, "{grown} KiB more");
                // The commits of the last two epochs may still be on their way.
                let sent = proxy.take_forwarded();
                let allowed = (sent.commits + 2) * INPUT_BYTES_PER_EPOCH;
                assert!((1..=allowed).contains(&sent.input_bytes), "{sent:?}");
            }));
            stop.store(true, Ordering::Relaxed);
            outcome.unwrap_or_else(|panic| resume_unwind(panic));
        });
        assert_eq!(first.status()["state"], "protected");
        proxy.clear_rate_limit();
        Traffic::start().wait_progress(20);
        first.stop();
        second.stop();
    });
}

#[test]
fn epoch_age_and_size_limits_hold_on_a_slow_link() {
    in_guest_lab(|lab| {
        let (proxy, [first, second], mut traffic) = protected(lab, BOUND_PAGES);

        // At a low dirty rate, the age limit ends each epoch.
        let status = full_epoch_statistics(&first, &proxy, 200, SLOWEST);
        let ran = &status["epoch_us"];
        assert!(ran["max"].as_u64() >= Some(AGE_MS * 990), "{status}");
        assert!(
            ran["p50"].as_u64() <= Some(AGE_MS * 1000 * LATE),
            "{status}"
        );

        // After each pause, the workload catches up by writing thousands of pages in a few milliseconds.
        let status = full_epoch_statistics(&first, &proxy, 20_000, SLOW / 4);
        let pages = &status["dirty_pages"];
        assert!(pages["max"].as_u64() >= Some(BOUND_PAGES / 2), "{status}");
        assert!(
            pages["p50"].as_u64() <= Some(BOUND_PAGES * LATE),
            "{status}"
        );
        assert!(status["paused_percent"].as_u64() > Some(50), "{status}");
        first.wait_status("a bottleneck", |status| status["checkpoint_bound"] == true);

        // Without a link, the guest resumes and its output stays buffered.
        proxy.cut();
        first.wait_status("frozen and running", |status| {
            status["state"] == "frozen" && status["guest"] == "running"
        });
        assert_eq!(first.status()["checkpoint_bound"], false);
        proxy.heal();
        first.wait_state("protected");
        guest_command("dirty 0", true);
        traffic.wait_progress(50);
        first.wait_status("nothing to wait for", |status| {
            status["guest"] == "running" && status["paused_for"].is_null()
        });
        traffic.finish();
        assert_eq!(second.status()["state"], "in-sync");
        first.stop();
        second.stop();
    });
}

/// Dirty page limit while disconnected, as a multiple of the epoch limit.
const FROZEN_EPOCHS: u64 = 16;

#[test]
fn disconnected_guest_pauses_at_the_dirty_page_limit() {
    const PAGES: u64 = 256;
    in_guest_lab(|lab| {
        let (proxy, [first, second], mut traffic) = protected(lab, PAGES);
        // Two seconds at this rate far exceed the limit.
        assert_eq!(guest_command("dirty 5000", true), "dirty 5000\n");
        traffic.wait_progress(5);
        first
            .command(json!({"command": "restart-statistics"}))
            .expect("restart");
        proxy.cut();
        first.wait_state("frozen");
        // The guest may still be paused for the last ack. It then needs about a second to reach the limit.
        thread::sleep(Duration::from_secs(3));
        let paused = first.wait_status("frozen and paused", |status| {
            status["state"] == "frozen" && status["paused_for"] == "epoch"
        });
        assert_eq!(paused["guest"], "paused", "{paused}");
        proxy.heal();
        first.wait_status("protected and running", |status| {
            status["state"] == "protected" && status["guest"] == "running"
        });
        traffic.wait_progress(20);
        let status = first.status();
        let most = status["dirty_pages"]["max"].as_u64().expect("pages");
        let bound = FROZEN_EPOCHS * PAGES;
        assert!(most >= bound / 2 && most <= bound + bound / 2, "{status}");
        assert_eq!(guest_command("dirty 0", true), "dirty 0\n");
        traffic.finish();
        assert_eq!(second.status()["state"], "in-sync");
        first.stop();
        second.stop();
    });
}

#[test]
fn freeze_timeout_pauses_the_guest_until_the_link_recovers() {
    in_guest_lab(|lab| {
        let (proxy, [first, second], mut traffic) = protected(lab, BOUND_PAGES);
        let freeze_timeout =
            |ms: u64| json!({"command": "configure", "tuning": {"freeze_timeout_ms": ms}});
        first.command(freeze_timeout(200)).expect("configured");
        proxy.cut();
        first.wait_state("frozen");
        // The guest may still be paused for the last ack. Let it resume and reach the timeout.
        thread::sleep(Duration::from_secs(3));
        let paused = first.wait_status("frozen and paused", |status| {
            status["state"] == "frozen" && status["paused_for"] == "freeze"
        });
        assert_eq!(paused["guest"], "paused", "{paused}");
        // Disabling the timeout resumes the guest. Enabling it pauses the guest again.
        first.command(freeze_timeout(0)).expect("configured");
        first.wait_status("frozen and running", |status| {
            status["state"] == "frozen" && status["guest"] == "running"
        });
        first.command(freeze_timeout(200)).expect("configured");
        first.wait_status("paused again", |status| status["paused_for"] == "freeze");
        proxy.heal();
        first.wait_status("protected and running", |status| {
            status["state"] == "protected" && status["guest"] == "running"
        });
        assert!(first.status()["paused_for"].is_null());
        traffic.wait_progress(20);
        traffic.finish();
        assert_eq!(second.status()["state"], "in-sync");

        // `end-guest` acts like a guest power-off on both nodes.
        first
            .command(json!({"command": "check-guest"}))
            .expect("health check");
        second
            .command(json!({"command": "check-guest"}))
            .expect("health check");
        first
            .command(json!({"command": "end-guest"}))
            .expect("ended");
        first.wait_state("ended");
        second.wait_state("empty");
        first
            .command(json!({"command": "end-guest"}))
            .expect_err("ended already");
        first.stop();
        second.stop();
    });
}
