//! Compare mode under KVM, where each rollback must also reload kvmclock, the TSC, its deadline and the interrupt controllers.

use std::time::{Duration, Instant};

use serde_json::json;

use crate::common::compare::{Client, counter, paws_drops, start_engine, suspend_while_ahead};
use crate::common::disk::{WriteVerifier, stored, with_replicated_disk};
use crate::common::engine::spec;
use crate::common::eventually;
use crate::common::kvm::{
    add_deadline_timer, assert_deadline_timer_fires, assert_runs_under_kvm, in_kvm_guest_lab,
    is_in_host_vm,
};

/// Allowed difference between the time that passes in the guest and on the host.
const CLOCK_TOLERANCE: Duration = Duration::from_millis(250);

#[test]
fn follower_with_two_vcpus_takes_over_with_its_writes_and_the_right_time() {
    in_kvm_guest_lab(|lab| {
        let [(one, _), (two, copy)] = [1, 2].map(|node| {
            let (mut spec, copy) = with_replicated_disk(spec(lab, node), lab, node);
            spec["machine"]["accel"] = json!("kvm");
            spec["machine"]["vcpus"] = json!(2);
            spec["tuning"]["flush"] = json!("memory");
            add_deadline_timer(&mut spec);
            if is_in_host_vm() {
                // A rollback takes seconds there.
                spec["limits"]["max_epoch_age_ms"] = json!(10_000);
            }
            (spec, copy)
        });
        // The guest boots faster without a replica.
        let first = start_engine(one);
        first.promote("cold", 1).expect("cold");
        let (mut client, mut verifier) = (Client::connect(), WriteVerifier::open());
        let second = start_engine(two);
        first.wait_state("protected");
        eventually("a packet matches", || {
            client.count_once();
            (counter(&first, "matched_packets") > 0).then_some(())
        });
        // This reply forces another rollback.
        let asked = Instant::now();
        let before = client.read_clock();
        let answered = Instant::now();
        suspend_while_ahead(&first, &second, || {
            verifier.write(1);
            true
        });
        first.kill();
        let drops = paws_drops();
        second.promote("hot", 2).expect("hot");
        assert_eq!(second.log_count("promoted the follower"), 1);
        assert_runs_under_kvm(&second, 2);

        let least = answered.elapsed();
        let passed = Duration::from_nanos(client.read_clock() - before);
        let most = asked.elapsed();
        assert!(
            least <= passed + CLOCK_TOLERANCE && passed <= most + CLOCK_TOLERANCE,
            "{passed:?} is not between {least:?} and {most:?}"
        );
        client.count_once();
        verifier.check();
        assert_eq!(stored(&copy), verifier.confirmed);
        assert_eq!(paws_drops(), drops);
        assert_deadline_timer_fires(2);
    });
}
