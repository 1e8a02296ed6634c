//! No checkpoint loses an interrupt. A RAM comparison cannot show that, so these tests load checkpoints and run them.
//!
//! The guest in `interrupts.s` stops for good after one lost interrupt.

use std::arch::global_asm;
use std::fs;
use std::thread;
use std::time::{Duration, Instant};

use kemari_engine::disk::OtherHolders;
use kemari_engine::guest::accel::Accel;
use kemari_engine::guest::dirty::choice::Kind;
use kemari_engine::guest::qemu::Guest;
use kemari_engine::guest::{AfterSave, CapturedAt, Devices, Platform, RunControl, Start};
use kemari_engine::limits::DEVICE_STATE_MAX_BYTES;
use kemari_engine::report::chain;
use serde_json::{Value, json};

use super::firmware::{self, counter};
use super::in_kvm_lab;
use super::starved::Starved;
use crate::common::guest::start_as;
use crate::common::random::Random;
use crate::common::{Lab, wait_timeout};

/// Guest address of the number of completed rounds.
const ROUNDS: usize = 0x500;
/// Guest address of the index into [`STEPS`].
const STEP: usize = 0x504;
/// The interrupts of one round.
const STEPS: [&str; 5] = ["IPI", "APIC timer", "virtio", "RTC", "INIT"];
/// The guest uses no RAM above this address.
const USED_BYTES: usize = 0x10000;

global_asm!(
    include_str!("interrupts.s"),
    ROUNDS = const ROUNDS,
    STEP = const STEP,
    options(att_syntax)
);

// SAFETY: interrupts.s defines this symbol as 64 KiB of read-only data.
unsafe extern "C" {
    safe static KEMARI_INTERRUPT_FIRMWARE: [u8; 0x10000];
}

struct Checkpoint {
    ram: Vec<u8>,
    state: Vec<u8>,
}

fn start(lab: &Lab, how: Start) -> Guest {
    let mut spec = firmware::spec(lab, 1);
    let machine = &mut spec["machine"];
    let path = machine["firmware"].as_str().expect("a path");
    fs::write(path, KEMARI_INTERRUPT_FIRMWARE.as_slice()).expect("write the firmware");
    let image = lab.folder().join("disk.raw");
    fs::write(&image, [0; 4096]).expect("write the disk");
    machine["disks"] = json!([{
        "source": {"kind": "local", "path": image}, "format": "raw", "read_only": false,
        "serial": null, "boot_order": null, "marks": null, "assumed_shared": true,
    }]);
    machine["memory_mib"] = json!(16);
    machine["vcpus"] = json!(3);
    let started = start_as(lab, &spec, &Platform::of(Accel::Kvm, Kind::Compare), how);
    started
        .unwrap_or_else(|error| panic!("{}", chain(&error)))
        .0
}

/// Saves the guest. `at_gate` runs while the guest is paused.
fn save(guest: &mut Guest, after: AfterSave, at_gate: impl FnOnce()) -> Checkpoint {
    let (mut ram, mut state) = (vec![0; USED_BYTES], vec![0; DEVICE_STATE_MAX_BYTES]);
    guest.stop_and_save(after).expect("save");
    guest.ram.copy_out(0, &mut ram);
    at_gate();
    guest.end_capture().expect("release");
    let length = guest.read_device_state(&mut state).expect("a state");
    guest.confirm_state().expect("a complete state");
    let state = state[..length].to_vec();
    Checkpoint { ram, state }
}

/// Boots the guest and takes checkpoints at short intervals. After half of them, vCPU 1 or 2 does not run
/// until the next one has begun.
fn save_with_starved_vcpus(lab: &Lab, count: usize) -> Vec<Checkpoint> {
    let (mut guest, mut random) = (start(lab, Start::Cold), Random::new());
    guest.resume().expect("resume");
    assert_progress(&guest, "the booted guest");
    let vcpus = guest.monitor.execute("query-cpus-fast", &Value::Null);
    let vcpus = vcpus.expect("QMP reply");
    let mut checkpoints = Vec::new();
    let mut starved: Option<Starved> = None;
    for _ in 0..count {
        // The last checkpoint of a switchover leaves the guest paused.
        let after = [AfterSave::Resume, AfterSave::StayPaused][random.below(2)];
        let thread = vcpus[1 + random.below(4)]["thread-id"].as_i64();
        if let Some(starved) = &starved {
            starved.end_after(Duration::from_millis(20));
        }
        checkpoints.push(save(&mut guest, after, || {
            drop(starved.take());
            starved = thread.map(Starved::start);
        }));
        guest.resume().expect("resume");
        thread::sleep(Duration::from_micros(random.below(6000) as u64));
    }
    drop(starved);
    assert_progress(&guest, "the running guest");
    checkpoints
}

/// Asserts that the guest completes the current round and a whole further one.
fn assert_progress(guest: &Guest, what: &str) {
    let (wanted, deadline) = (counter(guest, ROUNDS) + 2, Instant::now() + wait_timeout());
    while counter(guest, ROUNDS) < wanted {
        let step = STEPS[counter(guest, STEP) as usize];
        assert!(
            Instant::now() < deadline,
            "{what} waits for its {step} interrupt or for the RTC"
        );
        thread::sleep(Duration::from_millis(2));
    }
}

fn assert_all_run(lab: &Lab, checkpoints: &[Checkpoint]) {
    for (number, Checkpoint { ram, state }) in checkpoints.iter().enumerate() {
        let mut guest = start(lab, Start::Incoming);
        guest.disks.open(OtherHolders::Live).expect("open the disk");
        guest.ram.copy_in(0, ram);
        let (at, lag) = (Instant::now(), Duration::ZERO);
        guest.load(state, CapturedAt { at, lag }).expect("load");
        guest.resume().expect("resume");
        assert_progress(&guest, &format!("checkpoint {number}"));
    }
}

#[test]
fn every_checkpoint_of_a_guest_with_starved_vcpus_runs() {
    in_kvm_lab(|lab| assert_all_run(lab, &save_with_starved_vcpus(lab, 60)));
}

#[test]
fn a_second_save_of_a_paused_guest_holds_the_interrupts_since_the_first() {
    in_kvm_lab(|lab| {
        let mut guest = start(lab, Start::Cold);
        let mut checkpoints = Vec::new();
        for _ in 0..10 {
            guest.resume().expect("resume");
            assert_progress(&guest, "the resumed guest");
            let first = save(&mut guest, AfterSave::StayPaused, || ());
            // The RTC follows the host's clock, so it ticks during the pause.
            thread::sleep(Duration::from_millis(50));
            let second = save(&mut guest, AfterSave::Resume, || ());
            assert!(first.ram == second.ram, "the paused guest has run");
            assert_eq!(firmware::status(&mut guest), "paused");
            checkpoints.push(second);
        }
        drop(guest);
        assert_all_run(lab, &checkpoints);
    });
}
