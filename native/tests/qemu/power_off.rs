//! Guest power-off that coincides with a host or link failure.

use std::io::Write;

use crate::common::client::{Traffic, connect};
use crate::common::engine::{Engine, proxied_spec};
use crate::common::proxy::{End, Proxy};
use crate::common::{eventually, in_guest_lab};
use serde_json::json;

fn power_off() {
    connect(7000).write_all(b"poweroff\n").expect("send");
}

#[test]
fn powered_off_guest_is_neither_resynced_nor_resumed() {
    in_guest_lab(|lab| {
        let proxy = Proxy::before(2);
        let second = Engine::start(&proxied_spec(lab, 2));
        let first = Engine::start(&proxied_spec(lab, 1));
        first.promote("cold", 1).expect("cold");
        first.wait_state("protected");

        // The secondary discards its replica, but its acknowledgement is lost.
        let initial_syncs = proxy.initial_syncs();
        proxy.withhold_end(End::Acknowledged);
        power_off();
        second.wait_state("empty");
        eventually("the answer is lost", || {
            (proxy.withheld() > 0).then_some(())
        });
        assert_ne!(first.status()["state"], "ended");
        proxy.heal();
        assert_eq!(first.wait_event("guest-ended")["generation"], 1);
        assert_eq!(
            proxy.initial_syncs(),
            initial_syncs,
            "a powered-off guest was resynced"
        );
        first.stop();

        // The secondary has the final checkpoint, but the primary dies before its power-off notification arrives.
        let first = Engine::start(&proxied_spec(lab, 1));
        first.promote("cold", 2).expect("cold");
        first.wait_state("protected");
        let mut traffic = Traffic::start();
        traffic.wait_progress(20);
        traffic.finish();
        proxy.withhold_end(End::Told);
        power_off();
        eventually("the power-off notification is dropped", || {
            (proxy.withheld() > 0).then_some(())
        });
        first.kill();
        assert_eq!(second.wait_state("in-sync")["generation"], 2);
        second.take_events();
        assert_eq!(second.promote("hot", 3).expect("hot")["promoted"], "hot");
        assert_eq!(second.wait_event("guest-ended")["generation"], 3);
        let status = second.status();
        assert_eq!(
            (&status["role"], &status["state"], &status["guest"]),
            (&json!("primary"), &json!("ended"), &json!("ended"))
        );
        second
            .command(json!({"command": "check-guest"}))
            .expect("health check");

        // A cold start works as after any other power-off.
        let demoted = second.command(json!({"command": "demote", "timeout_ms": 5000}));
        assert_eq!(demoted.expect("demote")["demoted"], "discarded");
        second.wait_state("empty");
        second.promote("cold", 4).expect("cold");
        let mut traffic = Traffic::start();
        traffic.wait_progress(20);
        traffic.finish();
        second.stop();
    });
}
