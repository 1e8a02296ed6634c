//! The guest's write faults, which slow it down after each checkpoint.

use std::time::Duration;

/// The number of write faults and the estimated duration of one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct WriteFaults {
    /// Pages that faulted.
    pub count: u32,
    /// The fault handler's time for one fault. The guest's own delay is not observable, but it scales with this time.
    pub each: Duration,
}

impl WriteFaults {
    /// Returns `pages` faults, and resets that count.
    pub(super) fn take(pages: &mut usize, each: Duration) -> Self {
        let count = u32::try_from(std::mem::take(pages)).unwrap_or(u32::MAX);
        Self { count, each }
    }
}
