//! Auto-converge: decides when pre-copy ends and how much to throttle the guest. Performs no I/O.
//!
//! Pre-copy never converges if the guest dirties memory faster than the link transfers it, and stop-and-copy could take
//! minutes. The throttle therefore pauses the guest for a growing share of the time, until each round halves the
//! remaining pages. No throttle pause exceeds the limit for the first checkpoint. If the maximum throttle is not
//! enough, a stop-and-copy of a few seconds is allowed. Beyond that, the initial sync fails and the guest keeps
//! running.

use std::time::{Duration, Instant};

/// Maximum pause for the first checkpoint, estimated from the link throughput.
pub(super) const FIRST_PAUSE_MAX: Duration = Duration::from_secs(1);
/// Maximum pause at full throttle. The guest is then paused almost constantly anyway, and a timer-driven workload
/// catches up in bursts.
const LAST_PAUSE_MAX: Duration = Duration::from_secs(5);
/// Rounds without halving the remaining pages before stop-and-copy, provided that the pause is short enough.
const STALLED_ROUNDS_MAX: u32 = 3;
/// Target ratio of remaining pages to sent pages per round.
const SHRINK: f64 = 0.5;
/// Minimum throttle increment, in percent of the time.
const THROTTLE_STEP_PERCENT: u8 = 20;
pub(super) const THROTTLE_MAX_PERCENT: u8 = 99;
/// Rounds at full throttle before the initial sync fails.
const FULL_THROTTLE_ROUNDS_MAX: u32 = 4;
/// Minimum length of a running or paused phase. In shorter phases the switching overhead dominates.
const PHASE_MIN: Duration = Duration::from_millis(10);

/// Measurements of one pre-copy round.
#[derive(Debug, Clone, Copy)]
pub(super) struct Round {
    /// Pages sent.
    pub(super) sent: usize,
    /// Link throughput during the round.
    pub(super) pages_per_second: f64,
    /// Duration of the round.
    pub(super) seconds: f64,
    /// Pages still to send.
    pub(super) left: usize,
}

/// The decision at the end of a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Run another round.
    Continue,
    /// Pause the guest and copy the remaining pages.
    StopAndCopy,
    /// The initial sync cannot converge.
    Abort,
}

/// Convergence state across rounds.
#[derive(Debug)]
pub(super) struct Convergence {
    rest_pages: usize,
    /// A round makes progress if at most half this number of pages remains.
    halve_from: f64,
    stalled_rounds: u32,
    full_throttle_rounds: u32,
    throttle_percent: u8,
}

impl Convergence {
    /// Pre-copy always ends when at most `rest_pages` remain.
    pub(super) fn new(rest_pages: usize) -> Self {
        Self {
            rest_pages,
            halve_from: f64::INFINITY,
            stalled_rounds: 0,
            full_throttle_rounds: 0,
            throttle_percent: 0,
        }
    }

    /// Percentage of the time for which the guest is paused.
    pub(super) fn throttle_percent(&self) -> u8 {
        self.throttle_percent
    }

    /// Resets the progress history, because rounds before and after an interruption are not comparable.
    pub(super) fn interrupted(&mut self) {
        (self.halve_from, self.stalled_rounds) = (f64::INFINITY, 0);
    }

    /// Whether `round` neither halved the remaining pages nor left few enough.
    pub(super) fn is_stalled(&self, round: Round) -> bool {
        round.left > self.rest_pages && as_f64(round.left) > as_f64(round.sent) * SHRINK
    }

    /// Evaluates a finished round. With `is_demoting`, a demotion is waiting and the final pause has no limit.
    pub(super) fn evaluate(&mut self, round: Round, is_demoting: bool) -> Verdict {
        if round.sent == 0 && round.left > self.rest_pages {
            // The round was empty, so it gives no measure of the dirty rate.
            return Verdict::Continue;
        }
        let (left, sent) = (as_f64(round.left), as_f64(round.sent));
        if left <= self.halve_from * SHRINK {
            self.halve_from = left;
            self.stalled_rounds = 0;
        } else {
            self.stalled_rounds += 1;
        }
        let stalled = self.stalled_rounds >= STALLED_ROUNDS_MAX;
        let pause_s = left / round.pages_per_second.max(1.0);
        let is_short = pause_s <= FIRST_PAUSE_MAX.as_secs_f64();
        if round.left <= self.rest_pages || (stalled && (is_short || is_demoting)) {
            return Verdict::StopAndCopy;
        }
        if is_short && self.throttle_percent > 0 {
            // One short pause affects the guest less than further throttling.
            return Verdict::StopAndCopy;
        }
        if is_short || left <= sent * SHRINK {
            return Verdict::Continue;
        }
        if self.throttle_percent == THROTTLE_MAX_PERCENT {
            if pause_s <= LAST_PAUSE_MAX.as_secs_f64() {
                return Verdict::StopAndCopy;
            }
            self.full_throttle_rounds += 1;
            if self.full_throttle_rounds >= FULL_THROTTLE_ROUNDS_MAX {
                return Verdict::Abort;
            }
        }
        self.throttle_percent = self.next_percent(round);
        Verdict::Continue
    }

