//! A Linux guest that is large enough to get the `kvm-log` tracker by default.

use serde_json::json;

use crate::common::kvm::in_kvm_guest_lab;
use crate::heavy::run_scenario;

/// q35 places a third of this RAM above 4 GiB, in a memory slot of its own. Linux allocates from that part first.
const MEMORY_MIB: u64 = 3072;

#[test]
fn writer_on_q35_gets_the_dirty_log_and_survives_a_failover() {
    in_kvm_guest_lab(|lab| {
        let second = run_scenario(lab, 24, &[], |spec| {
            let machine = &mut spec["machine"];
            machine["type"] = json!("pc-q35-7.2");
            machine["memory_mib"] = json!(MEMORY_MIB);
            machine["accel"] = json!("kvm");
            machine["tracker"] = json!("auto");
        });
        assert_eq!(second.status()["tracker"], "kvm-log");
    });
}
