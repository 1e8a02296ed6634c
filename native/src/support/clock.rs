//! Real and simulated time sources.

use std::time::{Instant, SystemTime};

/// A time source. The data path reads time only through this trait, so that the simulator can control it.
pub trait Clock: Clone {
    /// Monotonic time.
    fn now(&self) -> Instant;

    /// Wall-clock time, for comparison with the timestamps of QMP events.
    fn wall(&self) -> SystemTime;
}

/// The host's clock.
#[derive(Debug, Clone, Copy, Default)]
pub struct HostClock;

impl Clock for HostClock {
    fn now(&self) -> Instant {
        Instant::now()
    }

    fn wall(&self) -> SystemTime {
        SystemTime::now()
    }
}
