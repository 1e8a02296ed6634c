//! Estimates the guest time that checkpoints consume.
//!
//! ```text
//!  stop        release   resume                                    stop
//!   ├── pause ────┼─ lag ──┼── write faults ──┼──── useful work ─────┤
//!                 └─────── recovery ──────────┘
//! ```
//! The engine's part of a pause ends when it releases QEMU. On a slow host, QEMU then takes a long time to resume, and the
//! guest takes slow faults on the protected pages. A policy that ignored this recovery would leave the guest no useful time.
//!
//! `paused_max` therefore includes the recovery. The guest's faults are not observable, so the engine estimates them from the
//! time of its fault handler.

use std::time::Duration;

use super::average::update_average;
use super::{Slowdown, SlowdownCause, Transfer};

/// Weight of a new sample in the moving averages.
const SAMPLE_WEIGHT: f64 = 0.25;
/// The time per write fault that counts as useful work. Faults on a normal host take less, and delay no checkpoint.
const NORMAL_FAULT: Duration = Duration::from_micros(20);
/// Time constant of the lost share, in seconds.
const WINDOW_S: f64 = 2.0;
/// Checkpoints become the bottleneck above the first lost share, and cease to be below the second.
const BOTTLENECK_ABOVE: f64 = 0.5;
const BOTTLENECK_BELOW: f64 = 0.4;

/// A smaller lost share is not reported.
const REPORTED_MIN: f64 = 0.2;
const CAUSES: [SlowdownCause; 4] = [
    SlowdownCause::Pauses,
    SlowdownCause::Disks,
    SlowdownCause::Encoding,
    SlowdownCause::Link,
];

/// Moving averages of the cost of a checkpoint, in seconds.
#[derive(Debug, Default)]
pub(super) struct Overhead {
    pause_s: f64,
    last_pause: Duration,
    lag_s: f64,
    faults_s: f64,
    /// The fractions of recent time in which the guest did no useful work, in the order of [`CAUSES`].
    lost_shares: [f64; 4],
    is_bottleneck: bool,
    /// The last acknowledged checkpoint.
    transfer: Transfer,
}

impl Overhead {
    /// Records the time from the stop request to the release of QEMU.
    pub(super) fn record_pause(&mut self, pause: Duration) {
        if self.pause_s == 0.0 {
            self.pause_s = pause.as_secs_f64();
        }
        update_average(&mut self.pause_s, pause.as_secs_f64(), SAMPLE_WEIGHT);
        self.last_pause = pause;
    }

    /// Records the length of the last pause up to the resume of the last vCPU.
    pub(super) fn record_whole_pause(&mut self, whole: Duration) {
        let lag = whole.saturating_sub(self.last_pause);
        update_average(&mut self.lag_s, lag.as_secs_f64(), SAMPLE_WEIGHT);
    }

    /// Records that an epoch had `count` write faults that took `each`.
    pub(super) fn record_faults(&mut self, count: u32, each: Duration) {
        let time = each.saturating_sub(NORMAL_FAULT).saturating_mul(count);
        update_average(&mut self.faults_s, time.as_secs_f64(), SAMPLE_WEIGHT);
    }

    /// Records a `cycle` from one checkpoint to the next, in which the guest had a run time of `ran`. The rest of the cycle
    /// includes waits for an ack.
    pub(super) fn record_cycle(&mut self, cycle: Duration, ran: Duration) {
        if cycle.is_zero() {
            return;
        }
        let useful_s = (ran.as_secs_f64() - self.recovery_s()).max(0.0);
        let lost_s = self.divide(cycle.as_secs_f64(), useful_s);
        // One long cycle, such as an outage of the link, must not decide the result.
        let weight = (cycle.as_secs_f64() / WINDOW_S).min(SAMPLE_WEIGHT);
        for (share, lost_s) in self.lost_shares.iter_mut().zip(lost_s) {
            update_average(share, lost_s / cycle.as_secs_f64(), weight);
        }
        let threshold = if self.is_bottleneck {
            BOTTLENECK_BELOW
        } else {
            BOTTLENECK_ABOVE
        };
        self.is_bottleneck = self.lost_share() > threshold;
    }

