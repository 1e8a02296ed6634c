//! Keeps the CPUs out of deep idle states while the checkpoint rate is high.
//!
//! A checkpoint needs about a dozen thread wake-ups, and leaving a deep idle state takes longer than the work itself.
//! The engine therefore requests a low wake-up latency from the kernel. It withdraws the request at low rates to save
//! power.
//!
//! For the same reason, a busy engine runs on other CPUs than QEMU. It sleeps instead of yielding, because a yielding thread
//! makes its CPU look busy to the scheduler.

use std::time::{Duration, Instant};

use crate::sys::wake_latency::{ANY_US, WakeLatency};

/// Length of a sampling interval.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);
/// Checkpoints per interval at which the rate counts as high.
const HIGH_RATE: u64 = 10;
/// Consecutive low-rate intervals before the request is withdrawn.
const LOW_RATE_SAMPLES: u32 = 2;

/// Classifies the checkpoint rate as high or low.
#[derive(Debug)]
struct RateDetector {
    counted: u64,
    counted_at: Instant,
    low_samples: u32,
    is_alert: bool,
}

impl RateDetector {
    fn new(now: Instant) -> Self {
        Self {
            // The first sample must not count earlier checkpoints as a burst.
            counted: u64::MAX,
            counted_at: now,
            low_samples: 0,
            is_alert: false,
        }
    }

    /// Samples the total checkpoint count. On a change, returns whether the rate is now high.
    fn sample(&mut self, checkpoints: u64, now: Instant) -> Option<bool> {
        if now.saturating_duration_since(self.counted_at) < SAMPLE_INTERVAL {
            return None;
        }
        // The counter may restart with a new generation.
        let lately = checkpoints.saturating_sub(self.counted);
        (self.counted, self.counted_at) = (checkpoints, now);
        self.low_samples = if lately < HIGH_RATE {
            self.low_samples + 1
        } else {
            0
        };
        let is_alert =
            self.low_samples == 0 || self.is_alert && self.low_samples < LOW_RATE_SAMPLES;
        (std::mem::replace(&mut self.is_alert, is_alert) != is_alert).then_some(is_alert)
    }
}

/// A CPU latency request that follows the checkpoint rate.
#[derive(Debug)]
pub struct CpuLatency {
    request: Option<WakeLatency>,
    max_us: i32,
    rate: RateDetector,
}

impl CpuLatency {
    /// `max_us` is the latency to request, in microseconds. [`ANY_US`] disables the request.
    pub fn new(max_us: i32, now: Instant) -> Self {
        let request = (max_us < ANY_US).then(WakeLatency::open);
        Self {
            request: request.and_then(|opened| {
                opened
                    .inspect_err(|error| {
                        tracing::info!(%error, "failed to open the CPU latency device; CPUs may enter deep idle states between checkpoints");
                    })
                    .ok()
            }),
            max_us,
            rate: RateDetector::new(now),
        }
    }

    /// Replaces the request if `max_us` has changed.
    pub fn set_max(&mut self, max_us: i32, now: Instant) {
        if max_us != self.max_us {
            (self.request, self.max_us) = (Self::new(max_us, now).request, max_us);
            self.apply(self.rate.is_alert);
        }
    }

    /// Call this in every iteration with the total checkpoint count. On a change, returns whether the rate is now high.
    pub fn sample(&mut self, checkpoints: u64, now: Instant) -> Option<bool> {
        let is_alert = self.rate.sample(checkpoints, now)?;
        self.apply(is_alert);
        Some(is_alert)
    }

    fn apply(&mut self, is_alert: bool) {
        if let Some(request) = &self.request {
            tracing::debug!(is_alert, "wake-up latency");
            if let Err(error) = request.set(if is_alert { self.max_us } else { ANY_US }) {
                tracing::warn!(%error, "failed to set the CPU wake-up latency");
                self.request = None;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_follows_the_checkpoint_rate_with_hysteresis() {
        let begin = Instant::now();
        let mut rate = RateDetector::new(begin);
        let mut count = 0;
        let mut changes = Vec::new();
        for sample in 1..=60u32 {
            count += if (11..=20).contains(&sample) { 30 } else { 1 };
            let early = begin + SAMPLE_INTERVAL * (sample - 1) + SAMPLE_INTERVAL / 2;
            assert_eq!(rate.sample(count, early), None, "too early");
            if let Some(is_alert) = rate.sample(count, begin + SAMPLE_INTERVAL * sample) {
                changes.push((sample, is_alert));
            }
        }
        assert_eq!(changes, [(11, true), (20 + LOW_RATE_SAMPLES, false)]);
    }

    #[test]
    fn initial_count_and_counter_reset_are_not_bursts() {
        let begin = Instant::now();
        let mut rate = RateDetector::new(begin);
        assert_eq!(rate.sample(5000, begin + SAMPLE_INTERVAL), None);
        assert_eq!(rate.sample(3, begin + 2 * SAMPLE_INTERVAL), None);
    }
}
