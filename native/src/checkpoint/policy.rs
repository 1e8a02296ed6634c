//! Decides when a checkpoint is due. The caller supplies the time, so tests can use a fake clock.
//!
//! The `adaptive` mode waits for the rest of an output burst, because a checkpoint costs the same for one output as for
//! many. It estimates the burst size from the outputs produced by the time an epoch is released. Those cannot depend on
//! replies to that epoch, so one checkpoint could have covered them. A guest with one client produces no such extra output
//! and never waits.
//!
//! Every mode limits an epoch's run time and dirty pages. The clock and dirty-page scans determine when a limit is reached.
//! Estimates only bring a checkpoint forward. A guest that reaches a limit stays paused until a checkpoint is possible.
//!
//! `paused_max` yields to these limits and to auto-converge. `epoch_age` counts run time, so a long pause does not shorten the
//! next epoch. Counting dirty pages costs a scan, so the engine counts only in epochs longer than a few milliseconds. The wait
//! for a burst lasts at most twice the cost of a checkpoint.

use std::time::{Duration, Instant};

use super::average::update_average;
use super::backlog::Backlog;
use super::growth::Growth;
use super::overhead::Overhead;
use super::{Slowdown, SyncMode, Transfer, Tuning};

/// Upper limit of the burst size estimate, in outputs.
const BURST_MAX: f64 = 4096.0;
/// Weights of a burst size sample above and below the current estimate.
const RISE: f64 = 0.5;
const FALL: f64 = 0.25;
/// Weight of a new sample in the other moving averages.
const SAMPLE_WEIGHT: f64 = 0.25;
/// Idle time that ends a burst, as a multiple of the mean gap between outputs.
const SILENCE_GAPS: f64 = 3.0;
/// Idle time that ends a burst, in checkpoint costs per missing output after the first, and its upper limit. Output often
/// comes in batches, so the mean gap is much shorter than the gap between batches.
const SILENCE_COSTS_PER_OUTPUT: f64 = 0.5;
const SILENCE_COSTS_MAX: f64 = 2.0;
/// Minimum idle time that ends a burst. The engine needs this long to detect an output.
const SILENCE_MIN: Duration = Duration::from_micros(50);

/// Epoch limits that apply in every mode.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EpochBounds {
    /// Maximum guest run time.
    pub age: Duration,
    /// Maximum number of dirty pages. Writes between two scans may overshoot it.
    pub pages: u64,
}

/// Outputs of the running epoch.
#[derive(Debug, Clone, Copy)]
struct PendingOutput {
    count: u32,
    first: Instant,
    last: Instant,
}

/// Decides when the next checkpoint is due.
#[derive(Debug)]
pub struct Policy {
    tuning: Tuning,
    bounds: EpochBounds,
    open: Option<PendingOutput>,
    sealed: u32,
    last_capture: Instant,
    /// When the guest last resumed.
    runs_since: Instant,
    /// Whether the guest is running.
    runs: bool,
    /// Run time in this epoch before the last resume.
    ran: Duration,
    growth: Growth,
    backlog: Backlog,
    /// Run time in the last captured epoch.
    last_ran: Duration,
    /// Start of the current pause, if a capture is its only reason.
    paused_since: Option<Instant>,
    /// Estimated number of outputs per burst.
    burst: f64,
    /// Mean gap between outputs of a burst, in seconds.
    gap_s: f64,
    overhead: Overhead,
    /// The link's latency exceeds the cost of a checkpoint, so waiting for a burst saves nothing.
    is_distant: bool,
}

impl Policy {
    /// Creates a policy for a guest that starts running at `now`.
    pub fn new(tuning: Tuning, bounds: EpochBounds, now: Instant) -> Self {
        Self {
            tuning,
            bounds,
            open: None,
            sealed: 0,
            last_capture: now,
            runs_since: now,
            runs: true,
            ran: Duration::ZERO,
            growth: Growth::new(bounds.pages),
            backlog: Backlog::default(),
            last_ran: Duration::ZERO,
            paused_since: None,
            burst: 1.0,
            gap_s: 0.0,
            overhead: Overhead::default(),
            is_distant: false,
        }
    }

    /// The settings in force.
    pub fn tuning(&self) -> &Tuning {
        &self.tuning
    }

    /// Applies new settings immediately.
    pub fn retune(&mut self, tuning: Tuning) {
        self.tuning = tuning;
    }

    /// Records whether the link is distant.
    pub fn set_distant(&mut self, is_distant: bool) {
        self.is_distant = is_distant;
    }

