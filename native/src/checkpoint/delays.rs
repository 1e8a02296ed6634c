//! The counters of the time that the secondary or the link has added to the guest's replies.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Why the primary waited for too long.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DelayCause {
    /// The link lost packets.
    Loss,
    /// The link was slower than before.
    Bandwidth,
    /// The secondary did not run.
    Cpu,
    /// The secondary's disks were slower than the primary's.
    Disk,
}

/// The delays since the engine started. Each time is the sum of the delays with that [`DelayCause`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Delays {
    /// The number of delays.
    pub count: u64,
    /// See [`DelayCause::Loss`].
    pub loss_us: u64,
    /// See [`DelayCause::Bandwidth`].
    pub bandwidth_us: u64,
    /// See [`DelayCause::Cpu`].
    pub cpu_us: u64,
    /// See [`DelayCause::Disk`].
    pub disk_us: u64,
}

impl Delays {
    /// Records a delay that has ended, or the rest of it.
    pub fn add(&mut self, cause: DelayCause, delay: Duration) {
        self.count += 1;
        self.add_part(cause, delay);
    }

    /// Records a part of a delay that continues.
    pub fn add_part(&mut self, cause: DelayCause, delay: Duration) {
        *match cause {
            DelayCause::Loss => &mut self.loss_us,
            DelayCause::Bandwidth => &mut self.bandwidth_us,
            DelayCause::Cpu => &mut self.cpu_us,
            DelayCause::Disk => &mut self.disk_us,
        } += u64::try_from(delay.as_micros()).unwrap_or(0);
    }
}
