//! A Linux guest under KVM moves between the last release and this code, each with its own preload library.

use std::path::Path;

use serde_json::json;

use crate::common::disk::with_replicated_disk;
use crate::common::engine::{Engine, spec};
use crate::common::kvm::{assert_runs_under_kvm, in_kvm_guest_lab};
use crate::common::shell::add_to_cmdline;
use crate::common::skip;
use crate::kvm_guest::Clients;

const RELEASE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../cache/previous-release/0.8.0/dist"
);
const VCPUS: usize = 2;

#[test]
fn guest_moves_and_fails_over_in_both_directions() {
    let release = Path::new(RELEASE);
    if !release.is_dir() {
        return skip("the last release is not built; run `bash test/runner/build.sh last-release`");
    }
    in_kvm_guest_lab(|lab| {
        let [(mut old, old_disk), (mut new, new_disk)] =
            [1, 2].map(|node| with_replicated_disk(spec(lab, node), lab, node));
        for spec in [&mut old, &mut new] {
            spec["machine"]["accel"] = json!("kvm");
            spec["machine"]["vcpus"] = json!(VCPUS);
            add_to_cmdline(spec, "kemari.clock=1");
        }
        let disks = [old_disk, new_disk];
        let start = |node: usize| match node {
            0 => Engine::start_release(release, &old),
            _ => Engine::start(&new),
        };
        // The guest boots faster without a replica.
        let mut primary = start(0);
        primary.promote("cold", 1).expect("cold start");
        let mut clients = Clients::connect();
        let mut secondary = start(1);
        primary.wait_state("protected");

        for (step, is_planned) in [true, true, false, false].into_iter().enumerate() {
            let former = if is_planned {
                let demoted = primary.command(json!({"command": "demote", "timeout_ms": 600_000}));
                assert_eq!(demoted.expect("demote")["demoted"], "handed-over");
                secondary.wait_state("handed-over");
                Some(primary)
            } else {
                primary.kill();
                None
            };
            (secondary.promote("hot", step as u64 + 2)).expect("promote");
            assert_runs_under_kvm(&secondary, VCPUS);
            (primary, secondary) = (secondary, former.unwrap_or_else(|| start(step % 2)));
            primary.wait_state("protected");
            clients.verify(&format!("move {step}"), &disks);
        }
        clients.traffic.finish();
    });
}
