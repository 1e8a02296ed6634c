//! A fencing confirmation lets the primary run unprotected only if it covers the latest peer connection.

use crate::common::client::Traffic;
use crate::common::engine::{CommandError, Engine, protected_pair, proxied_spec, spec};
use crate::common::in_guest_lab;
use crate::common::pair::Pair;
use crate::common::proxy::Proxy;
use rustix::process::Signal;
use serde_json::{Value, json};

fn connections(status: &Value) -> u64 {
    status["peer"]["connections"].as_u64().expect("a count")
}

fn enter_solo(engine: &Engine, generation: u64, connections: u64) -> Result<Value, CommandError> {
    engine.command(
        json!({"command": "enter-solo", "generation": generation, "connections": connections}),
    )
}

fn outdate(engine: &Engine, through: u64) -> Result<Value, CommandError> {
    engine.command(json!({"command": "outdate", "through": through}))
}

#[test]
fn solo_needs_a_current_confirmation_and_an_outdated_replica_stays_outdated() {
    in_guest_lab(|lab| {
        let proxy = Proxy::before(2);
        let second = Engine::start(&spec(lab, 2));
        let first = Engine::start(&proxied_spec(lab, 1));
        first.promote("cold", 1).expect("cold");
        let status = first.wait_state("protected");
        let mut traffic = Traffic::start();
        traffic.wait_progress(20);

        // Both commands are refused while the nodes are connected.
        assert_eq!(
            outdate(&second, 1).expect_err("in use").code,
            "peer-is-primary"
        );
        let early = enter_solo(&first, 2, connections(&status));
        assert_eq!(early.expect_err("protected").code, "peer-not-outdated");

        proxy.cut();
        let status = first.wait_state("frozen");
        second.wait_status("without a link", |status| {
            status["peer"]["connected"] == false
        });
        outdate(&second, 1).expect("outdate the disconnected replica");
        assert_eq!(second.status()["state"], "empty");
        let old = enter_solo(&first, 2, connections(&status) - 1);
        assert_eq!(
            old.expect_err("stale confirmation").code,
            "peer-not-outdated"
        );

        // After the link recovers, the secondary refuses the outdated generation.
        proxy.heal();
        second.wait_status("a refusal", |status| {
            (status["last_error"].as_str())
                .is_some_and(|error| error.contains("is marked outdated on this node"))
        });
        assert_eq!(first.status()["state"], "frozen");

        enter_solo(&first, 2, connections(&status)).expect("enter-solo");
        traffic.wait_progress(20);
        assert_eq!(first.wait_state("protected")["generation"], 2);
        assert_eq!(second.status()["generation"], 2);
        traffic.wait_progress(20);
        traffic.finish();
    });
}

#[test]
fn fencing_confirmation_allows_solo_before_the_link_times_out() {
    in_guest_lab(|lab| {
        let (first, second, mut traffic) = protected_pair(lab);
        let known = connections(&first.status());
        second.signal(Signal::STOP);
        assert_eq!(first.wait_event("peer-silent")["generation"], 1);
        let status = first.status();
        assert_eq!(status["peer"]["silent"], true);
        assert_eq!(status["state"], "protected");

        enter_solo(&first, 2, known).expect("enter-solo");
        assert_eq!(first.status()["generation"], 2);
        traffic.wait_progress(20);
        second.signal(Signal::CONT);
        first.wait_state("protected");
        assert_eq!(first.status()["peer"]["silent"], false);
        traffic.wait_progress(20);
        traffic.finish();
    });
}

#[test]
fn both_sides_report_a_silent_link_before_it_times_out() {
    in_guest_lab(|lab| {
        let proxy = Proxy::before(2);
        let mut pair = Pair::start(&proxied_spec(lab, 1), &spec(lab, 2));
        pair.second.take_events();
        proxy.stall();
        for engine in [&pair.first, &pair.second] {
            assert_eq!(engine.wait_event("peer-silent")["generation"], 1);
        }
        proxy.heal();
        pair.traffic.wait_progress(20);
        pair.second.wait_status("a responsive primary", |status| {
            status["peer"]["connected"] == true && status["peer"]["silent"] == false
        });
        pair.stop();
    });
}

#[test]
fn a_stall_of_both_engines_keeps_the_link() {
    in_guest_lab(|lab| {
        let mut primary = spec(lab, 1);
        primary["limits"]["ack_timeout_ms"] = json!(3000);
        let mut pair = Pair::start(&primary, &spec(lab, 2));
        pair.first.take_events();
        pair.second.suspend();
        pair.first.wait_event("peer-silent");
        pair.first.suspend();
        std::thread::sleep(std::time::Duration::from_secs(4));
        pair.first.signal(Signal::CONT);
        // The primary checks its timeouts before it answers a command.
        outdate(&pair.first, 1).expect_err("a primary has no replica to outdate");
        pair.second.signal(Signal::CONT);
        pair.traffic.wait_progress(20);
        assert_eq!(connections(&pair.first.status()), 1);
        pair.traffic.finish();
    });
}
