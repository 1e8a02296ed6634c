//! Long epochs of an idle guest.

use crate::common::client::guest_command;
use crate::common::disk::{WriteVerifier, store, with_disk};
use crate::common::engine::{Engine, spec};
use crate::common::in_guest_lab;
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
