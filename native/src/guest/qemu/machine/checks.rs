//! Checks that a machine can be replicated, before its guest runs.

use serde_json::Value;

use crate::guest::dirty::Layout;
use crate::guest::error::GuestError;
use crate::guest::qemu::machine::identity;
use crate::guest::qemu::machine::ram_blocks::{self, Own};
use crate::guest::qemu::monitor::Monitor;
use crate::guest::stores::is_flash;
use crate::spec::Machine;
use crate::sys::memory::MemoryFile;

/// Checks that QEMU can save the state of every device.
///
/// # Errors
/// [`GuestError::NotMigratable`] if QEMU reports a migration blocker.
pub(crate) fn state(monitor: &mut Monitor) -> Result<(), GuestError> {
    let answer = monitor.execute("query-migrate", &Value::Null)?;
    match answer["blocked-reasons"].as_array() {
        Some(reasons) if !reasons.is_empty() => {
            let reasons: Vec<&str> = reasons.iter().filter_map(Value::as_str).collect();
            Err(GuestError::NotMigratable(reasons.join("; ")))
        }
        _ => Ok(()),
    }
}

/// Checks that all mutable memory is replicated. A replica contains only `file` and the device state.
///
/// # Errors
/// A [`GuestError`] that names the memory.
pub(crate) fn memory(
    monitor: &mut Monitor,
    machine: &Machine,
    file: &MemoryFile,
    pid: u32,
    kvm_mapping: Option<u64>,
    synic_pages: usize,
) -> Result<(), GuestError> {
    let list = identity::hmp(monitor, "info ramblock")?;
    let blocks = ram_blocks::parse(list.as_str().unwrap_or_default())?;
    let pci = monitor.execute("query-pci", &Value::Null)?;
    let own = Own {
        ram: machine.ram_bytes() as u64,
        video: machine.video_bytes() as u64,
        nvram: machine.disks.iter().any(is_flash),
        tpm: machine.has_tpm(),
        synic_pages,
    };
    ram_blocks::check(&blocks, own, &pci)?;
    // The block list does not prove that `file` backs the blocks.
    Layout::of(pid, file, kvm_mapping)?;
    Ok(())
}
