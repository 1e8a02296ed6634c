//! A Linux guest under KVM moves between the last release and this code, each with its own preload library.
//!
//! The guest has `host-passthrough`, so it enables asynchronous page faults if the last release boots it.

use std::path::Path;

use serde_json::json;

use crate::common::disk::with_replicated_disk;
use crate::common::engine::{Engine, spec};
use crate::common::kvm::{
    add_host_cpu, assert_runs_under_kvm, async_page_fault_interrupts, in_kvm_guest_lab,
};
use crate::common::shell::add_to_cmdline;
use crate::common::skip;
use crate::kvm_guest::Clients;

const RELEASE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../cache/previous-release/0.8.0/dist"
);
const VCPUS: usize = 2;
/// The nodes that run the last release and this code.
const OLD: usize = 0;
const NEW: usize = 1;

#[test]
fn guest_moves_and_fails_over_in_both_directions() {
    boot_and_move(OLD, &[true, true, false, false]);
}

#[test]
fn guest_that_boots_here_fails_over_to_the_last_release() {
    boot_and_move(NEW, &[false]);
}

/// `moves` says for each move whether it is planned.
fn boot_and_move(boot_node: usize, moves: &[bool]) {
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
            add_host_cpu(spec, &[]);
            add_to_cmdline(spec, "kemari.clock=1");
        }
        let disks = [old_disk, new_disk];
        let start = |turn: usize| match (boot_node + turn) % 2 {
            OLD => Engine::start_release(release, &old),
            _ => Engine::start(&new),
        };
        // The guest boots faster without a replica.
        let mut primary = start(0);
        primary.promote("cold", 1).expect("cold start");
        let mut clients = Clients::connect();
        let mut secondary = start(1);
        primary.wait_state("protected");

        for (step, &is_planned) in moves.iter().enumerate() {
            let before = async_page_fault_interrupts();
            assert_eq!(before.is_some(), boot_node == OLD);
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
            (primary, secondary) = (secondary, former.unwrap_or_else(|| start(step)));
            primary.wait_state("protected");
            clients.verify(&format!("move {step}"), &disks);
            // When QEMU loads the MSRs, KVM wakes every process that waits for a page.
            match (before, async_page_fault_interrupts()) {
                (Some(before), Some(after)) => assert!(after > before, "no wake-up"),
                (before, after) => assert_eq!(before, after),
            }
        }
        clients.traffic.finish();
    });
}
