//! What a fault, a scan and a transition cost on this host. [`super::hotness`] weighs these costs.

use std::time::{Duration, Instant};

use super::hotness::{Prices, REGION_CHUNKS};

/// An estimate rises by at most 1/N per sample.
const RISE_DIVISOR: u32 = 8;
/// The engine can time only its own part of a fault. With the two wake-ups, the guest waits about this many times as long.
const WAIT_FACTOR: u32 = 7;
/// A scan in a pause counts this many times. It stops all vCPUs and delays every reply, whereas a fault delays one vCPU.
const PAUSE_WEIGHT: u32 = 4;
/// Without its faults, a guest would write at most this many times as many pages.
const SPEED_UP_MAX: f64 = 8.0;

/// The usual duration of an operation. It falls at once and rises slowly, because a long sample usually means that the thread
/// was preempted.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Estimate(Duration);

impl Estimate {
    pub(super) fn record(&mut self, sample: Duration) {
        self.0 = if self.0.is_zero() {
            sample
        } else {
            sample.min(self.0 + self.0 / RISE_DIVISOR)
        };
    }

    /// Zero before the first sample.
    pub(super) fn get(self) -> Duration {
        self.0
    }
}

/// The measured times of one tracker.
#[derive(Debug)]
pub(super) struct Costs {
    /// The scan of one region.
    scan: Duration,
    /// The handler's time for one fault.
    fault: Estimate,
    /// The transition of one chunk. The first fault heats its region, which gives the first samples.
    transition: Estimate,
    /// The start of the last collection, and the guest's waits for the handler since then.
    collected_at: Instant,
    waited: Duration,
    /// The time between the last two collections.
    interval: Duration,
    /// The factor by which such waits have lowered the write rate. A guest that mostly waits would otherwise look cold.
    speed_up: f64,
    #[cfg(test)]
    fixed: Option<Prices>,
}

impl Costs {
    /// `scan` is the time to scan one region.
    pub(super) fn new(scan: Duration, now: Instant) -> Self {
        Self {
            scan,
            fault: Estimate::default(),
            transition: Estimate::default(),
            collected_at: now,
            waited: Duration::ZERO,
            interval: Duration::ZERO,
            speed_up: 1.0,
            #[cfg(test)]
            fixed: None,
        }
    }

    /// Records the handler's time for one fault.
    pub(super) fn record_fault(&mut self, time: Duration) {
        self.fault.record(time);
        self.waited += self.wait();
    }

    /// Records the time for the transition of one chunk.
    pub(super) fn record_transition(&mut self, time: Duration) {
        self.transition.record(time);
    }

    /// Records a collection. Returns its cost for one hot region, in nanoseconds.
    pub(super) fn record_collection(&mut self, now: Instant, is_paused: bool) -> u64 {
        let elapsed = now - std::mem::replace(&mut self.collected_at, now);
        self.interval = elapsed;
        let ran = elapsed.saturating_sub(std::mem::take(&mut self.waited));
        self.speed_up = elapsed.div_duration_f64(ran).min(SPEED_UP_MAX);
        nanoseconds(self.scan * if is_paused { PAUSE_WEIGHT } else { 1 })
    }

    /// The time between the last two collections, or since the last one if that is longer.
    pub(super) fn collection_interval(&self, now: Instant) -> Duration {
        (self.interval).max(now.saturating_duration_since(self.collected_at))
    }

    /// The handler's time for one fault.
    pub(super) fn fault(&self) -> Duration {
        self.fault.get()
    }

    pub(super) fn prices(&self) -> Prices {
        #[cfg(test)]
        if let Some(prices) = self.fixed {
            return prices;
        }
        Prices {
            fault_ns: nanoseconds(self.wait().mul_f64(self.speed_up)),
            transition_ns: nanoseconds(self.transition.get()) * REGION_CHUNKS as u64,
        }
    }

    /// From now on, about four faults heat a region, and about 300 collections outside a pause cool it.
    #[cfg(test)]
    pub(super) fn fix(&mut self) {
        self.scan = Duration::from_nanos(1);
        self.fixed = Some(Prices {
            fault_ns: 70,
            transition_ns: 256,
        });
    }

    fn wait(&self) -> Duration {
        self.fault.get() * WAIT_FACTOR
    }
}

fn nanoseconds(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn collection_interval_grows_when_the_collections_stop() {
        let (start, ms) = (Instant::now(), Duration::from_millis);
        let mut costs = Costs::new(Duration::ZERO, start);
        costs.record_collection(start + ms(10), false);
        let found = [11, 110].map(|at| costs.collection_interval(start + ms(at)));
        assert_eq!(found, [ms(10), ms(100)]);
    }

    #[test]
    fn estimate_ignores_outliers_and_follows_a_slow_host() {
        let mut estimate = Estimate::default();
        for us in [5000, 8, 20_000] {
            estimate.record(Duration::from_micros(us));
        }
        assert_eq!(estimate.get(), Duration::from_micros(9));
        (0..30).for_each(|_| estimate.record(Duration::from_micros(150)));
        assert_eq!(estimate.get(), Duration::from_micros(150));
    }
}
