//! The sync link with `rdma`.

mod host_vm;
mod soft_roce;

use serde_json::{Value, json};

use crate::common::engine::{Engine, spec};
use crate::common::in_guest_lab;
use crate::common::pair::Pair;

/// Applies `rdma`, and the other link settings of `spec`.
fn set_rdma(engine: &Engine, spec: &Value, rdma: bool) {
    let link = json!({
        "listen": spec["listen"], "peers": spec["peers"], "transport": spec["transport"],
        "rdma": rdma, "key_replaced": false,
    });
    (engine.command(json!({"command": "set-link", "link": link}))).expect("set-link");
}

/// Waits until the status reports TCP, with a reason that contains `cause`.
fn wait_fallback(engine: &Engine, cause: &str) {
    let status = engine.wait_status(cause, |status| {
        (status["rdma"]["reason"].as_str()).is_some_and(|reason| reason.contains(cause))
    });
    assert_eq!(status["rdma"]["active"], false);
}

/// The reason depends on whether this machine's kernel has SMC.
#[test]
fn link_without_an_rdma_device_reports_its_fallback_and_survives_a_reload_and_a_failover() {
    in_guest_lab(|lab| {
        let specs = [1, 2].map(|node| spec(lab, node));
        let Pair {
            first,
            second,
            mut traffic,
        } = Pair::start(&specs[0], &specs[1]);
        assert_eq!(first.status()["rdma"], Value::Null);
        set_rdma(&second, &specs[1], true);
        wait_fallback(&second, "established without rdma");
        set_rdma(&first, &specs[0], true);
        for engine in [&first, &second] {
            wait_fallback(engine, "SMC");
        }
        traffic.wait_progress(20);
        first.kill();
        second.promote("hot", 2).expect("hot");
        assert_eq!(second.status()["rdma"], Value::Null);
        traffic.wait_progress(20);
        traffic.finish();
    });
}