    /// Divides the lost time of a cycle among the [`CAUSES`]. Each cycle is divided when it ends, because the cycles after a
    /// load say nothing about that load.
    fn divide(&self, cycle_s: f64, useful_s: f64) -> [f64; 4] {
        let lost_s = (cycle_s - useful_s).max(0.0);
        let pauses_s = self.cost_s().min(lost_s);
        let transfer_s = (self.transfer.new + self.transfer.fixed).as_secs_f64();
        // The guest waits at the end of a cycle, where the write-back follows the ack.
        let after_ack_s = (cycle_s - pauses_s - transfer_s).clamp(0.0, lost_s - pauses_s);
        let disks_s = self.transfer.disk.map_or(0.0, |_| after_ack_s);
        let rest_s = lost_s - pauses_s - disks_s;
        if self.transfer.encoding.as_secs_f64() > transfer_s * 0.75 {
            [pauses_s, disks_s, rest_s, 0.0]
        } else {
            [pauses_s, disks_s, 0.0, rest_s]
        }
    }

    fn lost_share(&self) -> f64 {
        self.lost_shares.iter().sum()
    }

    pub(super) fn record_transfer(&mut self, transfer: Transfer) {
        self.transfer = transfer;
    }

    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "from 0 to 100"
    )]
    pub(super) fn slowdown(&self) -> Option<Slowdown> {
        let shares = CAUSES.into_iter().zip(self.lost_shares);
        let (cause, _) = shares.max_by(|(_, one), (_, other)| one.total_cmp(other))?;
        let percent = (self.lost_share() * 100.0).round() as u8;
        (self.lost_share() >= REPORTED_MIN).then_some(Slowdown { cause, percent })
    }

    /// Whether checkpoints have recently consumed most of the guest's time.
    pub(super) fn is_bottleneck(&self) -> bool {
        self.is_bottleneck
    }

    /// The run time after a release that keeps the pause and the recovery within `max_percent` of the cycle. 100 disables
    /// the limit.
    pub(super) fn min_run_time(&self, max_percent: u8) -> Duration {
        if max_percent >= 100 {
            return Duration::ZERO;
        }
        let max_percent = f64::from(max_percent.max(1));
        let useful_s = self.cost_s() * (100.0 - max_percent) / max_percent;
        Duration::from_secs_f64(self.recovery_s() + useful_s)
    }

    /// The guest time that one checkpoint consumes.
    pub(super) fn cost_s(&self) -> f64 {
        self.pause_s + self.recovery_s()
    }

    fn recovery_s(&self) -> f64 {
        self.lag_s + self.faults_s
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use SlowdownCause::{Disks, Encoding, Link, Pauses};

    /// Records `count` cycles. `times` holds the cycle, the pause, the run time, the transfer and the encoding in milliseconds.
    fn run(overhead: &mut Overhead, count: u32, times: [u64; 5], has_writes: bool) {
        let [cycle, pause, ran, new, encoding] = times.map(Duration::from_millis);
        for _ in 0..count {
            overhead.record_pause(pause);
            overhead.record_transfer(Transfer {
                new,
                encoding,
                disk: has_writes.then_some(Duration::ZERO),
                ..Transfer::default()
            });
            overhead.record_cycle(cycle, ran);
        }
    }

    #[test]
    fn the_slowdown_names_the_largest_loss() {
        for (times, has_writes, expected) in [
            ([20, 1, 19, 5, 1], true, None),
            ([20, 8, 12, 5, 1], true, Some((Pauses, 40))),
            ([20, 1, 4, 19, 2], true, Some((Link, 80))),
            ([20, 1, 4, 19, 18], true, Some((Encoding, 80))),
            ([20, 1, 10, 2, 1], true, Some((Disks, 50))),
            ([20, 1, 10, 2, 1], false, Some((Link, 50))),
        ] {
            let mut overhead = Overhead::default();
            run(&mut overhead, 1000, times, has_writes);
            assert_eq!(
                overhead.slowdown().map(|it| (it.cause, it.percent)),
                expected
            );
        }
    }

    #[test]
    fn the_cause_outlasts_the_load() {
        let mut overhead = Overhead::default();
        run(&mut overhead, 200, [40, 2, 10, 38, 5], false);
        run(&mut overhead, 10, [100, 1, 99, 1, 0], true);
        assert_eq!(overhead.slowdown().map(|it| it.cause), Some(Link));
    }
}
