//! Finds the periods in which the engine has little work. Returning memory then delays nothing, and few pages fault in again.
//!
//! The measure is CPU time, because it covers checkpoints, initial syncs and disk I/O alike.

use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};

use crate::limits::{QUIET_CPU_TIME, QUIET_PERIOD};

/// The CPU time that this process has used.
pub(super) fn cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default()
}

/// The start of the current period.
#[derive(Debug)]
pub(super) struct QuietDetector {
    began: Instant,
    cpu_time: Duration,
}

impl QuietDetector {
    pub(super) fn new(now: Instant, cpu_time: Duration) -> Self {
        Self {
            began: now,
            cpu_time,
        }
    }

    /// Returns true once at the end of each quiet period.
    pub(super) fn has_ended(&mut self, now: Instant, cpu_time: impl FnOnce() -> Duration) -> bool {
        if now < self.began + QUIET_PERIOD {
            return false;
        }
        let ended = std::mem::replace(self, Self::new(now, cpu_time()));
        self.cpu_time.saturating_sub(ended.cpu_time) <= QUIET_CPU_TIME
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_period_with_little_cpu_time_is_quiet() {
        let start = Instant::now();
        let mut quiet = QuietDetector::new(start, Duration::ZERO);
        let mut sample = |after_s, cpu_ms| {
            quiet.has_ended(start + Duration::from_secs(after_s), || {
                Duration::from_millis(cpu_ms)
            })
        };
        let found = [
            (9, 0),
            (10, 401),
            (19, 401),
            (20, 801),
            (21, 801),
            (30, 801),
        ];
        let found = found.map(|(after_s, cpu_ms)| sample(after_s, cpu_ms));
        assert_eq!(found, [false, false, false, true, false, true]);
    }
}
