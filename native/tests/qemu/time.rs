//! Guest clocks follow the host and never step back across checkpoints, pauses, failovers and switchovers.
//!
//! The guest polls its clocks in a busy loop and counts backward steps. [`GuestClocks::read`] asserts that the count is
//! zero and that readings are monotonic across hosts.

use std::thread;
use std::time::Duration;

use crate::common::clock::{Elapsed, GuestClocks};
use crate::common::engine::{Engine, proxied_spec, spec};
use crate::common::proxy::Proxy;
use crate::common::{Lab, in_guest_lab};
use rustix::process::Signal;
use serde_json::{Value, json};

/// Length of one drift measurement.
const OBSERVED: Duration = Duration::from_secs(30);
/// Minimum percentage of paused time for a valid measurement.
const BUSY_PERCENT: u64 = 45;
/// Allowed delay between a resume and the guest's next clock reading.
const RESUME_TOLERANCE: Duration = Duration::from_millis(250);

/// Like [`spec`], with the clock service and the maximum checkpoint rate.
fn watching(lab: &Lab, node: u8) -> Value {
    let mut spec = spec(lab, node);
    let cmdline = spec["machine"]["cmdline"]
        .as_str()
        .expect("text")
        .to_owned();
    spec["machine"]["cmdline"] = json!(format!("{cmdline} kemari.clock=1"));
    for (name, value) in [
        ("sync_mode", json!("interval")),
        ("commit", json!("sync")),
        ("interval_ms", json!(1)),
        ("paused_max_percent", json!(70)),
    ] {
        spec["tuning"][name] = value;
    }
    spec["limits"]["ack_timeout_ms"] = json!(20_000);
    spec
}

fn protected(lab: &Lab, change: impl Fn(&mut Value)) -> (Engine, Engine, GuestClocks) {
    let start = |node| {
        let mut spec = watching(lab, node);
        change(&mut spec);
        Engine::start(&spec)
    };
    let first = start(1);
    first.promote("cold", 1).expect("cold");
    // Boot unprotected. At this checkpoint rate, booting would take over a minute.
    let clocks = GuestClocks::watch();
    let second = start(2);
    first.wait_state("protected");
    (first, second, clocks)
}

/// Measures guest time over `OBSERVED`. Asserts that the guest was paused for at least `BUSY_PERCENT`.
fn measure_under_load(first: &Engine, clocks: &mut GuestClocks) -> Elapsed {
    let checkpoints = || first.status()["checkpoints"].as_u64().expect("a count");
    let (before, checkpoints_before) = (clocks.read_precisely(), checkpoints());
    let mut shares: Vec<u64> = (0..OBSERVED.as_secs())
        .map(|_| {
            thread::sleep(Duration::from_secs(1));
            first.status()["paused_percent"].as_u64().expect("a share")
        })
        .collect();
    let after = clocks.read_precisely();
    let passed = after.since(&before);
    let status = first.status();
    println!(
        "{} checkpoints, {shares:?}% paused: {passed:?}, {}",
        checkpoints() - checkpoints_before,
        after.clocksource
    );
    passed.assert_kept_up(OBSERVED / 100);
    // Linux also gives up the TSC if a busy host delays two readings of the HPET in a row. That is no skew.
    assert!(
        after.clocksource == before.clocksource
            || (first.console().lines())
                .any(|line| line.contains("read-back delay") && line.contains("marking unstable")),
        "the clocksource changed"
    );
    assert_eq!(status["guest_lag_ms"], 0);
    shares.sort_unstable();
    assert!(shares[shares.len() / 2] >= BUSY_PERCENT);
    passed
}

#[test]
fn a_guest_that_is_paused_half_of_the_time_keeps_up_with_its_host() {
    in_guest_lab(|lab| {
        let proxy = Proxy::before(2);
        let (first, _second, _) = protected(lab, |spec| {
            if spec["node"] == "n1" {
                spec["peers"] = proxied_spec(lab, 1)["peers"].take();
            }
        });
        let mut clocks = GuestClocks::watch_tsc();
        // The guest stays paused until each ack. A slow link therefore gives long pauses on a host of any speed.
        proxy.rate_limit(100 << 10);
        first.wait_status("busy", |status| {
            status["paused_percent"].as_u64() >= Some(BUSY_PERCENT)
        });
        let passed = measure_under_load(&first, &mut clocks);
        proxy.clear_rate_limit();

        // With few checkpoints the TSC has the same rate.
        let quiet = json!({"sync_mode": "event", "commit": "pipelined"});
        let configured = first.command(json!({"command": "configure", "tuning": quiet}));
        configured.expect("configure");
        let before = clocks.read();
        thread::sleep(Duration::from_secs(5));
        let free = clocks.read().since(&before);
        let ratio = passed.ticks_per_second() / free.ticks_per_second();
        assert!((0.99..=1.01).contains(&ratio), "{passed:?} {free:?}");
    });
}