    /// Whether the link is distant and output waits for the next checkpoint.
    pub fn wants_overlap(&self) -> bool {
        self.is_distant && self.open.is_some()
    }

    /// Records `count` new outputs in the current epoch.
    pub fn output(&mut self, count: u32, now: Instant) {
        if count == 0 {
            return;
        }
        match &mut self.open {
            Some(open) => {
                if open.last >= self.runs_since {
                    let gap_s = (now - open.last).as_secs_f64() / f64::from(count);
                    update_average(&mut self.gap_s, gap_s, SAMPLE_WEIGHT);
                }
                open.count = open.count.saturating_add(count);
                open.last = now;
            }
            None => {
                self.open = Some(PendingOutput {
                    count,
                    first: now,
                    last: now,
                });
            }
        }
    }

    /// Records that `count` outputs of the current epoch no longer need a checkpoint.
    pub fn withdraw_output(&mut self, count: usize) {
        if let Some(open) = &mut self.open {
            open.count = (open.count).saturating_sub(u32::try_from(count).unwrap_or(u32::MAX));
        }
        self.open.take_if(|open| open.count == 0);
    }

    /// Records a capture and seals the epoch's outputs. The guest was paused at `stopped_at`, and finding the dirty `pages`
    /// took `scan`. Returns the guest's run time in the epoch.
    pub fn captured(&mut self, pages: usize, scan: Duration, stopped_at: Instant) -> Duration {
        // Do not measure the pause if the guest was already paused for another reason.
        self.paused_since = self.runs.then_some(stopped_at);
        self.record_pause(stopped_at);
        let ran = std::mem::take(&mut self.ran);
        self.growth.captured(pages, ran, scan);
        self.sealed = self.open.take().map_or(0, |open| open.count);
        let cycle = stopped_at.saturating_duration_since(self.last_capture);
        self.overhead.record_cycle(cycle, ran);
        (self.last_capture, self.last_ran) = (stopped_at, ran);
        ran
    }

    /// Records a pause for a reason other than a capture. The pause estimate excludes it.
    pub fn interrupted(&mut self, now: Instant) {
        self.paused_since = None;
        self.record_pause(now);
    }

    fn record_pause(&mut self, now: Instant) {
        if self.runs {
            self.ran += now.saturating_duration_since(self.runs_since);
            self.runs = false;
        }
    }

    /// Records that the guest resumed at `now`.
    pub fn resumed(&mut self, now: Instant) {
        if let Some(since) = self.paused_since.take() {
            self.overhead
                .record_pause(now.saturating_duration_since(since));
        }
        self.runs_since = now;
        self.runs = true;
    }

    /// Records the length of the last checkpoint pause up to the resume of the last vCPU.
    pub fn record_whole_pause(&mut self, pause: Duration) {
        self.overhead.record_whole_pause(pause);
    }

    /// Records that the captured epoch had `count` write faults that took `each`.
    pub fn record_faults(&mut self, count: u32, each: Duration) {
        self.overhead.record_faults(count, each);
    }

    /// Records how long the last checkpoint took from the end of its pause to its ack.
    pub fn record_transfer(&mut self, transfer: Transfer) {
        self.backlog.record(self.last_ran, transfer);
        self.overhead.record_transfer(transfer);
    }

    /// When the running guest must start to wait for the ack of the checkpoint in flight. See [`Backlog`].
    pub fn backlog_full_at(&self) -> Option<Instant> {
        let has_output = self.open.is_some() || self.sealed > 0;
        let applies = self.tuning.sync_mode != SyncMode::Interval
            && (has_output || self.backlog.is_growing());
        let limit =
            (self.backlog).run_time_limit(self.tuning.latency_budget(), self.overhead.cost_s())?;
        (applies && self.runs)
            .then(|| self.when_run(limit.max(self.min_run_time()).min(self.bounds.age)))
    }

    /// What has recently limited the guest.
    pub fn slowdown(&self) -> Option<Slowdown> {
        self.overhead.slowdown()
    }

    /// Whether checkpoints have recently consumed most of the guest's time.
    pub fn is_bottleneck(&self) -> bool {
        self.overhead.is_bottleneck()
    }

    /// Replaces the configured limits, starting with the current epoch.
    pub fn set_bounds(&mut self, bounds: EpochBounds) {
        self.bounds = bounds;
        self.growth.set_limit(bounds.pages);
    }

    /// Sets the page limit to `times` the configured value.
    pub fn scale_page_limit(&mut self, times: u64) {
        self.growth
            .set_limit(self.bounds.pages.saturating_mul(times));
    }

