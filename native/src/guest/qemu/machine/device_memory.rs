//! Reads and writes a RAM block of a device, which neither guest RAM nor QEMU's device state carries. Each QEMU has its own
//! blocks, so a standby QEMU or a test restore cannot disturb the running guest.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use crate::guest::error::{GuestError, call};
use crate::guest::qemu::machine::identity::hmp;
use crate::guest::qemu::monitor::Monitor;

/// A RAM block in a QEMU process.
#[derive(Debug)]
pub(crate) struct DeviceMemory {
    process_memory: File,
    address: u64,
    bytes: usize,
}

impl DeviceMemory {
    /// Locates `block`, which has `bytes` bytes at `guest_address`, in a QEMU that has not run yet. Also tests write access, so
    /// that a host which denies it fails at start and not at failover.
    pub(crate) fn locate(
        monitor: &mut Monitor,
        pid: u32,
        (block, guest_address, bytes): (&str, u64, usize),
    ) -> Result<Self, GuestError> {
        let reply = hmp(monitor, &format!("gpa2hva {guest_address:#x}"))?;
        Self::open(pid, block, reply.as_str().unwrap_or_default(), bytes)
            .map_err(call("accessing device memory in QEMU's /proc/PID/mem"))
    }

    fn open(pid: u32, block: &str, reply: &str, bytes: usize) -> io::Result<Self> {
        let address = host_address(block, reply)
            .ok_or_else(|| io::Error::other(format!("gpa2hva did not find {block}: {reply:?}")))?;
        let path = format!("/proc/{pid}/mem");
        let memory = Self {
            process_memory: File::options().read(true).write(true).open(path)?,
            address,
            bytes,
        };
        memory.write(&memory.read()?)?;
        Ok(memory)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The vCPUs must be stopped.
    pub(crate) fn read(&self) -> io::Result<Vec<u8>> {
        let mut contents = vec![0; self.bytes];
        (self.process_memory).read_exact_at(&mut contents, self.address)?;
        Ok(contents)
    }

    /// Replaces the whole block. The vCPUs must not have run yet.
    pub(crate) fn write(&self, contents: &[u8]) -> io::Result<()> {
        assert_eq!(contents.len(), self.bytes, "the contents fill the block");
        self.process_memory.write_all_at(contents, self.address)
    }
}

/// Parses the reply to the monitor command `gpa2hva`.
fn host_address(block: &str, reply: &str) -> Option<u64> {
    let (_, digits) = reply.split_once(&format!("({block}) is 0x"))?;
    u64::from_str_radix(digits.trim_end(), 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_address_in_the_named_block_is_accepted() {
        let reply = "Host virtual address for 0xffc00000 (system.flash1) is 0x7f3ce1c00000\r\n";
        assert_eq!(host_address("system.flash1", reply), Some(0x7f3c_e1c0_0000));
        assert_eq!(host_address("system.flash0", reply), None);
        let unmapped = "No memory is mapped at address 0x1";
        assert_eq!(host_address("system.flash1", unmapped), None);
    }
}