#[test]
fn guest_clock_catches_up_after_a_long_pause() {
    in_guest_lab(|lab| {
        let (first, second, mut clocks) = protected(lab, |_| {});
        let before = clocks.read();
        second.signal(Signal::STOP);
        first.wait_status("paused for its ack", |status| status["guest"] == "paused");
        thread::sleep(Duration::from_secs(3));
        second.signal(Signal::CONT);
        let passed = clocks.read().since(&before);
        passed.assert_kept_up(RESUME_TOLERANCE);
        assert!(passed.monotonic >= Duration::from_secs(3));
        assert_eq!(first.status()["guest_lag_ms"], 0);
    });
}

#[test]
fn guest_clock_catches_up_after_promotion_with_two_vcpus() {
    in_guest_lab(|lab| {
        // With two vCPUs, Linux selects another clocksource unless the TSC is known to be synchronized.
        let two = |spec: &mut Value| spec["machine"]["vcpus"] = json!(2);
        let (first, second, mut clocks) = protected(lab, two);
        let before = clocks.read();
        first.kill();
        thread::sleep(Duration::from_secs(3));
        assert_eq!(second.status()["guest_lag_ms"], Value::Null);
        second.promote("hot", 2).expect("hot");
        let after = clocks.read();
        after.since(&before).assert_kept_up(RESUME_TOLERANCE);
        assert_eq!(
            after.clocksource, before.clocksource,
            "the clocksource changed"
        );
        println!("{}", after.clocksource);
        assert_eq!(second.logged("promoted", "host_clocks_agree"), true);
        second.wait_status("guest lag is reported", |status| {
            status["guest_lag_ms"] == 0
        });

        // A planned switchover back.
        let mut spec = watching(lab, 1);
        two(&mut spec);
        let first = Engine::start(&spec);
        second.wait_state("protected");
        let before = clocks.read();
        let demoted = second.command(json!({"command": "demote", "timeout_ms": 60_000}));
        assert_eq!(demoted.expect("demote")["demoted"], "handed-over");
        first.wait_state("handed-over");
        thread::sleep(Duration::from_secs(1));
        first.promote("hot", 3).expect("hot");
        clocks
            .read()
            .since(&before)
            .assert_kept_up(RESUME_TOLERANCE);
    });
}

#[test]
fn catch_up_is_limited_and_the_remaining_lag_survives_failover() {
    in_guest_lab(|lab| {
        let bounded = |spec: &mut Value| spec["limits"]["time_catch_up_max_ms"] = json!(1500);
        let (first, second, mut clocks) = protected(lab, bounded);
        let lag_ms = |engine: &Engine| {
            let status = engine.wait_status("guest lag is reported", |status| {
                status["guest_lag_ms"].is_u64()
            });
            status["guest_lag_ms"]
                .as_u64()
                .expect("guest lag is reported")
        };
        // On a busy host, an earlier pause may already have exceeded the limit.
        let lag_before = lag_ms(&first);
        let before = clocks.read();
        first.kill();
        thread::sleep(Duration::from_secs(5));
        second.promote("hot", 2).expect("hot");
        let after = clocks.read();
        let lag = lag_ms(&second);
        let gained = Duration::from_millis(lag - lag_before);
        assert!(gained >= Duration::from_millis(3400), "{gained:?}");
        let mut passed = after.since(&before);
        passed.monotonic += gained;
        passed.realtime += gained;
        passed.assert_kept_up(RESUME_TOLERANCE);

        // The next primary inherits the lag.
        let mut spec = watching(lab, 1);
        bounded(&mut spec);
        let first = Engine::start(&spec);
        second.wait_state("protected");
        clocks.read();
        second.kill();
        first.promote("hot", 3).expect("hot");
        clocks.read();
        assert!(lag_ms(&first) >= lag);
    });
}
