//! The state of a vCPU that QEMU alone would lose or corrupt.

use std::time::{Duration, Instant};

use kemari_engine::guest::accel::Accel;
use kemari_engine::guest::qemu::Guest;
use kemari_engine::guest::{AfterSave, CapturedAt, Devices, Memory, Platform, RunControl, Start};
use kemari_engine::limits::PAGE_BYTES;
use serde_json::{Value, json};

use super::firmware::{
    self, Command, ERROR, IN_SHADOW, INTERRUPTS, VECTOR, access, boot, checkpoint, counter, execute,
};
use super::{in_hyperv_lab, in_kvm_lab};
use crate::common::guest::{default_tracker, start_as};
use crate::common::{Lab, eventually, skip};

/// Each load claims that this much more time has passed since its checkpoint.
const GAP: Duration = Duration::from_secs(5);
/// Allowed difference between the time that passes in the guest and on the host.
const TOLERANCE: Duration = Duration::from_millis(250);

/// Continues the guest in a new QEMU.
fn moved(lab: &Lab, spec: &Value, mut guest: Guest) -> Guest {
    let state = checkpoint(&mut guest, AfterSave::StayPaused).expect("checkpoint");
    let at = Instant::now().checked_sub(GAP).expect("the host's uptime");
    let mut ram = vec![0; guest.pages() * PAGE_BYTES];
    guest.ram.copy_out(0, &mut ram);
    drop(guest);
    let platform = Platform::of(Accel::Kvm, default_tracker(Accel::Kvm));
    let (mut guest, _) = start_as(lab, spec, &platform, Start::Incoming).expect("start");
    guest.ram.copy_in(0, &ram);
    let lag = Duration::ZERO;
    guest.load(&state, CapturedAt { at, lag }).expect("load");
    guest.resume().expect("resume");
    guest
}

/// Asserts that a move advances the guest's `clock` by the time that it claims to take.
fn assert_keeps_time(lab: &Lab, spec: &Value, mut guest: Guest, clock: fn(&mut Guest) -> Duration) {
    let (started, before) = (Instant::now(), clock(&mut guest));
    let after = clock(&mut moved(lab, spec, guest));
    let allowed = GAP..GAP + started.elapsed() + TOLERANCE;
    let is_allowed = (after.checked_sub(before)).is_some_and(|passed| allowed.contains(&passed));
    assert!(is_allowed, "from {before:?} to {after:?} in {allowed:?}");
}

/// QEMU removes a machine type after six years.
fn has_machine_type(name: &str) -> bool {
    let help = std::process::Command::new("/usr/bin/qemu-system-x86_64")
        .args(["-machine", "help"])
        .output()
        .expect("QEMU");
    assert!(help.status.success(), "{help:?}");
    (String::from_utf8_lossy(&help.stdout).split_whitespace()).any(|word| word == name)
}

fn wait_interrupts(guest: &Guest, count: u32) {
    eventually("the guest's handler runs", || {
        (counter(guest, INTERRUPTS) >= count).then_some(())
    });
}

/// KVM completes a port write when QEMU stops the vCPU, so the trap of that instruction is pending at the save.
#[test]
fn a_checkpoint_keeps_dr6_of_a_pending_debug_exception() {
    in_kvm_lab(|lab| {
        let mut guest = boot(lab, &firmware::spec(lab, 1), Accel::Kvm);
        execute(&mut guest, Command::SingleStep);
        for _ in 0..100 {
            checkpoint(&mut guest, AfterSave::Resume).expect("checkpoint");
            wait_interrupts(&guest, counter(&guest, INTERRUPTS) + 2);
            let dr6 = counter(&guest, ERROR);
            assert_eq!(dr6, 0, "the handler read DR6 as {dr6:#x}");
        }
    });
}

fn assert_keeps_hyperv_time(machine_type: &str) {
    if !has_machine_type(machine_type) {
        return skip(&format!("this QEMU has no machine type {machine_type}"));
    }
    in_hyperv_lab(|lab| {
        let mut spec = firmware::spec(lab, 1);
        spec["machine"]["type"] = json!(machine_type);
        spec["machine"]["cpu"] = json!("qemu64,svm=off,kvm=off,hv-time=on");
        assert_keeps_time(lab, &spec, boot(lab, &spec, Accel::Kvm), |guest| {
            Duration::from_nanos(access(guest, Command::ReadMsr, 0x4000_0020, 0) * 100)
        });
    });
}

#[test]
fn a_move_advances_the_hyperv_clock_with_kvmclock_hidden() {
    assert_keeps_hyperv_time("pc-i440fx-7.2");
}

/// With KVM's signature hidden, machine types before 5.2 lack the device.
#[test]
fn a_move_advances_the_hyperv_clock_without_the_kvmclock_device() {
    assert_keeps_hyperv_time("pc-i440fx-5.1");
}