    /// Increases the throttle when stop-and-copy is not an option. Returns false if it was already at the maximum.
    pub(super) fn increase_throttle(&mut self, round: Round) -> bool {
        let next_percent = self.next_percent(round);
        std::mem::replace(&mut self.throttle_percent, next_percent) < next_percent
    }

    /// The throttle percentage at which rounds shrink, given the dirty rate of `round`.
    fn next_percent(&self, round: Round) -> u8 {
        let runs = f64::from(100 - self.throttle_percent) / 100.0;
        // This is a lower bound, because a page written twice counts once.
        let written_per_second = as_f64(round.left) / round.seconds.max(1e-3) / runs;
        let may_run = SHRINK * round.pages_per_second / written_per_second.max(1.0);
        let needed = 100.0 - (may_run.clamp(0.0, 1.0) * 100.0).floor();
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "between 0 and 100"
        )]
        let needed = needed as u8;
        needed
            .max(self.throttle_percent.saturating_add(THROTTLE_STEP_PERCENT))
            .min(THROTTLE_MAX_PERCENT)
    }
}

/// The duty cycle of a throttled guest.
#[derive(Debug, Clone, Copy)]
pub(super) struct Throttle {
    is_paused: bool,
    until: Instant,
}

impl Throttle {
    /// Starts with the guest running.
    pub(super) fn new(now: Instant) -> Self {
        Self {
            is_paused: false,
            until: now,
        }
    }

    /// End of the current phase.
    pub(super) fn due(&self) -> Instant {
        self.until
    }

    /// Advances the cycle. Returns whether the guest must be paused at `now`.
    pub(super) fn is_paused(&mut self, percent: u8, now: Instant) -> bool {
        if percent == 0 {
            *self = Self::new(now);
        } else if now >= self.until {
            self.is_paused = !self.is_paused;
            let (paused, run) = phases(percent);
            self.until = now + if self.is_paused { paused } else { run };
        }
        self.is_paused
    }
}

/// Returns the lengths of the paused phase and the running phase.
fn phases(percent: u8) -> (Duration, Duration) {
    let paused = u32::from(percent.clamp(1, THROTTLE_MAX_PERCENT));
    let run = 100 - paused;
    let shorter = paused.min(run);
    (PHASE_MIN * paused / shorter, PHASE_MIN * run / shorter)
}

