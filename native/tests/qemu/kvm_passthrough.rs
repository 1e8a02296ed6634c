//! A Linux guest with `host-passthrough`, the only CPU mode in which QEMU offers it asynchronous page faults by default.

use serde_json::json;

use crate::common::kvm::{add_host_cpu, async_page_fault_interrupts, in_kvm_guest_lab};
use crate::heavy::run_scenario;

/// The CPU also asks for the features explicitly, and for their enforcement.
#[test]
fn guest_has_no_async_page_faults_and_survives_a_failover_under_a_write_load() {
    in_kvm_guest_lab(|lab| {
        let _promoted = run_scenario(lab, 24, &[], |spec| {
            spec["machine"]["accel"] = json!("kvm");
            add_host_cpu(spec, &["kvm-asyncpf-int=on", "kvm-pv-enforce-cpuid=on"]);
        });
        assert_eq!(async_page_fault_interrupts(), None);
    });
}
