//! `kemari selftest`: tests this host's kernel, QEMU and accelerator with the guest of `kemari_selftest_guest`.
//!
//! ```text
//!  1. this process ── QEMU                 assumptions.rs, floor.rs, checkpoints.rs and kvm_state.rs use the engine's VM interface
//!  2. client ── bridge ─┬─ engine ── QEMU  pair.rs uses the control sockets of two engine processes
//!                       └─ engine ── QEMU
//! ```
//! [`scatter`] uses the second layout with a large guest.
//!
//! The test injects each [`Fault`] from the outside. An engine that runs a VM contains no code for them.

mod assumptions;
mod checkpoints;
mod client;
pub mod device_state;
mod engine;
mod fault;
pub mod floor;
mod kvm_state;
mod pair;
pub mod ram;
mod results;
pub mod scatter;
mod test_guest;
mod wait;

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;

use kemari_selftest_guest as firmware;
use rustix::process::{Signal, set_parent_process_death_signal};
use uuid::Uuid;

pub use self::fault::Fault;
pub use self::results::{Check, Results, Verdict};
use self::results::{Outcome, Selection};
use self::test_guest::TestGuest;
use crate::guest::dirty::choice;
use crate::guest::{Platform, accel};
use crate::run::first_status;
use crate::spec::{DiskSource, Properties, Spec, TrackerPreference};
use crate::support::alive::Alive;
use crate::sys::namespace;

/// The fewest checkpoints that a slow host loads.
const CHECKPOINTS_MIN: usize = 4;

/// Runs all checks and prints the [`Results`]. `specs` are the specification files of the two engines. The test guest is
/// small, but gets the tracker of a guest with `vm_bytes` of RAM.
///
/// # Errors
/// Fails only if the test cannot be set up. A failed check is part of the results.
pub fn run(specs: [&Path; 2], vm_bytes: usize, fault: Option<Fault>) -> io::Result<()> {
    let mut spec = set_up(specs[0])?;
    if gets_kvm_log(&spec, vm_bytes) {
        spec.machine.tracker = TrackerPreference::KvmLog;
        specs.into_iter().try_for_each(request_kvm_log)?;
    }
    if fault == Some(Fault::NoPreload) {
        // The loader skips a file that is not a library.
        spec.preload.clone_from(&spec.machine.firmware);
    }
    let mut results = Results::default();
    let outcome = select_platform(&spec, &mut results)
        .and_then(|platform| examine_qemu(&spec, &platform, CHECKPOINTS_MIN, fault, &mut results))
        .and_then(|()| pair::run(specs, fault, &mut results));
    results.note(outcome);
    writeln!(io::stdout(), "{}", serde_json::to_string(&results)?)
}

/// [`select_platform`] reports the errors of these choices.
fn gets_kvm_log(spec: &Spec, vm_bytes: usize) -> bool {
    let tracker = (accel::choose(spec.machine.accel).ok())
        .and_then(|it| choice::choose(spec.machine.tracker, it.accel, vm_bytes).ok());
    tracker.is_some_and(|it| it.kind == choice::Kind::KvmLog)
}

/// Changes the specification file of an engine.
fn request_kvm_log(path: &Path) -> io::Result<()> {
    let mut spec: serde_json::Value = serde_json::from_slice(&std::fs::read(path)?)?;
    spec["machine"]["tracker"] = "kvm-log".into();
    std::fs::write(path, spec.to_string())
}

/// Enters a private network, and creates the files of the guest. Returns the specification at `path`.
fn set_up(path: &Path) -> io::Result<Spec> {
    // The engines and each QEMU end with this process in the same way.
    set_parent_process_death_signal(Some(Signal::KILL))?;
    let spec = Spec::read(path).map_err(io::Error::other)?;
    namespace::enter_private_network().map_err(|error| {
        io::Error::other(format!(
            "failed to create a network namespace ({error}): run the test as root, outside a container"
        ))
    })?;
    client::create_network(&spec.machine.interfaces[0])?;
    install(&spec)?;
    Ok(spec)
}

/// Creates the firmware and the first disk of `spec`. Never overwrites a file.
///
/// # Errors
/// Fails if a file exists, or if the first interface or the first disk has no PCI address.
pub fn install(spec: &Spec) -> io::Result<()> {
    let machine = &spec.machine;
    let slot = |properties: &Properties| {
        u8::from_str_radix(properties.get("addr")?.strip_prefix("0x")?, 16).ok()
    };
    let nic_slot = slot(&machine.interfaces[0].properties);
    let disk_slot = (machine.disks.first()).and_then(|disk| slot(&disk.properties));
    let (Some(nic_slot), Some(disk_slot), Some(disk)) = (nic_slot, disk_slot, disk_of(spec)) else {
        return Err(io::Error::other(
            "the specification lacks the test guest's devices: run kemari selftest",
        ));
    };
    for (path, contents) in [
        (&*machine.firmware, firmware::firmware(nic_slot, disk_slot)),
        (disk, firmware::disk()),
    ] {
        let written = File::create_new(path).and_then(|mut file| file.write_all(&contents));
        written.map_err(|error| {
            io::Error::other(format!("failed to create {}: {error}", path.display()))
        })?;
    }
    Ok(())
}

/// The image that the guest uses.
fn disk_of(spec: &Spec) -> Option<&Path> {
    match &spec.machine.disks.first()?.source {
        DiskSource::Local { path } => Some(path),
        _ => None,
    }
}

fn select_platform(spec: &Spec, results: &mut Results) -> Outcome<Platform> {
    let accel = accel::choose(spec.machine.accel).map_err(|why| Check::Start.failure(why))?;
    let tracker = choice::choose(spec.machine.tracker, accel.accel, spec.machine.ram_bytes());
    let platform = Platform {
        accel,
        tracker: tracker.map_err(|why| Check::Tracker.failure(why))?,
        marks: Vec::new(),
        alive: Alive::default(),
    };
    let status = first_status(spec, Uuid::nil(), &platform, 0);
    results.selection = Some(Selection {
        accel: status.accel,
        accel_reason: status.accel_reason,
        tracker: status.tracker,
        tracker_reason: status.tracker_reason,
    });
    Ok(platform)
}

/// The first stage, which needs no engine process. It loads at least `checkpoints_min` checkpoints.
///
/// # Errors
/// A failure that prevents the remaining checks. `results` has the others.
pub fn examine_qemu(
    spec: &Spec,
    platform: &Platform,
    checkpoints_min: usize,
    fault: Option<Fault>,
    results: &mut Results,
) -> Outcome {
    let mut test = TestGuest::boot(spec, platform)?;
    assumptions::check(&mut test, platform, results)?;
    results.figures.floor_us = floor::measure(&mut test)?;
    checkpoints::check(test, spec, platform, checkpoints_min, fault, results)
}
