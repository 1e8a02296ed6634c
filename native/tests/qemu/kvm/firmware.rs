//! A guest that runs only `firmware.s`. It counts PIT ticks, enables kvmclock and executes commands from the test.

use std::arch::global_asm;
use std::fs::{self, File};

use kemari_engine::guest::accel::Accel;
use kemari_engine::guest::qemu::Guest;
use kemari_engine::guest::{AfterSave, Devices, GuestError, RunControl};
use kemari_engine::limits::DEVICE_STATE_MAX_BYTES;
use kemari_engine::support::report::chain;
use serde_json::{Value, json};

use crate::common::engine::bare_spec;
use crate::common::guest::{default_tracker, start};
use crate::common::{Lab, eventually};

/// Guest address of the pending [`Command`].
pub const COMMAND: usize = 0x500;
/// Guest address of the number of PIT interrupts.
pub const TICKS: usize = 0x504;
/// Guest address of the number of boots and wake-ups.
pub const STARTS: usize = 0x508;
/// Guest address of the number of debug exceptions, and of interrupts with [`VECTOR`].
pub const INTERRUPTS: usize = 0x50c;
/// Guest address of a wrong value that one of their handlers has seen, or 0.
pub const ERROR: usize = 0x510;
/// Guest address of a word that [`Command::WriteInShadow`] sets before STI. The interrupt clears it.
pub const IN_SHADOW: usize = 0x514;
/// Guest addresses of the arguments of [`access`].
const ADDRESS: usize = 0x518;
const VALUE: usize = 0x520;
/// A vector for the local APIC.
pub const VECTOR: u64 = 0x40;
/// Guest address of `struct pvclock_vcpu_time_info`.
pub const PVCLOCK: usize = 0x1000;
/// The value that [`Command::Select`] writes.
pub const RTC_INDEX: u8 = 0x5a;

#[derive(Clone, Copy)]
pub enum Command {
    /// Writes the RTC's index register.
    Select = 1,
    /// Clears the RTC's index register and starts the virtio devices in slots 2 and 3.
    StartVirtio,
    /// Stores an x87 register to ROM, which KVM cannot emulate.
    FailEmulation,
    /// Suspends to RAM.
    Suspend,
    /// Single-steps a loop of port writes, and checks DR6 at each trap. Never ends.
    SingleStep,
    /// Executes STI with an interrupt pending, and then writes to another page each time. Never ends.
    WriteInShadow,
    /// See [`access`].
    ReadMsr,
    WriteMsr,
    Read,
    Write,
}

global_asm!(
    include_str!("firmware.s"),
    COMMAND = const COMMAND,
    TICKS = const TICKS,
    STARTS = const STARTS,
    INTERRUPTS = const INTERRUPTS,
    ERROR = const ERROR,
    IN_SHADOW = const IN_SHADOW,
    ADDRESS = const ADDRESS,
    VALUE = const VALUE,
    VECTOR = const VECTOR,
    PVCLOCK = const PVCLOCK,
    RTC_INDEX = const RTC_INDEX,
    SELECT = const Command::Select as u8,
    START_VIRTIO = const Command::StartVirtio as u8,
    FAIL_EMULATION = const Command::FailEmulation as u8,
    SUSPEND = const Command::Suspend as u8,
    SINGLE_STEP = const Command::SingleStep as u8,
    WRITE_IN_SHADOW = const Command::WriteInShadow as u8,
    READ_MSR = const Command::ReadMsr as u8,
    WRITE_MSR = const Command::WriteMsr as u8,
    READ = const Command::Read as u8,
    WRITE = const Command::Write as u8,
    options(att_syntax)
);

// SAFETY: firmware.s defines this symbol as 64 KiB of read-only data.
unsafe extern "C" {
    safe static KEMARI_TEST_FIRMWARE: [u8; 0x10000];
}

/// The specification of a small machine with this firmware.
pub fn spec(lab: &Lab, node: u8) -> Value {
    let path = lab.folder().join(format!("firmware-{node}.bin"));
    fs::write(&path, KEMARI_TEST_FIRMWARE.as_slice()).expect("write the firmware");
    let mut spec = bare_spec(lab, node);
    spec["machine"]["memory_mib"] = json!(64);
    spec["machine"]["firmware"] = json!(path);
    spec
}

/// Starts the guest and waits for its first tick.
pub fn boot(lab: &Lab, spec: &Value, accel: Accel) -> Guest {
    let started = start(lab, spec, accel, default_tracker(accel));
    let (mut guest, _) = started.unwrap_or_else(|error| panic!("{}", chain(&error)));
    guest.resume().expect("resume");
    wait_tick(&guest);
    guest
}

pub fn counter(guest: &Guest, address: usize) -> u32 {
    let mut bytes = [0; 4];
    guest.ram.copy_out(address, &mut bytes);
    u32::from_le_bytes(bytes)
}

/// Waits until the vCPU has run.
pub fn wait_tick(guest: &Guest) {
    let before = counter(guest, TICKS);
    eventually("a PIT tick", || {
        (counter(guest, TICKS) != before).then_some(())
    });
}

/// Returns when the guest has executed `command`, or is about to stop because of it.
pub fn execute(guest: &mut Guest, command: Command) {
    guest.ram.copy_in(COMMAND, &[command as u8]);
    eventually("the firmware executes the command", || {
        (counter(guest, COMMAND) == 0).then_some(())
    });
}

/// Makes the guest read or write an MSR, or four bytes at a physical address. Returns the value.
pub fn access(guest: &mut Guest, command: Command, address: u32, value: u64) -> u64 {
    let mut bytes = value.to_le_bytes();
    guest.ram.copy_in(ADDRESS, &address.to_le_bytes());
    guest.ram.copy_in(VALUE, &bytes);
    execute(guest, command);
    guest.ram.copy_out(VALUE, &mut bytes);
    u64::from_le_bytes(bytes)
}

/// Saves the device state as a checkpoint does. An error means that the engine would not commit it.
pub fn checkpoint(guest: &mut Guest, after: AfterSave) -> Result<Vec<u8>, GuestError> {
    let mut state = vec![0; DEVICE_STATE_MAX_BYTES];
    guest.stop_and_save(after)?;
    guest.end_capture()?;
    let length = guest.read_device_state(&mut state)?;
    guest.confirm_state()?;
    state.truncate(length);
    Ok(state)
}

/// QEMU's name for the run state.
pub fn status(guest: &mut Guest) -> String {
    let reply = guest.monitor.execute("query-status", &Value::Null);
    let reply = reply.expect("QMP reply");
    reply["status"].as_str().expect("a status").to_owned()
}

/// Opens the guest's RAM in the QEMU process `qemu`. Dirty tracking does not see writes to this file.
pub fn ram_file(qemu: u32) -> File {
    let descriptors = fs::read_dir(format!("/proc/{qemu}/fd")).expect("QEMU runs");
    let mut paths = descriptors.map(|entry| entry.expect("a descriptor").path());
    let ram = paths.find(|path| {
        fs::read_link(path).is_ok_and(|target| target.to_string_lossy().contains("kemari-ram"))
    });
    let file = File::options()
        .write(true)
        .open(ram.expect("a RAM descriptor"));
    file.expect("open the RAM")
}
