//! The long epochs and the small buffers of an idle guest.

use crate::common::client::guest_command;
use crate::common::disk::{WriteVerifier, store, with_disk, with_replicated_disk};
use crate::common::engine::{Engine, spec};
use crate::common::{eventually, in_guest_lab};
use kemari_engine::checkpoint::ScrubPace;
use serde_json::{Value, json};

const IDLE_AGE_MS: u64 = 2000;

fn restart_statistics(engine: &Engine) {
    engine
        .command(json!({"command": "restart-statistics"}))
        .expect("restart");
}

fn has_idle_epoch(status: &Value) -> bool {
    status["epoch_us"]["max"].as_u64() >= Some(IDLE_AGE_MS * 900)
}

#[test]
fn only_an_idle_guest_has_long_epochs_and_it_survives_a_failover() {
    in_guest_lab(|lab| {
        let store = store(lab);
        let [first, second] = [1, 2].map(|node| {
            let mut spec = with_disk(spec(lab, node), &store);
            spec["limits"]["idle_epoch_age_ms"] = json!(IDLE_AGE_MS);
            Engine::start(&spec)
        });
        first.promote("cold", 1).expect("cold");
        first.wait_state("protected");
        let mut verifier = WriteVerifier::open();
        verifier.write(10);
        restart_statistics(&first);
        first.wait_status("an idle epoch", has_idle_epoch);

        // The guest writes memory without any output.
        guest_command("dirty 20000", true);
        restart_statistics(&first);
        let before = first.status()["checkpoints"].as_u64().expect("a count");
        // These epochs together last longer than the guest needs to become idle.
        let busy = first.wait_status("many epochs later", |status| {
            status["checkpoints"].as_u64() >= Some(before + 60)
        });
        assert!(!has_idle_epoch(&busy), "{busy}");

        guest_command("dirty 0", true);
        verifier.write(10);
        first.wait_status("another idle epoch", has_idle_epoch);
        first.kill();
        second.promote("hot", 2).expect("hot");
        verifier.check();
    });
}

#[test]
fn idle_pair_returns_the_memory_of_a_burst_and_survives_a_failover() {
    const IDLE_PAIR_MAX_MIB: u64 = 32;
    in_guest_lab(|lab| {
        let [first, second] = [1, 2].map(|node| {
            let (mut spec, _) = with_replicated_disk(spec(lab, node), lab, node);
            spec["machine"]["memory_mib"] = json!(192);
            spec["limits"]["idle_epoch_age_ms"] = json!(1000);
            spec["limits"]["ack_timeout_ms"] = json!(10_000);
            // The fast scrub of the other tests would keep the engines busy.
            Engine::start_with(&spec, &[(ScrubPace::VARIABLE, "1")])
        });
        let private_mib = || (first.private_kib() + second.private_kib()) >> 10;
        first.promote("cold", 1).expect("cold");
        first.wait_state("protected");
        let mut verifier = WriteVerifier::open();
        verifier.write(10);
        assert_eq!(guest_command("pool 48", true).trim(), "pool 48");
        eventually("a burst enlarges the buffers", || {
            guest_command("touch 48 12000", true);
            (private_mib() > IDLE_PAIR_MAX_MIB + 8).then_some(())
        });
        eventually("the idle engines return their memory", || {
            (private_mib() < IDLE_PAIR_MAX_MIB).then_some(())
        });

        guest_command("touch 48 12000", true);
        verifier.write(10);
        assert_eq!(first.status()["state"], "protected");
        first.kill();
        second.promote("hot", 2).expect("hot");
        assert_eq!(guest_command("verify", true).trim(), "verify 1");
        verifier.check();
    });
}
