//! The primary releases output only after the secondary acknowledges its epoch (I1). No buffered output is lost.

use std::collections::HashSet;
use std::thread;
use std::time::Duration;

use crate::common::client::{Flood, Traffic, guest_command};
use crate::common::engine::{Engine, behind_proxy, pc_spec, proxied_spec, spec};
use crate::common::proxy::Proxy;
use crate::common::random::Random;
use crate::common::sniffer::Sniffer;
use crate::common::{eventually, in_guest_lab};
use kemari_engine::limits::PACKET_MAX_BYTES;
use rustix::process::Signal;
use serde_json::{Value, json};

/// How long to check that no output appears.
const WATCH: Duration = Duration::from_millis(1500);

fn frozen(status: &Value) -> bool {
    status["state"] == "frozen"
}

/// Whether an initial sync started since the events were last read.
fn started_initial_sync(engine: &Engine) -> bool {
    engine
        .take_events()
        .iter()
        .any(|event| event["state"] == "receiving")
}

#[test]
fn output_waits_for_its_ack_under_link_and_secondary_failures() {
    in_guest_lab(|lab| {
        let (proxy, sniffer) = (Proxy::before(2), Sniffer::new());
        let (first, second) = (proxied_spec(lab, 1), spec(lab, 2));
        let (first, second, mut traffic) =
            acks_are_withheld_often(&proxy, &sniffer, first, &second);
        suspend_secondary(&first, &second, &proxy, &sniffer, &mut traffic);
        let second = kill_secondary(&first, second, &proxy, &sniffer, &mut traffic, || {
            Engine::start(&spec(lab, 2))
        });
        stop_secondary(&first, second, &sniffer, &mut traffic);

        // A new secondary restores protection with an initial sync.
        let second = Engine::start(&spec(lab, 2));
        first.wait_state("protected");
        assert_eq!(second.status()["generation"], 2);
        traffic.wait_progress(50);
        traffic.finish();
    });
}

#[test]
fn e1000_output_waits_for_its_ack() {
    in_guest_lab(|lab| {
        let (proxy, sniffer) = (Proxy::before(2), Sniffer::new());
        let with_e1000 = |node| {
            let mut spec = pc_spec(lab, node);
            spec["machine"]["interfaces"][0]["model"] = json!("e1000");
            spec
        };
        let first = behind_proxy(with_e1000(1), 1);
        let (first, second, mut traffic) =
            acks_are_withheld_often(&proxy, &sniffer, first, &with_e1000(2));
        suspend_secondary(&first, &second, &proxy, &sniffer, &mut traffic);
        traffic.finish();
    });
}

/// Starts a protected pair and checks output commit on three epochs that contain output.
fn acks_are_withheld_often(
    proxy: &Proxy,
    sniffer: &Sniffer,
    mut first: Value,
    second: &Value,
) -> (Engine, Engine, Traffic) {
    let second = Engine::start(second);
    // The proxy can parse only uncompressed output frames.
    first["tuning"]["compression"] = json!("off");
    let first = Engine::start(&first);
    first.promote("cold", 1).expect("cold");
    first.wait_state("protected");
    let mut traffic = Traffic::start();
    traffic.wait_progress(50);
    second.take_events();

    let (mut random, mut with_output) = (Random::new(), 0);
    for _ in 0..10 {
        let more = random.below(40) as u64;
        println!("acks are withheld after {more} more");
        with_output += u32::from(acks_are_withheld(
            &first,
            &second,
            proxy,
            sniffer,
            &mut traffic,
            more,
        ));
        if with_output == 3 {
            break;
        }
    }
    assert_eq!(with_output, 3, "too few withheld epochs contained output");
    (first, second, traffic)
}

