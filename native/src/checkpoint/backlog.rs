//! Limits the guest's run time while a checkpoint is in flight.
//!
//! A guest can dirty pages faster than the link or a CPU can replicate them. It must then wait in any case. If it waits early, the
//! epochs stay small, and a reply does not queue behind them.
//!
//! Only the cost of new pages grows with the run time. The rest is fixed: the pause, the round trip and the pages that every
//! epoch rewrites. The limit gives the new pages the latency budget, or as much time as the fixed cost if that is more.

use std::time::Duration;

use super::average::update_average;

const SAMPLE_WEIGHT: f64 = 0.25;
/// The limit allows at least this many new pages. A late ack for fewer pages has another cause than their number.
const NEW_PAGES_MIN: f64 = 128.0;

/// The time from the end of a pause to the ack. The backlog, the write pace and the reported slowdown share this measurement.
#[derive(Debug, Default, Clone, Copy)]
pub struct Transfer {
    /// The pages that were not in the delta cache.
    pub new_pages: u32,
    /// The time for those pages.
    pub new: Duration,
    /// The remaining time.
    pub fixed: Duration,
    /// The part of both times in which the primary encoded and wrote the pages.
    pub encoding: Duration,
    /// The part of `fixed` for the disk writes, if the epoch has any.
    pub disk: Option<Duration>,
}

/// Moving averages of the recent epochs.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    ran_s: f64,
    new_pages: f64,
    new_s: f64,
    fixed_s: f64,
}

impl Backlog {
    /// Records the `transfer` of an epoch in which the guest `ran`.
    pub(super) fn record(&mut self, ran: Duration, transfer: Transfer) {
        for (average, sample) in [
            (&mut self.ran_s, ran.as_secs_f64()),
            (&mut self.new_pages, f64::from(transfer.new_pages)),
            (&mut self.new_s, transfer.new.as_secs_f64()),
            (&mut self.fixed_s, transfer.fixed.as_secs_f64()),
        ] {
            update_average(average, sample, SAMPLE_WEIGHT);
        }
    }

    /// Whether the guest dirties pages faster than they are replicated.
    pub(super) fn is_growing(&self) -> bool {
        self.new_s > self.ran_s
    }

    /// The run time after which the guest waits for the ack. `None` for a guest with few new pages.
    pub(super) fn run_time_limit(&self, budget: Duration, pause_s: f64) -> Option<Duration> {
        let allowed_s = budget.as_secs_f64().max(self.fixed_s + pause_s);
        let factor = (allowed_s / self.new_s).max(NEW_PAGES_MIN / self.new_pages);
        let limit = Duration::try_from_secs_f64(self.ran_s * factor).ok();
        limit.filter(|_| self.new_pages >= NEW_PAGES_MIN / 2.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// The time of a transfer after 60 epochs of a guest that dirties 150 new pages per millisecond.
    fn settled(per_page: Duration, fixed: Duration) -> Duration {
        let (mut backlog, mut whole) = (Backlog::default(), 100 * MS);
        for _ in 0..60 {
            let ran =
                (backlog.run_time_limit(5 * MS, 0.001)).map_or(whole, |limit| limit.min(whole));
            let new_pages = u32::try_from(ran.as_micros() * 150 / 1000).expect("few");
            let (new, encoding) = (per_page * new_pages, Duration::ZERO);
            backlog.record(
                ran,
                Transfer {
                    new_pages,
                    new,
                    fixed,
                    encoding,
                    disk: None,
                },
            );
            whole = new + fixed;
        }
        whole
    }

    #[test]
    fn new_pages_get_the_budget_or_the_fixed_cost() {
        // A slow link, the same with a long round trip, a very slow link, and a link that keeps up.
        for (page_us, fixed_ms, whole_ms) in [(33, 1, 6), (33, 40, 81), (500, 1, 65), (3, 1, 2)] {
            let whole = settled(Duration::from_micros(page_us), fixed_ms * MS);
            assert!(
                whole.abs_diff(whole_ms * MS) < MS,
                "{whole:?} for {whole_ms}"
            );
        }
    }

    #[test]
    fn a_late_ack_does_not_limit_a_guest_with_few_new_pages() {
        let mut backlog = Backlog::default();
        for _ in 0..20 {
            backlog.record(
                MS,
                Transfer {
                    new_pages: 40,
                    new: 500 * MS,
                    fixed: MS,
                    encoding: MS,
                    disk: None,
                },
            );
            assert_eq!(backlog.run_time_limit(5 * MS, 0.001), None);
        }
    }
}
