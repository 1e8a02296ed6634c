//! Limits an epoch to the work that the disks can store in a few milliseconds. Performs no I/O.
//!
//! All packets wait for the writeback of their epoch, and so does the next checkpoint. A guest whose writes and flushes
//! complete at once could queue seconds of work for a slow disk. The limits delay the writer instead. They follow the measured
//! time from an ack until both hosts have stored the epoch.
//!
//! A delayed request completes during the next pause, because QEMU drains its I/O there. The engine prefers to delay a flush,
//! because a delayed write would add a flush to the epoch. The pause waits for a slow disk while that disk works on a request.

use std::ops::RangeInclusive;
use std::time::Duration;

/// The work in an epoch.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Load {
    /// Flushes that must complete one after the other.
    pub flushes: u64,
    /// Written data, with a fixed charge for each request.
    pub data_bytes: u64,
    /// Zeroed and discarded ranges.
    pub cleared_bytes: u64,
}

impl Load {
    /// Whether any kind of work has reached its `limit`.
    pub fn reaches(self, limit: Self) -> bool {
        self.flushes >= limit.flushes
            || self.data_bytes >= limit.data_bytes
            || self.cleared_bytes >= limit.cleared_bytes
    }
}

/// The limit for one kind of work.
#[derive(Debug, Clone)]
struct Window {
    limit: u64,
    bounds: RangeInclusive<u64>,
    /// How long the writeback of `limit` should take.
    budget: Duration,
}

impl Window {
    fn record(&mut self, amount: u64, took: Duration) {
        if amount == 0 {
            return;
        }
        let fits = u128::from(amount) * self.budget.as_micros() / took.as_micros().max(1);
        // The request that waits at the limit joins the epoch when QEMU drains its I/O.
        let fits = u64::try_from(fits).unwrap_or(u64::MAX).saturating_sub(1);
        // A small epoch mostly measures fixed costs, so only a slow one lowers the limit.
        let least = if took > self.budget { 0 } else { self.limit };
        self.limit = (fits.max(least)).clamp(*self.bounds.start(), *self.bounds.end());
    }
}

/// The current limits.
#[derive(Debug, Clone)]
pub struct Pace {
    flushes: Window,
    data: Window,
    cleared: Window,
}

impl Default for Pace {
    fn default() -> Self {
        let window = |limit, bounds, budget_ms| Window {
            limit,
            bounds,
            budget: Duration::from_millis(budget_ms),
        };
        Self {
            flushes: window(1, 1..=4096, 10),
            // Bulk work gets more time, because each epoch also costs a flush.
            data: window(16 << 20, 1 << 20..=1 << 30, 50),
            cleared: window(1 << 30, 16 << 20..=16 << 30, 50),
        }
    }
}

impl Pace {
    /// Whether further writes must wait for the next epoch.
    pub fn is_reached(&self, load: Load) -> bool {
        load.reaches(self.limit())
    }

    /// The most work in one epoch.
    pub fn limit(&self) -> Load {
        Load {
            flushes: self.flushes.limit,
            data_bytes: self.data.limit,
            cleared_bytes: self.cleared.limit,
        }
    }

    /// Records that storing an epoch with `load` took `took`.
    pub fn record(&mut self, load: Load, took: Duration) {
        self.flushes.record(load.flushes, took);
        self.data.record(load.data_bytes, took);
        self.cleared.record(load.cleared_bytes, took);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a writer that adds `step` until it must wait, plus one drained request. Returns the last writeback time.
    fn settled(pace: &mut Pace, step: Load, each: Duration) -> Duration {
        let mut took = Duration::ZERO;
        for _ in 0..10 {
            let times = |count: u32| Load {
                flushes: step.flushes * u64::from(count),
                data_bytes: step.data_bytes * u64::from(count),
                cleared_bytes: step.cleared_bytes * u64::from(count),
            };
            let admitted = (0..100_000).find(|count| pace.is_reached(times(*count)));
            let count = admitted.expect("a limit applies") + 1;
            took = each * count;
            pace.record(times(count), took);
        }
        took
    }

    #[test]
    fn writeback_time_follows_the_budget_when_the_disk_changes_speed() {
        let load = |flushes, data_bytes, cleared_bytes| Load {
            flushes,
            data_bytes,
            cleared_bytes,
        };
        for (step, wanted_ms) in [
            (load(1, 8192, 0), 5..=10),
            (load(0, 1 << 20, 0), 45..=60),
            (load(0, 128, 16 << 20), 45..=60),
        ] {
            let mut pace = Pace::default();
            for each_us in [100, 5000, 100] {
                let took = settled(&mut pace, step, Duration::from_micros(each_us));
                assert!(wanted_ms.contains(&took.as_millis()), "{step:?}: {took:?}");
            }
        }
    }

    #[test]
    fn every_epoch_admits_work_however_slow_the_disk_is() {
        let mut pace = Pace::default();
        let load = Load {
            flushes: 1,
            data_bytes: 1,
            cleared_bytes: 1,
        };
        pace.record(load, Duration::from_secs(60));
        assert!(!pace.is_reached(Load { flushes: 0, ..load }));
    }
}
