//! Restores the UEFI variables in a QEMU that resumes a replica.
//!
//! The flash chip's memory is a RAM block that neither guest RAM nor the device state carries. QEMU writes each change to the
//! chip's disk before the vCPU continues, so at every checkpoint that disk equals the chip, even in the middle of a variable
//! update. The engine copies the disk into the chip at promotion. Each QEMU has its own chip memory, so a standby QEMU or a
//! test restore cannot disturb the running guest.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use serde_json::json;

use crate::guest::error::{GuestError, call};
use crate::guest::qemu::machine::ram_blocks::NVRAM_BLOCK;
use crate::guest::qemu::monitor::Monitor;

/// QEMU maps the firmware directly below this guest address, and the variables directly below the firmware.
const FLASH_END: u64 = 1 << 32;

/// The chip's memory in a QEMU process.
#[derive(Debug)]
pub(crate) struct NvramMemory {
    process_memory: File,
    address: u64,
}

impl NvramMemory {
    /// Locates the memory in a QEMU that has not run yet and has read `served` from the chip's disk. Also tests write access, so
    /// that a host which denies it fails at start and not at failover.
    pub(crate) fn locate(
        monitor: &mut Monitor,
        pid: u32,
        firmware: &Path,
        served: &[u8],
    ) -> Result<Self, GuestError> {
        let firmware = fs::metadata(firmware).map_err(call("reading the firmware's size"))?;
        let guest_address = FLASH_END.saturating_sub(firmware.len() + served.len() as u64);
        let command = json!({"command-line": format!("gpa2hva {guest_address:#x}")});
        let reply = monitor.execute("human-monitor-command", &command)?;
        let memory = Self::open(pid, reply.as_str().unwrap_or_default(), served)
            .map_err(call("locating the UEFI variables in QEMU's /proc/PID/mem"))?;
        memory.write(served)?;
        Ok(memory)
    }

    fn open(pid: u32, reply: &str, served: &[u8]) -> io::Result<Self> {
        let address = host_address(reply)
            .ok_or_else(|| io::Error::other(format!("unexpected reply to gpa2hva: {reply:?}")))?;
        let path = format!("/proc/{pid}/mem");
        let process_memory = File::options().read(true).write(true).open(path)?;
        let mut found = vec![0; served.len()];
        process_memory.read_exact_at(&mut found, address)?;
        if found != served {
            return Err(io::Error::other("the flash memory differs from its disk"));
        }
        Ok(Self {
            process_memory,
            address,
        })
    }

    /// Replaces the chip's contents. The vCPUs must not have run yet.
    pub(crate) fn write(&self, contents: &[u8]) -> Result<(), GuestError> {
        let written = self.process_memory.write_all_at(contents, self.address);
        written.map_err(call("writing the UEFI variables to QEMU's /proc/PID/mem"))
    }
}

/// Parses the reply to the monitor command `gpa2hva`.
fn host_address(reply: &str) -> Option<u64> {
    let (_, digits) = reply.split_once(&format!("({NVRAM_BLOCK}) is 0x"))?;
    u64::from_str_radix(digits.trim_end(), 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_address_in_the_variable_flash_is_accepted() {
        let reply = "Host virtual address for 0xffc00000 (system.flash1) is 0x7f3ce1c00000\r\n";
        assert_eq!(host_address(reply), Some(0x7f3c_e1c0_0000));
        assert_eq!(host_address(&reply.replace("flash1", "flash0")), None);
        assert_eq!(host_address("No memory is mapped at address 0x1"), None);
    }
}
