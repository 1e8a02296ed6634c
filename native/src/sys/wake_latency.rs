//! A CPU wake-up latency request. It stays in effect while its file is open.
//!
//! Source: Linux `Documentation/power/pm_qos_interface.rst`, `/dev/cpu_dma_latency`.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};

const DEVICE: &str = "/dev/cpu_dma_latency";
/// No latency constraint (`PM_QOS_CPU_LATENCY_DEFAULT_VALUE`).
pub const ANY_US: i32 = 2_000_000_000;

/// An open latency request.
#[derive(Debug)]
pub struct WakeLatency {
    file: File,
}

impl WakeLatency {
    /// Opens a request without a constraint.
    ///
    /// # Errors
    /// `EACCES` without root privileges, `ENOENT` if the kernel lacks the device.
    pub fn open() -> io::Result<Self> {
        let file = OpenOptions::new().write(true).open(DEVICE)?;
        let request = Self { file };
        request.set(ANY_US)?;
        Ok(request)
    }

    /// Limits the latency to `most_us` microseconds. 0 keeps the CPUs out of all sleep states.
    ///
    /// # Errors
    /// The error from write(2).
    pub fn set(&self, most_us: i32) -> io::Result<()> {
        (&self.file).write_all(&most_us.to_ne_bytes())
    }
}
