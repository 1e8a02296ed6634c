//! The guest's clocks.

use std::time::{Duration, Instant};

/// The time at which a guest state was captured.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CapturedAt {
    /// The capture time on this host's clock.
    pub at: Instant,
    /// Lag of the guest's clocks behind the host's at that time.
    pub lag: Duration,
}

/// Guest clock statistics.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct GuestTime {
    /// Lag behind the host's clocks.
    pub lag: Duration,
    /// Total time for which the guest was paused on this host.
    pub paused: Duration,
}
