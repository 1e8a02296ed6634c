//! Behavior that is specific to KVM. The guest runs only firmware, because some nested hosts cannot boot a kernel.

mod checkpoints;
mod clocks;
mod dirty_log;
pub mod firmware;
mod interrupts;
pub mod oracle;
mod vcpu_state;
pub mod writer;

use std::io::Write;
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use self::oracle::Oracle;
use crate::common::engine::bare_spec;
use crate::common::guest::{default_tracker, start};
use crate::common::{Lab, in_lab, skip};
use kemari_engine::guest::accel::Accel;
use kemari_engine::guest::dirty::choice::Kind;
use kemari_engine::guest::qemu::Guest;
use kemari_engine::guest::{AfterSave, Devices, RunControl};
use kemari_engine::limits::DEVICE_STATE_MAX_BYTES;
use kemari_engine::selftest::device_state;
use kemari_engine::support::report::chain;
use serde_json::json;

/// Length of each pause.
const PAUSE: Duration = Duration::from_millis(400);
/// Allowed drift between kvmclock and the monotonic clock.
const DRIFT: Duration = Duration::from_millis(20);

/// Checks that plain QEMU starts with KVM. The probe uses no Kemari code, so an engine bug cannot cause a skip.
fn probe_kvm(cpu: &str) -> Result<(), String> {
    let (commands, mut monitor) = std::io::pipe().expect("create a pipe");
    monitor.write_all(b"quit\n").expect("write to the pipe");
    let output = Command::new("qemu-system-x86_64")
        .args("-accel kvm -nodefaults -display none -S -monitor stdio".split(' '))
        .args(["-cpu", cpu])
        .stdin(commands)
        .stdout(Stdio::null())
        .output()
        .expect("failed to run QEMU; install qemu-system-x86");
    if output.status.success() {
        return Ok(());
    }
    let error = String::from_utf8_lossy(&output.stderr);
    Err(format!(
        "QEMU cannot use KVM with the CPU {cpu} on this host: {}",
        error.trim()
    ))
}

fn in_kvm_lab(test: impl FnOnce(&Lab) + Send) {
    in_kvm_lab_with_cpu("qemu64,svm=off", test);
}

/// A kernel can be built without KVM's emulation of Hyper-V.
fn in_hyperv_lab(test: impl FnOnce(&Lab) + Send) {
    in_kvm_lab_with_cpu("qemu64,svm=off,hv-time=on,hv-vpindex=on", test);
}

fn in_kvm_lab_with_cpu(cpu: &str, test: impl FnOnce(&Lab) + Send) {
    match probe_kvm(cpu) {
        Ok(()) => in_lab(test),
        Err(reason) => skip(&reason),
    }
}

fn firmware_guest(lab: &Lab, kind: Kind) -> Guest {
    let mut spec = bare_spec(lab, 1);
    spec["machine"]["memory_mib"] = json!(64);
    match start(lab, &spec, Accel::Kvm, kind) {
        Ok((guest, _)) => guest,
        Err(error) => panic!("failed to start the guest under KVM: {}", chain(&error)),
    }
}

#[test]
fn no_page_that_the_firmware_writes_is_missed() {
    in_kvm_lab(|lab| {
        for kind in [default_tracker(Accel::Kvm), Kind::KvmLog, Kind::Compare] {
            let mut oracle = Oracle::new(firmware_guest(lab, kind));
            oracle.assert_epochs(40);
            oracle.guest.reset().expect("reset");
            oracle.assert_epochs(20);
            let seen = oracle.reported.count();
            println!("{kind:?}: {seen} dirty pages");
            assert!(seen > 0, "the firmware writes");
        }
    });
}

/// On resume, QEMU restores the kvmclock value from the start of the pause. The preload library must advance it.
#[test]
fn kvmclock_advances_while_the_guest_is_paused() {
    in_kvm_lab(|lab| {
        let mut guest = firmware_guest(lab, default_tracker(Accel::Kvm));
        let mut earlier: Option<(Instant, Instant, Duration)> = None;
        for round in 0..4 {
            guest.resume().expect("resume");
            let before = Instant::now();
            guest.pause().expect("pause");
            let clock = kvmclock(&mut guest).expect("kvmclock section in the device state");
            // If the vCPU has not run yet, the save resumes and stops QEMU. QEMU then reads kvmclock again.
            let after = Instant::now();
            if let Some((earlier_before, earlier_after, earlier_clock)) = earlier {
                let passed = clock.checked_sub(earlier_clock).expect("never back");
                println!("round {round}: {passed:?}");
                assert!(passed + DRIFT >= before - earlier_after, "{passed:?}");
                assert!(passed <= after - earlier_before + DRIFT, "{passed:?}");
                assert!(passed >= PAUSE);
            }
            earlier = Some((before, after, clock));
            thread::sleep(PAUSE);
        }
    });
}

/// Reads kvmclock from the saved device state.
fn kvmclock(guest: &mut Guest) -> Option<Duration> {
    let mut state = vec![0; DEVICE_STATE_MAX_BYTES];
    guest.stop_and_save(AfterSave::StayPaused).expect("save");
    guest.end_capture().expect("release");
    let length = guest.read_device_state(&mut state).expect("a state");
    device_state::kvmclock(&state[..length])
}