/// Withholds acks after `more` epochs. Returns false if the unacknowledged epoch contains no output.
pub fn acks_are_withheld(
    first: &Engine,
    second: &Engine,
    proxy: &Proxy,
    sniffer: &Sniffer,
    traffic: &mut Traffic,
    more: u64,
) -> bool {
    let initial_syncs = proxy.initial_syncs();
    sniffer.take_frames();
    let last_ack = proxy.withhold_acks(more);
    // The secondary acknowledges the next epoch, but the proxy drops the ack.
    second.wait_status("the secondary has the next epoch", |status| {
        status["epoch"].as_u64() > Some(last_ack)
    });
    eventually("an ack is withheld", || {
        (proxy.withheld() > 0).then_some(())
    });
    let answers = traffic.answers();
    // The guest may still be paused at the epoch limit when the link times out. Under nested KVM, it then needs
    // seconds to answer.
    let status = first.wait_status("frozen, and the running guest has answered", |status| {
        frozen(status) && status["guest"] == "running" && status["held_packets"].as_u64() > Some(0)
    });
    assert_eq!(status["peer"]["connected"], false);
    let released = status["released_packets"].clone();
    let withheld = assert_no_early_output(proxy, sniffer);
    let status = first.status();
    assert_eq!(status["released_packets"], released);
    assert_eq!(status["epoch"], last_ack);
    assert!(status["held_packets"].as_u64() > Some(0), "{status}");
    assert!(traffic.answers() <= answers + 4, "the client was answered");
    assert_eq!(second.status()["state"], "in-sync");

    proxy.heal();
    traffic.wait_progress(50);
    first.wait_state("protected");
    assert_eq!(proxy.initial_syncs(), initial_syncs, "unexpected resync");
    assert!(!started_initial_sync(second));
    // All withheld frames appear now. This also shows that the sniffer can detect them.
    let outside: HashSet<_> = sniffer.take_frames().into_iter().collect();
    assert!(withheld.is_subset(&outside));
    !withheld.is_empty()
}

/// Asserts that the sniffer has captured no unacknowledged frame and that no output follows. Returns the withheld
/// frames.
fn assert_no_early_output(proxy: &Proxy, sniffer: &Sniffer) -> HashSet<Vec<u8>> {
    let early = |withheld: &HashSet<Vec<u8>>| {
        let outside = sniffer.take_frames();
        outside
            .iter()
            .filter(|frame| withheld.contains(*frame))
            .count()
    };
    let withheld = proxy.withheld_outputs();
    assert_eq!(early(&withheld), 0, "early output");
    thread::sleep(WATCH);
    assert_eq!(sniffer.guest_frames(), 0, "early output");
    withheld
}

fn suspend_secondary(
    first: &Engine,
    second: &Engine,
    proxy: &Proxy,
    sniffer: &Sniffer,
    traffic: &mut Traffic,
) {
    sniffer.take_frames();
    second.signal(Signal::STOP);
    let status = first.wait_status("frozen", frozen);
    let released = status["released_packets"].clone();
    assert_no_early_output(proxy, sniffer);
    assert_eq!(first.status()["released_packets"], released);
    second.signal(Signal::CONT);
    traffic.wait_progress(50);
    first.wait_state("protected");
    assert!(!started_initial_sync(second), "unexpected resync");
}

fn kill_secondary(
    first: &Engine,
    second: Engine,
    proxy: &Proxy,
    sniffer: &Sniffer,
    traffic: &mut Traffic,
    restart: impl Fn() -> Engine,
) -> Engine {
    // Large checkpoints on a slow link make the kill land inside a transaction.
    assert_eq!(guest_command("dirty 20000", true), "dirty 20000\n");
    traffic.wait_progress(10);
    proxy.rate_limit(8 << 20);
    thread::sleep(Duration::from_millis(300));
    let initial_syncs = proxy.initial_syncs();
    sniffer.take_frames();
    second.kill();
    first.wait_status("frozen", frozen);
    assert_no_early_output(proxy, sniffer);

    proxy.heal();
    let second = restart();
    first.wait_state("protected");
    assert!(
        proxy.initial_syncs() > initial_syncs,
        "an empty replica is filled"
    );
    traffic.wait_progress(20);
    guest_command("dirty 0", true);
    traffic.wait_progress(20);
    second
}

