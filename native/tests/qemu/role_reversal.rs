//! Switchover with role reversal: the old primary keeps its RAM as the new replica.

use serde_json::json;

use crate::common::client::Traffic;
use crate::common::client::guest_command;
use crate::common::engine::{Engine, spec};
use crate::common::pair::Pair;
use crate::common::{Lab, in_guest_lab};

/// Demotes `from`, which keeps the guest as the replica of this generation.
fn swap(from: &Engine, to: &Engine, generation: u64) {
    let command = json!({"command": "demote", "timeout_ms": 60_000, "swap_generation": generation});
    assert_eq!(from.command(command).expect("demote")["demoted"], "swapped");
    let kept = from.status();
    assert_eq!(kept["state"], "in-sync", "{kept}");
    assert_eq!(kept["generation"], generation, "{kept}");
    let given = to.wait_state("handed-over");
    assert_eq!(given["swap_generation"], generation, "{given}");
}

fn start(lab: &Lab) -> (Engine, Engine, Traffic) {
    let pair = Pair::start(&spec(lab, 1), &spec(lab, 2));
    (pair.first, pair.second, pair.traffic)
}

#[test]
fn role_reversal_keeps_the_guest_protected_without_a_resync() {
    in_guest_lab(|lab| {
        let (first, second, mut traffic) = start(lab);
        let (mut from, mut to) = (first, second);
        for generation in 2..5 {
            let initial_syncs = to.log_count("starting initial sync");
            swap(&from, &to, generation);
            let refusal = to
                .promote("hot", generation + 1)
                .expect_err("wrong generation");
            assert_eq!(refusal.code, "stale-generation");
            to.promote("hot", generation).expect("hot");
            assert_eq!(to.status()["state"], "protected");
            traffic.wait_progress(100);
            // Even a high dirty rate causes no new initial sync.
            guest_command("dirty 3000", true);
            traffic.wait_progress(100);
            assert_eq!(to.log_count("starting initial sync"), initial_syncs);
            assert_eq!(to.status()["state"], "protected");
            assert_eq!(from.log_count("dirty-page tracking failed"), 0);
            (from, to) = (to, from);
        }
        // The replica is still valid for a failover.
        from.kill();
        to.promote("hot", 9).expect("hot");
        traffic.wait_progress(100);
        traffic.finish();
        to.stop();
    });
}

#[test]
fn a_switchover_completes_if_its_generation_is_already_in_use() {
    in_guest_lab(|lab| {
        let (first, second, mut traffic) = start(lab);
        // A primary that loses the link during the demotion begins the generation that the command names.
        let generation = first.status()["generation"].clone();
        let demote =
            json!({"command": "demote", "timeout_ms": 60_000, "swap_generation": generation});
        let reply = first.command(demote).expect("demote");
        assert_eq!(reply["demoted"], "handed-over");
        second.promote("hot", 2).expect("hot");
        traffic.wait_progress(100);
        traffic.finish();
        first.stop();
        second.stop();
    });
}

#[test]
fn source_resumes_the_guest_if_the_target_dies_before_promotion() {
    in_guest_lab(|lab| {
        let (first, second, mut traffic) = start(lab);
        guest_command("dirty 3000", true);
        swap(&first, &second, 2);
        second.kill();
        first.wait_status("disconnected", |status| {
            status["peer"]["connected"] == false
        });
        first.promote("hot", 3).expect("hot");
        traffic.wait_progress(100);
        traffic.finish();
        first.stop();
    });
}

#[test]
fn target_runs_unprotected_if_the_source_stops_before_promotion() {
    in_guest_lab(|lab| {
        let (first, second, mut traffic) = start(lab);
        swap(&first, &second, 2);
        first.stop();
        second.wait_status("role reversal is cancelled", |status| {
            status["swap_generation"].is_null()
        });
        second.promote("hot", 2).expect("hot");
        assert_eq!(second.status()["state"], "solo");
        traffic.wait_progress(100);
        traffic.finish();
        second.stop();
    });
}
