//! Under link faults, the secondary applies only complete transactions (I4) and misses no page (I5).

use crate::common::client::{Traffic, guest_command};
use crate::common::engine::{Engine, proxied_spec};
use crate::common::proxy::{Fault, Proxy};
use crate::common::ram::{Ram, switch_over_with_equal_ram};
use crate::common::random::Random;
use crate::common::{eventually, in_guest_lab};
use serde_json::json;

#[test]
fn corrupt_transaction_leaves_the_replica_unchanged_and_loses_no_page() {
    in_guest_lab(|lab| {
        let mut random = Random::new();
        let (to_first, to_second) = (Proxy::before(1), Proxy::before(2));
        let second = Engine::start(&proxied_spec(lab, 2));
        let first = Engine::start(&proxied_spec(lab, 1));
        first.promote("cold", 1).expect("cold");
        first.wait_state("protected");
        let mut traffic = Traffic::start();
        guest_command("dirty 4000", true);
        let faults = [
            Fault::Flip(random.below(1 << 20)),
            Fault::Truncate(random.below(1 << 20)),
            Fault::Cut,
            Fault::Repeat,
            Fault::Lose,
            Fault::Old,
            Fault::Swap,
            Fault::Flip(random.below(64 * 8)),
            Fault::Truncate(1 + random.below(63)),
        ];
        second.take_events();
        let initial_syncs = to_second.initial_syncs();
        for fault in faults {
            traffic.wait_progress(10);
            corrupt(&first, &second, &to_second, &mut random, fault);
        }
        traffic.wait_progress(20);
        assert_eq!(
            to_second.initial_syncs(),
            initial_syncs,
            "unexpected resync"
        );
        let events = second.take_events();
        assert!(
            !events.iter().any(|event| event["state"] == "receiving"),
            "{events:?}"
        );

        let used = switch_over_with_equal_ram(&first, &second, &to_second, 2);
        assert!(used > 8192, "the guest has dirtied pages");
        traffic.wait_progress(20);
        second.wait_state("protected");
        traffic.wait_progress(20);

        // The primary dies during a transaction. The secondary resumes from the last acknowledged epoch.
        to_first.schedule_fault(random.below(5), random.below(3), Fault::Cut);
        let torn = to_first.wait_trapped();
        first.wait_status("the previous epoch is applied", |status| {
            status["epoch"] == torn - 1
        });
        to_first.inject_fault();
        second.kill();
        assert_eq!(first.wait_state("in-sync")["epoch"], torn - 1);
        first.promote("hot", 3).expect("promote");
        traffic.wait_progress(50);
        traffic.finish();
    });
}

#[test]
fn delta_base_mismatch_is_repaired_without_an_initial_sync() {
    in_guest_lab(|lab| {
        let _proxy = Proxy::before(2);
        let uncompressed = |node| {
            let mut spec = proxied_spec(lab, node);
            spec["tuning"]["compression"] = json!("off");
            spec
        };
        let (second, first) = (
            Engine::start(&uncompressed(2)),
            Engine::start(&uncompressed(1)),
        );
        first.promote("cold", 1).expect("cold");
        first.wait_state("protected");
        let mut traffic = Traffic::start();
        traffic.wait_progress(20);
        let before = Ram::of(&second);
        traffic.wait_progress(20);
        let busy = before.differing_pages(&Ram::of(&second));
        assert!(!busy.is_empty(), "the guest writes");
        let (mut first, mut second) = (first, second);
        (first.expects_mismatch, second.expects_mismatch) = (true, true);
        let syncs = first.log_count("starting initial sync");
        for page in busy {
            Ram::corrupt(&second, page);
        }
        eventually("the secondary notices before it acknowledges", || {
            (second.log_count("of the replica does not match the peer's delta base") > 0)
                .then_some(())
        });
        traffic.wait_progress(50);
        first.wait_state("protected");
        assert_ne!(second.status()["ram_mismatches"], 0);
        assert_eq!(first.log_count("starting initial sync"), syncs);
        // The guest has not written to every wrong page again.
        let repaired = first.verify_memory();
        assert_eq!(first.verify_memory(), repaired);
        first.kill();
        second.promote("hot", 2).expect("the replica is whole");
        traffic.wait_progress(50);
        traffic.finish();
    });
}

/// Corrupts one transaction and asserts that the replica is unchanged.
fn corrupt(first: &Engine, second: &Engine, proxy: &Proxy, random: &mut Random, fault: Fault) {
    // Duplicating the commit would still complete the transaction. The first two frames are never the commit.
    let frames = random.below(if fault == Fault::Repeat { 2 } else { 5 });
    println!("{fault:?} after {frames} frames");
    proxy.schedule_fault(random.below(4), frames, fault);
    let epoch = proxy.wait_trapped();
    second.wait_status("the previous epoch is applied", |status| {
        status["epoch"] == epoch - 1
    });
    let before = Ram::of(second);
    proxy.inject_fault();
    let status = second.wait_status("the link is lost", |status| {
        status["peer"]["connected"] == false
    });
    assert_eq!(status["state"], "in-sync");
    assert_eq!(status["epoch"], epoch - 1, "{fault:?}");
    before.assert_equal(&Ram::of(second), "the replica after a corrupt transaction");
    let refusal = second.promote("cold", 9).expect_err("a replica is here");
    assert_eq!(refusal.code, "wrong-role");
    first.wait_state("frozen");
    proxy.heal();
    first.wait_state("protected");
}
