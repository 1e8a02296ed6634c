//! No checkpoint loses an interrupt. The first stage of the selftest shows that, and needs a KVM that can run only firmware.

use std::path::Path;

use kemari_engine::guest::Platform;
use kemari_engine::guest::accel::Accel;
use kemari_engine::selftest::{self, Check, Results, Verdict};
use kemari_engine::spec::Spec;
use serde_json::json;

use super::in_kvm_lab;
use crate::common::engine::bare_spec;
use crate::common::guest::default_tracker;
use crate::common::kvm;

#[test]
fn every_checkpoint_of_a_guest_with_starved_vcpus_runs() {
    load_checkpoints("tsc-deadline=off", "one-shot timer", 70);
}

/// A deadline is an absolute TSC value, and each load advances the TSC.
#[test]
fn no_checkpoint_loses_a_tsc_deadline() {
    load_checkpoints("tsc-deadline=on", "TSC-deadline timer", 12);
}

fn load_checkpoints(cpu_flag: &str, timer: &str, count_min: usize) {
    in_kvm_lab(|lab| {
        let mut spec = bare_spec(lab, 1);
        let machine = &mut spec["machine"];
        machine["firmware"] = json!(lab.folder().join("firmware.bin"));
        machine["interfaces"][0]["properties"] = json!({"addr": "0x2"});
        machine["disks"] = json!([{
            "source": {"kind": "local", "path": lab.folder().join("disk.raw")}, "format": "raw",
            "read_only": false, "properties": {"addr": "0x3"},
        }]);
        machine["memory_mib"] = json!(32);
        machine["cpu"] = json!(format!("qemu64,svm=off,vmx=off,{cpu_flag}"));
        machine["vcpus"] = json!(3);
        let spec = Spec::parse(spec.to_string().as_bytes(), Path::new("spec")).expect("valid");
        selftest::install(&spec).expect("create the firmware and the disk");
        let platform = Platform::of(Accel::Kvm, default_tracker(Accel::Kvm));
        let mut results = Results::default();
        selftest::examine_qemu(&spec, &platform, count_min, None, &mut results)
            .expect("no failure");
        // The machine has no video adapter.
        results.checks.remove(&Check::VideoMemory);
        if !kvm::is_required() {
            // A KVM without hardware virtualization may give every guest the host's TSC.
            results.checks.remove(&Check::Tsc);
            // It also emulates real mode, and its emulator lacks the XSAVE instructions.
            results.checks.remove(&Check::KvmState);
        }
        let is_passed = |verdict| matches!(verdict, &Verdict::Passed(_));
        assert!(results.checks.values().all(is_passed), "{results:#?}");
        assert!(results.checks.contains_key(&Check::VcpuState));
        let passed = Verdict::Passed(Some(timer.to_owned()));
        assert_eq!(results.checks[&Check::Interrupts], passed);
    });
}
