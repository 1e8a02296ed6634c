//! The contents and the cost of a checkpoint under KVM.

use std::fs;

use kemari_engine::guest::accel::Accel;
use kemari_engine::guest::dirty::choice::Kind;
use kemari_engine::guest::qemu::Guest;
use kemari_engine::guest::{AfterSave, Devices, GuestError, RunControl, RunState, Vm};
use kemari_engine::selftest::device_state::rtc_index;
use serde_json::json;

use super::firmware::{self, COMMAND, Command, RTC_INDEX, boot, checkpoint, execute, status};
use super::in_kvm_lab;
use crate::common::eventually;
use crate::common::guest::start;

/// QEMU asks KVM to queue writes to the RTC's index port, and a save does not flush that queue.
#[test]
fn checkpoint_contains_a_write_that_kvm_could_coalesce() {
    in_kvm_lab(|lab| {
        let mut guest = boot(lab, &firmware::spec(lab, 1), Accel::Kvm);
        let mut is_saved = |command| {
            execute(&mut guest, command);
            let state = checkpoint(&mut guest, AfterSave::Resume).expect("checkpoint");
            rtc_index(&state).expect("an RTC section") == RTC_INDEX
        };
        assert!(is_saved(Command::Select), "without a started device");
        assert!(!is_saved(Command::StartVirtio), "overwritten");
        assert!(is_saved(Command::Select), "with a started device");
    });
}

fn eventfds(guest: &Guest) -> usize {
    let descriptors = fs::read_dir(format!("/proc/{}/fd", guest.pid())).expect("descriptors");
    let targets = descriptors.filter_map(|entry| fs::read_link(entry.ok()?.path()).ok());
    targets
        .filter(|target| target.as_os_str() == "anon_inode:[eventfd]")
        .count()
}

/// KVM waits for an SRCU grace period whenever QEMU adds or removes an ioeventfd or an irqfd.
#[test]
fn a_pause_removes_no_ioeventfd_or_guest_notifier() {
    in_kvm_lab(|lab| {
        let image = lab.folder().join("disk.raw");
        fs::write(&image, vec![0; 1 << 20]).expect("write the disk");
        let mut spec = firmware::spec(lab, 1);
        spec["machine"]["disks"] = json!([{
            "source": {"kind": "local", "path": image}, "format": "raw", "read_only": false,
            "serial": null, "boot_order": null, "marks": null, "assumed_shared": true,
        }]);
        let mut guest = boot(lab, &spec, Accel::Kvm);
        execute(&mut guest, Command::StartVirtio);
        let running = eventfds(&guest);
        guest.pause().expect("pause");
        assert_eq!(eventfds(&guest), running);
    });
}

#[test]
fn state_after_an_internal_error_is_not_committed() {
    in_kvm_lab(|lab| {
        for after in [AfterSave::Resume, AfterSave::StayPaused] {
            let mut guest = boot(lab, &firmware::spec(lab, 1), Accel::Kvm);
            checkpoint(&mut guest, AfterSave::Resume).expect("checkpoint");
            execute(&mut guest, Command::FailEmulation);
            eventually("a KVM internal error", || {
                (status(&mut guest) == "internal-error").then_some(())
            });
            // An unprotected guest survives an initial sync that fails in this way, so that the monitor can report it.
            for _ in 0..3 {
                let error = checkpoint(&mut guest, after)
                    .map(drop)
                    .expect_err("refused");
                assert!(error.to_string().contains("KVM internal error"), "{error}");
                guest.abort_save().expect("QEMU answers");
            }
            let broken = RunState::Broken("internal-error".to_owned());
            assert_eq!(guest.run_state().expect("QEMU answers"), broken);
        }
    });
}

/// The checkpoints follow each other so closely that a resume usually discards QEMU's request to stop.
#[test]
fn internal_error_that_coincides_with_a_checkpoint_is_detected() {
    in_kvm_lab(|lab| {
        for _ in 0..10 {
            let mut guest = boot(lab, &firmware::spec(lab, 1), Accel::Kvm);
            checkpoint(&mut guest, AfterSave::Resume).expect("checkpoint");
            guest.ram.copy_in(COMMAND, &[Command::FailEmulation as u8]);
            let error = eventually("a refused checkpoint", || {
                (0..20).find_map(|_| checkpoint(&mut guest, AfterSave::Resume).err())
            });
            assert!(error.to_string().contains("KVM internal error"), "{error}");
        }
    });
}

#[test]
fn suspended_guest_is_woken_before_a_checkpoint() {
    in_kvm_lab(|lab| crate::suspend::check_wake_ups(lab, Accel::Kvm));
}

#[test]
fn a_missing_required_cpu_feature_prevents_the_start() {
    in_kvm_lab(|lab| {
        let mut spec = firmware::spec(lab, 1);
        // No CPU has both AMD's 3DNow! and VIA's PadLock.
        spec["machine"]["cpu"] = json!("qemu64,lahf_lm=on,3dnow=on,xstore=on");
        let mut start = |accel, required: &[&str]| {
            spec["machine"]["required_cpu_features"] = json!(required);
            start(lab, &spec, accel, Kind::Compare).map(drop)
        };
        let all = ["lahf_lm", "3dnow", "xstore"];
        let error = start(Accel::Kvm, &all).expect_err("refused");
        let GuestError::CpuFeatures(missing) = error else {
            panic!("{error}");
        };
        assert!(all[1..].iter().any(|name| missing.contains(name)) && !missing.contains("lahf"));
        start(Accel::Kvm, &all[..1]).expect("the other features are optional");
        start(Accel::Tcg, &all).expect("TCG is exempt");
    });
}
