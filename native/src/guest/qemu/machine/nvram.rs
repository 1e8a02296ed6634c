//! Restores the UEFI variables in a QEMU that resumes a replica.
//!
//! QEMU writes each change of the flash chip to the chip's disk before the vCPU continues. At every checkpoint that disk
//! therefore equals the chip, even in the middle of a variable update. The engine copies the disk into the chip at promotion.

use std::fs;
use std::io;

use crate::disk::{Chip, Disks};
use crate::guest::error::{GuestError, call};
use crate::guest::qemu::machine::device_memory::DeviceMemory;
use crate::guest::qemu::machine::ram_blocks::NVRAM_BLOCK;
use crate::guest::qemu::monitor::Monitor;
use crate::guest::stores::is_flash;
use crate::spec::Machine;

/// QEMU maps the firmware directly below this guest address, and the variables directly below the firmware.
const FLASH_END: u64 = 1 << 32;

/// The flash chip's disk, and its memory in a QEMU process.
#[derive(Debug)]
pub(crate) struct Nvram {
    chip: Chip,
    memory: DeviceMemory,
}

impl Nvram {
    /// Locates the memory in a QEMU that has not run yet. Returns `None` if the machine has no variable store.
    pub(crate) fn locate(
        monitor: &mut Monitor,
        pid: u32,
        machine: &Machine,
        disks: &Disks,
    ) -> Result<Option<Self>, GuestError> {
        let number = machine.disks.iter().position(is_flash);
        let Some(chip) = number.and_then(|number| disks.chip(number)) else {
            return Ok(None);
        };
        let served = chip.contents();
        let firmware =
            fs::metadata(&machine.firmware).map_err(call("reading the firmware's size"))?;
        let address = FLASH_END.saturating_sub(firmware.len() + served.len() as u64);
        let memory = DeviceMemory::locate(monitor, pid, (NVRAM_BLOCK, address, served.len()))?;
        let step = "locating the UEFI variables in QEMU's /proc/PID/mem";
        if memory.read().map_err(call(step))? != served {
            let error = io::Error::other("the flash memory differs from its disk");
            return Err(call(step)(error));
        }
        Ok(Some(Self { chip, memory }))
    }

    /// Copies the disk into the chip. The vCPUs must not have run yet.
    pub(crate) fn restore(&self) -> Result<(), GuestError> {
        let written = self.memory.write(&self.chip.contents());
        written.map_err(call("writing the UEFI variables to QEMU's /proc/PID/mem"))
    }
}
