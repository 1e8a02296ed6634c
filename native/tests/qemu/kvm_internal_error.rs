//! A KVM internal error causes a failover to the last good checkpoint.

use std::os::unix::fs::FileExt;

use crate::common::engine::{Engine, plain};
use crate::common::kvm::in_kvm_guest_lab;
use crate::kvm::firmware::{self, COMMAND, Command, ram_file};

#[test]
fn primary_exits_and_the_replica_can_be_promoted() {
    in_kvm_guest_lab(|lab| {
        let [mut first, second] = [1, 2].map(|node| {
            let mut spec = firmware::spec(lab, node);
            spec["machine"]["accel"] = "kvm".into();
            // Keep the initial sync short, because the host VM is slow.
            spec["machine"]["memory_mib"] = 16.into();
            Engine::start(&plain(spec))
        });
        first.promote("cold", 1).expect("cold start");
        first.wait_state("protected");
        let command = [Command::FailEmulation as u8];
        let written = ram_file(first.qemu_pid()).write_all_at(&command, COMMAND as u64);
        written.expect("send the command");
        assert_eq!(first.wait_exit().code(), Some(4));
        assert!(first.last_line().contains("KVM internal error"));
        second.promote("hot", 2).expect("promote");
    });
}
