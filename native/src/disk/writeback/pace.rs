//! Limits an epoch to the work that the link and the disks complete in a few milliseconds. Performs no I/O.
//!
//! All packets wait for the writeback of their epoch, and so does the next checkpoint. A guest whose writes and flushes
//! complete at once could queue seconds of work for a slow link or disk. The limits delay the writer instead. They follow the
//! measured time from an ack until both hosts have stored the epoch. The limit for data also counts the data's time on the
//! link, and counts it twice: a reply waits there for the checkpoint in flight and for its own. The limit omits the round trip and
//! the pages, because less data would not shorten them.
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
    /// How long this work of one epoch should take.
    budget: Duration,
}

impl Window {
    /// The amount that would have taken the budget.
    fn fitting(&self, amount: u64, took: Duration) -> u64 {
        let fits = u128::from(amount) * self.budget.as_micros() / took.as_micros().max(1);
        u64::try_from(fits).unwrap_or(u64::MAX)
    }

    /// Records work that the guest submits one request at a time.
    fn record_serial(&mut self, amount: u64, took: Duration) {
        if amount > 0 {
            // The request that waits at the limit joins the epoch when QEMU drains its I/O.
            self.adopt(self.fitting(amount, took).saturating_sub(1), took);
        }
    }

    /// Records work that the guest queues. Its whole queue joins the epoch when QEMU drains its I/O, so the limit must leave
    /// room for that queue.
    fn record_queued(&mut self, amount: u64, took: Duration) {
        if amount > 0 {
            let fits = self.fitting(amount, took);
            let without_queue = fits.saturating_sub(amount.saturating_sub(self.limit));
            // The guest has already filled the next epoch to the old limit, so a full correction would oscillate.
            let damped = without_queue.midpoint(self.limit).min(fits);
            self.adopt(if amount > self.limit { damped } else { fits }, took);
        }
    }

    fn adopt(&mut self, limit: u64, took: Duration) {
        // A small epoch mostly measures fixed costs, so only a slow one lowers the limit.
        let least = if took > self.budget { 0 } else { self.limit };
        self.limit = (limit.max(least)).clamp(*self.bounds.start(), *self.bounds.end());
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
            // Bulk work gets more time, because each epoch also costs a flush. The first limit suits a link of 1 Gbit/s.
            data: window(4 << 20, 1 << 20..=1 << 30, 50),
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

    /// Records an epoch with `load`. Its data took `sending` on the link, and its writeback took `storing`.
    pub fn record(&mut self, load: Load, sending: Duration, storing: Duration) {
        self.flushes.record_serial(load.flushes, storing);
        self.data
            .record_queued(load.data_bytes, 2 * sending + storing);
        self.cleared.record_queued(load.cleared_bytes, storing);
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
            pace.record(times(count), Duration::ZERO, took);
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
    fn data_follows_the_budget_with_the_link_and_the_queue_of_the_guest() {
        const REQUEST_BYTES: u64 = 64 << 10;
        // 1 Gbit/s and 10 Gbit/s, with disks of 500 MB/s.
        for (link_ns_per_byte, queue) in [(8, 1), (8, 16), (1, 1), (1, 128)] {
            let mut pace = Pace::default();
            // The guest fills an epoch before the engine has measured the previous one.
            let mut admitted = pace.limit().data_bytes;
            for epoch in 0..40 {
                let data_bytes = admitted.next_multiple_of(REQUEST_BYTES) + queue * REQUEST_BYTES;
                let sending = Duration::from_nanos(data_bytes * link_ns_per_byte);
                let storing = Duration::from_nanos(data_bytes * 2);
                admitted = pace.limit().data_bytes;
                let load = Load {
                    data_bytes,
                    ..Load::default()
                };
                pace.record(load, sending, storing);
                let took = 2 * sending + storing;
                assert!(
                    epoch < 16 || (47..=52).contains(&took.as_millis()),
                    "epoch {epoch} took {took:?} with {link_ns_per_byte} ns per byte and {queue} requests"
                );
            }
        }
    }

    #[test]
    fn the_link_does_not_limit_flushes_or_discards() {
        let [near, far] = [0, 500].map(|sending_ms| {
            let mut pace = Pace::default();
            let sending = Duration::from_millis(sending_ms);
            pace.record(pace.limit(), sending, Duration::from_millis(1));
            pace.limit()
        });
        assert_eq!(
            (near.flushes, near.cleared_bytes),
            (far.flushes, far.cleared_bytes)
        );
        assert!(far.data_bytes < near.data_bytes);
    }

    #[test]
    fn every_epoch_admits_work_however_slow_the_disk_is() {
        let mut pace = Pace::default();
        let load = Load {
            flushes: 1,
            data_bytes: 1,
            cleared_bytes: 1,
        };
        pace.record(load, Duration::from_secs(60), Duration::from_secs(60));
        assert!(!pace.is_reached(Load { flushes: 0, ..load }));
    }
}
