//! Changing the sync and commit modes while the guest runs.

use crate::common::client::{Flood, Traffic};
use crate::common::engine::{Engine, protected_pair_of, proxied_spec, spec};
use crate::common::proxy::Proxy;
use crate::common::{eventually, in_guest_lab};
use serde_json::{Value, json};

fn configure(engine: &Engine, tuning: &Value) -> Value {
    let mut ok = engine
        .command(json!({"command": "configure", "tuning": tuning}))
        .expect("configure");
    ok["configured"].take()
}

/// One connection through every mode, a failover and a new replica.
fn every_mode(tracker: &str) {
    in_guest_lab(|lab| {
        let of = |number| {
            let mut spec = spec(lab, number);
            spec["machine"]["tracker"] = json!(tracker);
            spec
        };
        let (first, second, mut traffic) = protected_pair_of([of(1), of(2)]);
        for sync_mode in ["event", "interval", "adaptive"] {
            for commit in ["sync", "pipelined"] {
                let wanted = json!({"sync_mode": sync_mode, "commit": commit, "interval_ms": 10});
                let tuning = configure(&first, &wanted);
                assert_eq!(
                    (&tuning["sync_mode"], &tuning["commit"]),
                    (&json!(sync_mode), &json!(commit))
                );
                assert_eq!(first.status()["tuning"], tuning);
                traffic.wait_progress(40);
            }
        }
        let before = first.status()["tuning"].clone();
        let refused = first
            .command(
                json!({"command": "configure", "tuning": {"commit": "sync", "interval_ms": 0}}),
            )
            .expect_err("out of bounds");
        assert_eq!(refused.code, "bad-request");
        assert_eq!(first.status()["tuning"], before);

        // A secondary keeps its tuning and applies it after promotion.
        let tuning = configure(&second, &json!({"sync_mode": "event", "commit": "sync"}));
        first.kill();
        second.wait_state("in-sync");
        second.promote("hot", 2).expect("hot");
        assert_eq!(second.status()["tuning"], tuning);
        let _again = Engine::start(&of(1));
        second.wait_state("protected");
        traffic.wait_progress(40);
        traffic.finish();
    });
}

#[test]
fn connection_survives_every_mode_with_the_default_tracker() {
    every_mode("auto");
}

#[test]
fn connection_survives_every_mode_with_the_compare_tracker() {
    every_mode("compare");
}

#[test]
fn sync_commit_pauses_the_guest_until_the_ack_even_without_a_link() {
    in_guest_lab(|lab| {
        let proxy = Proxy::before(2);
        let second = Engine::start(&spec(lab, 2));
        let mut long_timeout = proxied_spec(lab, 1);
        long_timeout["limits"]["ack_timeout_ms"] = json!(20_000);
        let first = Engine::start(&long_timeout);
        first.promote("cold", 1).expect("cold");
        first.wait_state("protected");
        let mut traffic = Traffic::start();
        // The new commit mode must apply to the running guest.
        configure(&first, &json!({"commit": "sync"}));
        traffic.wait_progress(40);

        proxy.withhold_acks(0);
        first.wait_status("paused for its ack", |status| {
            status["state"] == "protected" && status["guest"] == "paused"
        });
        // The guest stays paused after the link fails.
        proxy.cut();
        let paused = |status: &Value| {
            status["state"] == "frozen"
                && status["guest"] == "paused"
                && status["paused_for"] == "ack"
        };
        first.wait_status("frozen and paused", paused);
        proxy.heal();
        first.wait_state("protected");
        traffic.wait_progress(40);

        // Link loss also pauses a guest with no pending ack. Switching to pipelined commit resumes it.
        proxy.cut();
        first.wait_status("frozen and paused", paused);
        configure(&first, &json!({"commit": "pipelined"}));
        first.wait_status("frozen and running", |status| {
            status["state"] == "frozen" && status["guest"] == "running"
        });
        configure(&first, &json!({"commit": "sync"}));
        first.wait_status("frozen and paused", paused);
        proxy.heal();
        first.wait_state("protected");
        traffic.wait_progress(40);
        traffic.finish();
        assert_eq!(second.status()["state"], "in-sync");
    });
}

/// Waits until the guest's retransmissions accumulate in the output buffer without triggering a checkpoint.
fn wait_for_buffered_output(engine: &Engine) {
    let (mut checkpoints, mut held, mut grown) = (0, 0, 0);
    eventually("output accumulates without a checkpoint", || {
        let status = engine.status();
        let number = |name: &str| status[name].as_u64().expect("a number");
        if number("checkpoints") != checkpoints {
            (checkpoints, held, grown) = (number("checkpoints"), number("held_packets"), 0);
        } else if number("held_packets") > held {
            (held, grown) = (number("held_packets"), grown + 1);
        }
        (grown == 4).then_some(())
    });
}

#[test]
fn sync_mode_changes_apply_to_a_running_guest() {
    in_guest_lab(|lab| {
        // Keep the epoch age limit from triggering checkpoints.
        let with_long_epochs = |mut spec: Value| {
            spec["limits"]["max_epoch_age_ms"] = json!(10_000);
            spec
        };
        let _second = Engine::start(&with_long_epochs(spec(lab, 2)));
        let first = Engine::start(&with_long_epochs(spec(lab, 1)));
        first.promote("cold", 1).expect("cold");
        first.wait_state("protected");
        let mut traffic = Traffic::start();
        for sync_mode in ["event", "adaptive"] {
            traffic.wait_progress(40);
            configure(
                &first,
                &json!({"sync_mode": "interval", "interval_ms": 10_000}),
            );
            wait_for_buffered_output(&first);
            configure(&first, &json!({"sync_mode": sync_mode}));
            // In interval mode, these requests would take minutes.
            traffic.wait_progress(200);
        }
        traffic.finish();
    });
}

#[test]
fn full_output_buffer_triggers_a_checkpoint_before_the_interval() {
    in_guest_lab(|lab| {
        let with_long_epochs = |mut spec: Value| {
            spec["limits"]["hold_bytes"] = json!(65_536);
            spec["limits"]["max_epoch_age_ms"] = json!(10_000);
            spec["tuning"]["sync_mode"] = json!("interval");
            spec["tuning"]["interval_ms"] = json!(10_000);
            spec
        };
        let _second = Engine::start(&with_long_epochs(spec(lab, 2)));
        let first = Engine::start(&with_long_epochs(spec(lab, 1)));
        first.promote("cold", 1).expect("cold");
        first.wait_state("protected");
        // Together, the connections fill the output buffer before any of them needs a TCP ACK.
        let floods: Vec<Flood> = (0..8).map(|_| Flood::start()).collect();
        // This fills the buffer many times. Waiting for the interval each time would exceed the test timeout.
        for flood in &floods {
            flood.wait_progress(200_000);
        }
        configure(&first, &json!({"sync_mode": "event"}));
        for flood in floods {
            flood.settle();
        }
    });
}