#[test]
fn a_move_keeps_the_interrupt_shadow() {
    in_kvm_lab(|lab| {
        let spec = firmware::spec(lab, 1);
        let mut guest = boot(lab, &spec, Accel::Kvm);
        execute(&mut guest, Command::WriteInShadow);
        for _ in 0..3 {
            eventually("a pause between STI and the interrupt", || {
                guest.resume().expect("resume");
                wait_interrupts(&guest, counter(&guest, INTERRUPTS) + 2);
                guest.pause().expect("pause");
                (counter(&guest, IN_SHADOW) != 0).then_some(())
            });
            assert_eq!(counter(&guest, ERROR), 0, "before the move");
            guest = moved(lab, &spec, guest);
            wait_interrupts(&guest, counter(&guest, INTERRUPTS) + 2);
            assert_eq!(counter(&guest, ERROR), 0, "an interrupt directly after STI");
        }
    });
}

#[test]
fn a_move_advances_a_one_shot_apic_timer() {
    const APIC: u32 = 0xfee0_0000;
    const COUNT: u64 = 0xffff_ffff;
    in_kvm_lab(|lab| {
        let spec = firmware::spec(lab, 1);
        let mut guest = boot(lab, &spec, Accel::Kvm);
        // The divider of 128 makes the timer run for nine minutes.
        for (register, value) in [(0x320, VECTOR), (0x3e0, 0xa), (0x380, COUNT)] {
            access(&mut guest, Command::Write, APIC + register, value);
        }
        assert_keeps_time(lab, &spec, guest, |guest| {
            Duration::from_nanos((COUNT - access(guest, Command::Read, APIC + 0x390, 0)) * 128)
        });
    });
}

#[test]
fn a_move_keeps_cpuid_faulting() {
    in_kvm_lab(|lab| {
        let spec = firmware::spec(lab, 1);
        let mut guest = boot(lab, &spec, Accel::Kvm);
        access(&mut guest, Command::WriteMsr, 0x140, 1);
        let mut guest = moved(lab, &spec, guest);
        assert_eq!(access(&mut guest, Command::ReadMsr, 0x140, 0), 1);
    });
}

/// Two synthetic timers expire. The first fills the message slot, and the second waits for it.
#[test]
fn a_move_keeps_a_timer_message_and_the_timer_that_waits_for_its_slot() {
    const MESSAGES: u32 = 0x2_0000;
    const EVENTS: u32 = 0x2_1000;
    /// The slot of interrupt source 2. A message has its type at offset 0, and the number of its timer at offset 16.
    const SLOT: u32 = MESSAGES + 2 * 256;
    const TIMER_EXPIRED: u64 = 0x8000_0010;
    let message = |guest: &mut Guest| [0, 16].map(|at| access(guest, Command::Read, SLOT + at, 0));
    in_hyperv_lab(|lab| {
        let mut spec = firmware::spec(lab, 1);
        spec["machine"]["cpu"] =
            json!("qemu64,svm=off,hv-time=on,hv-vpindex=on,hv-synic=on,hv-stimer=on");
        let mut guest = boot(lab, &spec, Accel::Kvm);
        for (msr, value) in [
            (0x4000_0080, 1),
            (0x4000_0082, u64::from(EVENTS) + 1),
            (0x4000_0083, u64::from(MESSAGES) + 1),
            (0x4000_0092, VECTOR),
            // The count and the configuration of timers 0 and 1.
            (0x4000_00b1, 1),
            (0x4000_00b0, 0x2_0001),
            (0x4000_00b3, 1),
            (0x4000_00b2, 0x2_0001),
        ] {
            access(&mut guest, Command::WriteMsr, msr, value);
        }
        access(&mut guest, Command::Write, EVENTS + 4092, 0x5a);
        wait_interrupts(&guest, 1);

        let mut guest = moved(lab, &spec, guest);
        assert_eq!(access(&mut guest, Command::Read, EVENTS + 4092, 0), 0x5a);
        assert_eq!(message(&mut guest), [TIMER_EXPIRED, 0]);
        let handled = counter(&guest, INTERRUPTS);
        access(&mut guest, Command::Write, SLOT, 0);
        // End of message.
        access(&mut guest, Command::WriteMsr, 0x4000_0084, 0);
        wait_interrupts(&guest, handled + 1);
        assert_eq!(message(&mut guest), [TIMER_EXPIRED, 1]);

        // A reset must not bring the loaded pages back.
        guest.reset().expect("reset");
        eventually("the guest boots again", || {
            (counter(&guest, firmware::STARTS) == 2).then_some(())
        });
        access(
            &mut guest,
            Command::WriteMsr,
            0x4000_0083,
            u64::from(MESSAGES) + 1,
        );
        assert_eq!(message(&mut guest), [0, 0]);
    });
}