#[expect(clippy::cast_precision_loss, reason = "page counts are far below 2^52")]
fn as_f64(pages: usize) -> f64 {
    pages as f64
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const REST: usize = 1024;

    fn round(sent: usize, left: usize, pages_per_second: f64) -> Round {
        Round {
            sent,
            pages_per_second,
            seconds: as_f64(sent) / pages_per_second,
            left,
        }
    }

    #[test]
    fn rounds_continue_only_while_they_make_progress() {
        let mut convergence = Convergence::new(REST);
        for (sent, left, verdict) in [
            (260_000, 60_000, Verdict::Continue),
            (60_000, 20_000, Verdict::Continue),
            (20_000, REST, Verdict::StopAndCopy),
        ] {
            assert_eq!(
                convergence.evaluate(round(sent, left, 50_000.0), false),
                verdict
            );
            assert_eq!(convergence.throttle_percent(), 0);
        }
        // Each round leaves half a second of data. Neither throttling nor more rounds are justified.
        let mut stuck = Convergence::new(REST);
        let verdicts = [0; 4].map(|_| stuck.evaluate(round(25_000, 25_000, 50_000.0), false));
        let another = Verdict::Continue;
        assert_eq!(verdicts, [another, another, another, Verdict::StopAndCopy]);
        assert_eq!(stuck.throttle_percent(), 0);
    }

    #[test]
    fn throttles_instead_of_a_long_pause_unless_demoting() {
        let mut slow = Convergence::new(REST);
        let mut throttles = Vec::new();
        while slow.evaluate(round(50_000, 50_000, 1000.0), false) == Verdict::Continue {
            throttles.push(slow.throttle_percent());
        }
        assert!(throttles[0] >= 50 && throttles.is_sorted(), "{throttles:?}");
        assert_eq!(throttles.last(), Some(&THROTTLE_MAX_PERCENT));
        assert_eq!(
            slow.evaluate(round(50_000, 50_000, 1000.0), false),
            Verdict::Abort
        );
        let mut moves = Convergence::new(REST);
        let verdicts = [0; 4].map(|_| moves.evaluate(round(50_000, 50_000, 1000.0), true));
        assert_eq!(verdicts[3], Verdict::StopAndCopy);
    }

    #[test]
    fn empty_rounds_are_ignored() {
        let mut convergence = Convergence::new(REST);
        for _ in 0..10 {
            let verdict = convergence.evaluate(round(0, 50_000, 1e-3), false);
            assert_eq!(
                (verdict, convergence.throttle_percent()),
                (Verdict::Continue, 0)
            );
        }
        assert_eq!(
            convergence.evaluate(round(0, REST, 1e-3), false),
            Verdict::StopAndCopy
        );
    }

    #[test]
    fn throttle_meets_its_duty_cycle_with_short_pauses() {
        for percent in 1..=THROTTLE_MAX_PERCENT {
            let (paused, run) = phases(percent);
            let share = paused.as_secs_f64() / (paused + run).as_secs_f64();
            assert!(
                (share * 100.0 - f64::from(percent)).abs() < 0.01,
                "{percent}"
            );
            assert!(
                paused.min(run) == PHASE_MIN && paused < FIRST_PAUSE_MAX,
                "{percent}"
            );
        }
        let began = Instant::now();
        let mut throttle = Throttle::new(began);
        let step = Duration::from_millis(1);
        let is_paused = (0..1000)
            .filter(|&tick| throttle.is_paused(80, began + step * tick))
            .count();
        assert!((790..=810).contains(&is_paused), "{is_paused} of 1000");
        assert!(!throttle.is_paused(0, began + step * 1000));
    }

    /// Simulates a guest of `ram` pages that dirties `writes` pages per second in a working set of `hot` pages. The
    /// link transfers `throughput` pages per second. Returns the verdict, final pause, final throttle and number of
    /// rounds.
    fn simulate(ram: usize, hot: usize, writes: f64, throughput: f64) -> (Verdict, f64, u8, usize) {
        let mut convergence = Convergence::new(REST);
        let mut sent = ram;
        for rounds in 1..200 {
            let seconds = as_f64(sent) / throughput;
            let runs = f64::from(100 - convergence.throttle_percent()) / 100.0;
            // Writes are random within the working set, so some pages are hit twice.
            let written = writes * runs * seconds / as_f64(hot);
            #[expect(
                clippy::cast_possible_truncation,
                clippy::cast_sign_loss,
                reason = "at most the hot set"
            )]
            let left = (as_f64(hot) * (1.0 - (-written).exp())) as usize;
            let throttle = convergence.throttle_percent();
            let verdict = convergence.evaluate(round(sent, left, throughput), false);
            assert!(
                convergence.throttle_percent() >= throttle,
                "the throttle decreased"
            );
            if verdict != Verdict::Continue {
                return (verdict, as_f64(left) / throughput, throttle, rounds);
            }
            sent = left;
        }
        panic!("pre-copy did not terminate");
    }

    proptest! {
        #[test]
        fn pre_copy_terminates_with_a_bounded_pause(
            ram in 4096usize..4_000_000,
            hot_share in 0.001f64..1.0,
            writes in 0.0f64..3_000_000.0,
            throughput in 100.0f64..1_000_000.0,
        ) {
            #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "at most RAM")]
            let hot = (as_f64(ram) * hot_share).ceil() as usize;
            let (verdict, pause_s, throttle, rounds) = simulate(ram, hot, writes, throughput);
            prop_assert!(rounds <= 60, "{} rounds", rounds);
            if verdict == Verdict::StopAndCopy {
                let limit = if throttle == THROTTLE_MAX_PERCENT { LAST_PAUSE_MAX } else { FIRST_PAUSE_MAX };
                let bound = limit.as_secs_f64().max(as_f64(REST) / throughput);
                prop_assert!(pause_s <= bound, "a pause of {} s", pause_s);
            }
            // At full throttle the dirty rate is below half the link throughput.
            if writes / 100.0 < 0.45 * throughput || as_f64(hot) <= 5.0 * throughput {
                prop_assert_eq!(verdict, Verdict::StopAndCopy);
            }
        }
    }
}