fn stop_secondary(first: &Engine, second: Engine, sniffer: &Sniffer, traffic: &mut Traffic) {
    let solo =
        |generation: u64| first.command(json!({"command": "enter-solo", "generation": generation}));
    // The engine refuses to run unprotected while the replica is promotable.
    assert_eq!(solo(2).expect_err("protected").code, "peer-not-outdated");

    first.take_events();
    second.stop();
    assert_eq!(first.wait_event("peer-outdated")["generation"], 1);
    first.wait_status("frozen", frozen);
    sniffer.guest_frames();
    thread::sleep(WATCH);
    assert_eq!(
        sniffer.guest_frames(),
        0,
        "the outdate notice alone must not release output"
    );

    assert_eq!(
        solo(1).expect_err("stale generation").code,
        "stale-generation"
    );
    assert_eq!(sniffer.guest_frames(), 0);
    solo(2).expect("the peer is outdated");
    traffic.wait_progress(50);
    let status = first.status();
    assert_eq!(
        (&status["state"], &status["generation"]),
        (&json!("solo"), &json!(2))
    );
    assert_eq!(solo(3).expect_err("solo already").code, "peer-not-outdated");
}

#[test]
fn guest_pauses_before_the_output_buffer_overflows() {
    in_guest_lab(|lab| {
        let proxy = Proxy::before(2);
        let with_small_hold = |mut spec: Value| {
            spec["limits"]["hold_bytes"] = json!(65_536);
            spec
        };
        let second = Engine::start(&with_small_hold(spec(lab, 2)));
        let first = Engine::start(&with_small_hold(proxied_spec(lab, 1)));
        first.promote("cold", 1).expect("cold");
        first.wait_state("protected");
        let mut traffic = Traffic::start();
        let floods: Vec<Flood> = (0..2).map(|_| Flood::start()).collect();
        for flood in &floods {
            flood.wait_progress(100_000);
        }
        first.wait_state("protected");
        let before_kib = first.private_kib();

        proxy.cut();
        let status = first.wait_status("paused", |status| {
            frozen(status) && status["guest"] == "paused"
        });
        assert!(status["held_bytes"].as_u64() >= Some(32_000), "{status}");
        thread::sleep(WATCH);
        let status = first.status();
        assert_eq!(status["guest"], "paused");
        // The engine stops reading after the packet that fills the buffer. Later packets stay in QEMU's queue.
        let held_max_bytes = 65_536 + PACKET_MAX_BYTES as u64;
        assert!(
            status["held_bytes"].as_u64() <= Some(held_max_bytes),
            "{status}"
        );
        let grown_kib = first.private_kib().saturating_sub(before_kib);
        assert!(
            grown_kib < 32 << 10,
            "the engine has grown by {grown_kib} KiB"
        );

        proxy.heal();
        traffic.wait_progress(50);
        for flood in floods {
            flood.settle();
        }
        traffic.finish();
        first.wait_status("protected and running", |status| {
            status["state"] == "protected" && status["guest"] == "running"
        });
        assert_eq!(second.status()["state"], "in-sync");

        // The guest can shut down even with a full output buffer.
        let flood = Flood::start();
        flood.wait_progress(100_000);
        proxy.cut();
        first.wait_status("paused again", |status| status["paused_for"] == "hold");
        first
            .command(json!({"command": "press-power-button"}))
            .expect("press the power button");
        first.wait_status("powered off", |status| {
            status["guest"] == "paused" && status["paused_for"].is_null()
        });
        drop(flood);
    });
}

#[test]
fn power_button_overrides_ack_and_freeze_pauses() {
    in_guest_lab(|lab| {
        let proxy = Proxy::before(2);
        let _second = Engine::start(&spec(lab, 2));
        for (generation, reason, tuning) in [
            (1, "ack", json!({"commit": "sync"})),
            (
                2,
                "freeze",
                json!({"commit": "pipelined", "freeze_timeout_ms": 1000}),
            ),
        ] {
            let first = Engine::start(&proxied_spec(lab, 1));
            first.promote("cold", generation).expect("cold");
            first.wait_state("protected");
            // A booting guest ignores the power button.
            let mut traffic = Traffic::start();
            traffic.wait_progress(10);
            first
                .command(json!({"command": "configure", "tuning": tuning}))
                .expect("configure");
            proxy.cut();
            first.wait_status(reason, |status| status["paused_for"] == reason);
            first
                .command(json!({"command": "press-power-button"}))
                .expect("press the power button");
            first.wait_status("powered off", |status| {
                status["guest"] == "paused" && status["paused_for"].is_null()
            });
            first.stop();
            proxy.heal();
        }
    });
}
