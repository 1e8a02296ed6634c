//! The sync link over SMC-R with Soft-RoCE. The suite `rdma` runs these tests.

use serde_json::{Value, json};

use super::soft_roce::{add_enterprise_id, block_roce, carried_bytes, cut, heal, in_roce_lab};
use super::{set_rdma, wait_fallback};
use crate::common::client::{Traffic, connect};
use crate::common::engine::{Engine, spec};

/// Asserts that both engines report SMC-R, and that the next checkpoints cross the network as RoCE and not as TCP.
fn assert_replicates_over_roce(primary: &Engine, secondary: &Engine) {
    for (engine, state) in [(primary, "protected"), (secondary, "in-sync")] {
        engine.wait_status("replication over SMC-R", |status| {
            status["state"] == state && status["rdma"] == json!({"active": true, "reason": null})
        });
    }
    let count = |status: &Value, field: &str| status[field].as_u64().expect("a count");
    let wait_checkpoints = |more| {
        let goal = count(&primary.status(), "checkpoints") + more;
        primary.wait_status("more checkpoints", |status| {
            count(status, "checkpoints") >= goal
        })
    };
    let before = carried_bytes();
    // Skip the checkpoints that were already in flight.
    let start = wait_checkpoints(3);
    let end = wait_checkpoints(5);
    let after = carried_bytes();
    let [roce, tcp] = [0, 1].map(|kind| after[kind] - before[kind]);
    let sent = count(&end, "checkpoint_bytes") - count(&start, "checkpoint_bytes");
    println!("{sent} bytes of checkpoints, {roce} of RoCE, {tcp} of TCP");
    assert!(sent > 0 && roce >= sent && tcp < sent / 10);
}

#[test]
fn connection_survives_a_cut_link_a_role_reversal_and_a_failover() {
    in_roce_lab(|lab| {
        add_enterprise_id();
        let specs = [1, 2].map(|node| {
            let mut spec = spec(lab, node);
            spec["rdma"] = json!(true);
            spec
        });
        // The guest boots faster without a replica.
        let first = Engine::start(&specs[0]);
        first.promote("cold", 1).expect("cold");
        drop(connect(7000));
        let second = Engine::start(&specs[1]);
        first.wait_state("protected");
        let mut traffic = Traffic::start();
        traffic.wait_progress(5);
        assert_replicates_over_roce(&first, &second);

        let initial_syncs = first.log_count("starting initial sync");
        cut();
        assert_eq!(first.wait_state("frozen")["rdma"], Value::Null);
        let answers = traffic.answers();
        second.wait_status("no link", |status| status["peer"]["connected"] == false);
        first.wait_error("cannot reach 10.77.2.2:7900: timed out");
        assert_eq!(traffic.answers(), answers, "output without an ack");
        heal();
        traffic.wait_progress(5);
        assert_replicates_over_roce(&first, &second);
        assert_eq!(first.log_count("starting initial sync"), initial_syncs);

        let demote = json!({"command": "demote", "timeout_ms": 300_000, "swap_generation": 2});
        assert_eq!(first.command(demote).expect("demote")["demoted"], "swapped");
        second.promote("hot", 2).expect("switchover");
        traffic.wait_progress(5);
        assert_replicates_over_roce(&second, &first);

        // A host that loses power does not close its connections.
        cut();
        second.kill();
        first.promote("hot", 3).expect("failover");
        traffic.wait_progress(5);
        traffic.finish();
    });
}

/// Without `rdma`, an engine uses ordinary TCP sockets, as release 0.2.0 does.
#[test]
fn each_fallback_to_tcp_has_its_reason_until_the_cause_is_corrected() {
    in_roce_lab(|lab| {
        let mut specs = [1, 2].map(|node| spec(lab, node));
        specs[1]["rdma"] = json!(true);
        let [first, second] = specs.each_ref().map(Engine::start);
        first.promote("cold", 1).expect("cold");
        assert_eq!(first.wait_state("protected")["rdma"], Value::Null);
        wait_fallback(&second, "the peer does not offer SMC");
        let initial_syncs = first.log_count("starting initial sync");

        set_rdma(&second, &specs[1], false);
        assert_eq!(second.status()["rdma"], Value::Null);
        set_rdma(&first, &specs[0], true);
        wait_fallback(&first, "the peer does not offer SMC");

        // The secondary applies the parameter after the primary, whose supervisor then learns of it.
        set_rdma(&second, &specs[1], true);
        specs[0]["peers"][0]["rdma"] = json!(true);
        set_rdma(&first, &specs[0], true);
        wait_fallback(&first, "this node found no usable RDMA device");
        wait_fallback(&second, "the peer found no usable RDMA device");

        let replace_link = || [false, true].map(|rdma| set_rdma(&first, &specs[0], rdma));
        add_enterprise_id();
        block_roce();
        replace_link();
        for engine in [&first, &second] {
            wait_fallback(engine, "allow UDP port 4791");
        }

        heal();
        replace_link();
        assert_replicates_over_roce(&first, &second);
        assert_eq!(first.log_count("starting initial sync"), initial_syncs);
    });
}
