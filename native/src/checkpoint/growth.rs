//! Estimates the size of the current epoch from dirty-page scans. Times count only the guest's run time in the epoch.

use std::time::Duration;

use super::average::update_average;
use crate::limits::{SCAN_INTERVAL_MAX, SCAN_INTERVAL_MIN};

/// Weight of a new dirty rate sample.
const SAMPLE_WEIGHT: f64 = 0.25;
/// The minimum scan interval as a multiple of the scan time. This limits the scan overhead.
const SCAN_INTERVAL_FACTOR: u32 = 20;
/// The multiple used if the guest may reach the limit sooner. A slow scan must not let it overshoot the limit several times.
const SCAN_INTERVAL_FACTOR_NEAR_LIMIT: u32 = 4;
/// Upper limit for predicted times.
const FOREVER: Duration = Duration::from_secs(3600);

/// The measured size and dirty rate of the current epoch.
#[derive(Debug)]
pub(super) struct Growth {
    /// Maximum number of dirty pages.
    bound: u64,
    /// Dirty pages at the last scan.
    found: u64,
    /// Guest run time at the last scan.
    found_after: Duration,
    /// Estimated dirty rate.
    pages_per_s: f64,
    /// Duration of a scan.
    scan_time: Duration,
}

impl Growth {
    /// Creates an estimator with a limit of `bound` pages per epoch.
    pub(super) fn new(bound: u64) -> Self {
        Self {
            bound,
            found: 0,
            found_after: Duration::ZERO,
            pages_per_s: 0.0,
            scan_time: Duration::ZERO,
        }
    }

    /// Changes the page limit.
    pub(super) fn set_limit(&mut self, bound: u64) {
        self.bound = bound;
    }

    /// Starts a new epoch. The previous one dirtied `pages` in `ran`, and its final scan took `scan`.
    pub(super) fn captured(&mut self, pages: usize, ran: Duration, scan: Duration) {
        let seen = rate(pages as u64, ran);
        update_average(&mut self.pages_per_s, seen, SAMPLE_WEIGHT);
        (self.found, self.found_after, self.scan_time) = (0, Duration::ZERO, scan);
    }

    /// Records a scan that found `pages` after a run time of `ran`.
    pub(super) fn record_scan(&mut self, pages: usize, ran: Duration) {
        let pages = pages as u64;
        let seen = rate(
            pages.saturating_sub(self.found),
            ran.saturating_sub(self.found_after),
        );
        // Adopt a higher rate immediately to catch a write burst.
        let weight = if seen > self.pages_per_s {
            1.0
        } else {
            SAMPLE_WEIGHT
        };
        update_average(&mut self.pages_per_s, seen, weight);
        (self.found, self.found_after) = (pages, ran);
    }

    /// Predicts the run time at which the epoch reaches the page limit.
    pub(super) fn full_after(&self) -> Duration {
        self.found_after + self.until_full()
    }

    /// Returns the run time of the next scan, normally halfway to the limit. A maximum interval catches write bursts. A
    /// minimum interval limits the scan overhead.
    pub(super) fn next_scan(&self) -> Duration {
        let full = self.until_full();
        let cheap = self.scan_time * SCAN_INTERVAL_FACTOR;
        let least = cheap.min(full.max(self.scan_time * SCAN_INTERVAL_FACTOR_NEAR_LIMIT));
        self.found_after
            + (full / 2)
                .min(SCAN_INTERVAL_MAX)
                .max(least.max(SCAN_INTERVAL_MIN))
    }

    /// Whether the epoch reaches the page limit before the next possible scan. The prediction counts only if a scan has
    /// found at least half the limit.
    pub(super) fn is_full(&self) -> bool {
        let soon = as_f64(self.found) + self.pages_per_s * SCAN_INTERVAL_MIN.as_secs_f64();
        self.found >= self.bound / 2 && soon >= as_f64(self.bound)
    }

    fn until_full(&self) -> Duration {
        let left = as_f64(self.bound.saturating_sub(self.found));
        Duration::try_from_secs_f64(left / self.pages_per_s.max(1.0))
            .unwrap_or(FOREVER)
            .min(FOREVER)
    }
}

/// Computes pages per second. The duration has a floor, because hot pages inflate the rate at the start of an epoch.
fn rate(pages: u64, ran: Duration) -> f64 {
    as_f64(pages) / ran.max(SCAN_INTERVAL_MIN).as_secs_f64()
}

#[expect(clippy::cast_precision_loss, reason = "page counts are far below 2^52")]
fn as_f64(pages: u64) -> f64 {
    pages as f64
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const BOUND: u64 = 4096;
    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn prediction_schedules_scan_but_does_not_mark_epoch_full() {
        let mut growth = Growth::new(BOUND);
        assert_eq!(growth.next_scan(), SCAN_INTERVAL_MAX);
        growth.captured(4000, MS, Duration::ZERO);
        growth.captured(4000, MS, Duration::ZERO);
        assert!(growth.full_after() < 3 * MS, "{growth:?}");
        assert!(!growth.is_full());
        assert!(growth.next_scan() < 2 * MS);
        growth.record_scan(10, 10 * MS);
        assert!(!growth.is_full());
        growth.record_scan(4096, 20 * MS);
        assert!(growth.is_full());
        growth.captured(4096, 20 * MS, Duration::ZERO);
        assert!(!growth.is_full());
    }

    #[test]
    fn slow_scans_run_less_often() {
        let mut growth = Growth::new(BOUND);
        growth.captured(400, 100 * MS, 40 * MS);
        growth.captured(400, 100 * MS, 40 * MS);
        assert_eq!(growth.next_scan(), 800 * MS);
    }

    #[test]
    fn slow_scans_run_more_often_near_limit() {
        let mut growth = Growth::new(BOUND);
        growth.captured(4000, MS, 40 * MS);
        assert_eq!(growth.next_scan(), 160 * MS);
        // The guest reaches the limit in about 100 ms.
        for _ in 0..40 {
            growth.captured(4096, 100 * MS, 2 * MS);
        }
        assert!(growth.next_scan() > 39 * MS && growth.next_scan() < 60 * MS);
    }

    proptest! {
        /// For any write pattern, an epoch exceeds its limit by at most the pages dirtied between two scans.
        #[test]
        fn detects_full_epoch_in_time(
            // Pages written in each millisecond.
            writes in prop::collection::vec(prop_oneof![Just(0u64), 0u64..20, 0u64..1000], 1..400),
        ) {
            let mut growth = Growth::new(BOUND);
            let (mut pages, mut ran) = (0, Duration::ZERO);
            let mut unseen = 0;
            for written in writes {
                pages += written;
                unseen += written;
                ran += MS;
                if ran >= growth.next_scan() {
                    growth.record_scan(usize::try_from(pages).expect("value fits the integer type"), ran);
                    unseen = 0;
                    if growth.is_full() {
                        growth.captured(usize::try_from(pages).expect("value fits the integer type"), ran, Duration::ZERO);
                        (pages, ran) = (0, Duration::ZERO);
                    }
                }
                prop_assert!(pages <= BOUND + unseen, "{pages} pages, {unseen} unseen");
                prop_assert!(unseen <= 10 * 1000);
            }
        }
    }
}