    /// Sets the limit on the guest's run time, starting with the current epoch.
    pub fn set_max_age(&mut self, age: Duration) {
        self.bounds.age = age;
    }

    /// When the next dirty-page scan is due, or `None` while the guest is paused.
    pub fn scan_due(&self) -> Option<Instant> {
        self.runs.then(|| self.when_run(self.growth.next_scan()))
    }

    /// Records a scan that found `pages` dirty pages in the current epoch.
    pub fn record_scan(&mut self, pages: usize, now: Instant) {
        self.growth.record_scan(pages, self.run_time_at(now));
    }

    /// Whether the epoch has reached a limit. If so, the guest must not run until the next capture.
    pub fn is_full(&self, now: Instant) -> bool {
        self.run_time_at(now) >= self.bounds.age || self.is_large()
    }

    /// Whether the epoch has reached the page limit.
    pub fn is_large(&self) -> bool {
        self.growth.is_full()
    }

    /// When the epoch reaches a limit if the guest keeps running.
    pub fn full_at(&self) -> Option<Instant> {
        self.runs.then(|| self.bound_reached())
    }

    /// When the epoch reaches a limit, which may be in the past.
    pub fn bound_reached(&self) -> Instant {
        if self.growth.is_full() {
            self.last_capture
        } else {
            self.when_run(self.bounds.age)
        }
    }

    /// The guest's run time in the current epoch at `now`.
    fn run_time_at(&self, now: Instant) -> Duration {
        if self.runs {
            self.ran + now.saturating_duration_since(self.runs_since)
        } else {
            self.ran
        }
    }

    /// When the epoch reaches the given run time if the guest keeps running.
    fn when_run(&self, run_time: Duration) -> Instant {
        self.runs_since + run_time.saturating_sub(self.ran)
    }

    /// Records the release of the sealed outputs and updates the burst size estimate.
    pub fn released(&mut self) {
        let burst_size =
            f64::from(self.sealed) + self.open.map_or(0.0, |open| f64::from(open.count));
        if self.sealed > 0 {
            let burst_size = burst_size.min(BURST_MAX);
            let weight = if burst_size > self.burst { RISE } else { FALL };
            update_average(&mut self.burst, burst_size, weight);
        }
        self.sealed = 0;
    }

    /// Returns the sealed outputs to the current epoch after a failed transaction.
    pub fn unsealed(&mut self, now: Instant) {
        let again = std::mem::take(&mut self.sealed);
        if again > 0 {
            let open = self.open.get_or_insert(PendingOutput {
                count: 0,
                first: now,
                last: now,
            });
            open.count = open.count.saturating_add(again);
        }
    }

    /// When the last checkpoint was made.
    pub fn last_capture(&self) -> Instant {
        self.last_capture
    }

    /// When the next checkpoint is due, which may be in the past. The epoch limits take precedence over
    /// `paused_max_percent`.
    pub fn due(&self) -> Instant {
        let at_limit = self.when_run(self.growth.full_after().min(self.bounds.age));
        let wanted = match (self.tuning.sync_mode, &self.open) {
            (SyncMode::Interval, _) => self.last_capture + self.tuning.interval(),
            (_, None) => at_limit,
            (SyncMode::Event, Some(open)) => open.first,
            (SyncMode::Adaptive | SyncMode::Compare, Some(open)) => self.burst_complete(open),
        };
        wanted
            .min(at_limit)
            .max(self.runs_since + self.min_run_time())
            .min(self.bound_reached())
    }

    fn burst_complete(&self, open: &PendingOutput) -> Instant {
        let missing = self.burst - f64::from(open.count);
        if missing <= 0.5 || self.is_distant {
            return open.first;
        }
        let costs = ((missing - 1.0) * SILENCE_COSTS_PER_OUTPUT).min(SILENCE_COSTS_MAX);
        let silence_s = (self.gap_s * SILENCE_GAPS).max(costs * self.overhead.cost_s());
        let silence = Duration::from_secs_f64(silence_s).max(SILENCE_MIN);
        (open.last.max(self.runs_since) + silence).min(open.first + self.tuning.latency_budget())
    }

    /// The minimum run time between pauses that satisfies `paused_max_percent`.
    fn min_run_time(&self) -> Duration {
        self.overhead.min_run_time(self.tuning.paused_max_percent)
    }
}

#[cfg(test)]
mod slow_host_tests;
#[cfg(test)]
mod tests;
