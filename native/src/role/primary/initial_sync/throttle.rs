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
const FRUITLESS_ROUNDS_MAX: u32 = 3;
/// Target ratio of remaining pages to sent pages per round.
const SHRINK: f64 = 0.5;
/// Minimum throttle increment, in percent of the time.
const BRAKE_STEP_PERCENT: u8 = 20;
pub(super) const BRAKE_MAX_PERCENT: u8 = 99;
/// Rounds at full throttle before the initial sync fails.
const HARDEST_ROUNDS_MAX: u32 = 4;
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
    Another,
    /// Pause the guest and copy the remaining pages.
    Enough,
    /// The initial sync cannot converge.
    Hopeless,
}

/// Convergence state across rounds.
#[derive(Debug)]
pub(super) struct Convergence {
    rest_pages: usize,
    /// A round makes progress if at most half this number of pages remains.
    halve_from: f64,
    fruitless_rounds: u32,
    hardest_rounds: u32,
    brake_percent: u8,
}

impl Convergence {
    /// Pre-copy always ends when at most `rest_pages` remain.
    pub(super) fn new(rest_pages: usize) -> Self {
        Self {
            rest_pages,
            halve_from: f64::INFINITY,
            fruitless_rounds: 0,
            hardest_rounds: 0,
            brake_percent: 0,
        }
    }

    /// Percentage of the time for which the guest is paused.
    pub(super) fn brake_percent(&self) -> u8 {
        self.brake_percent
    }

    /// Resets the progress history, because rounds before and after an interruption are not comparable.
    pub(super) fn interrupted(&mut self) {
        (self.halve_from, self.fruitless_rounds) = (f64::INFINITY, 0);
    }

    /// Evaluates a finished round. With `hurried`, a demotion is waiting and the final pause has no limit.
    pub(super) fn judge(&mut self, round: Round, hurried: bool) -> Verdict {
        if round.sent == 0 && round.left > self.rest_pages {
            // The round was empty, so it gives no measure of the dirty rate.
            return Verdict::Another;
        }
        let (left, sent) = (as_f64(round.left), as_f64(round.sent));
        if left <= self.halve_from * SHRINK {
            self.halve_from = left;
            self.fruitless_rounds = 0;
        } else {
            self.fruitless_rounds += 1;
        }
        let fruitless = self.fruitless_rounds >= FRUITLESS_ROUNDS_MAX;
        let pause_s = left / round.pages_per_second.max(1.0);
        let is_short = pause_s <= FIRST_PAUSE_MAX.as_secs_f64();
        if round.left <= self.rest_pages || (fruitless && (is_short || hurried)) {
            return Verdict::Enough;
        }
        if is_short && self.brake_percent > 0 {
            // One short pause affects the guest less than further throttling.
            return Verdict::Enough;
        }
        if is_short || left <= sent * SHRINK {
            return Verdict::Another;
        }
        if self.brake_percent == BRAKE_MAX_PERCENT {
            if pause_s <= LAST_PAUSE_MAX.as_secs_f64() {
                return Verdict::Enough;
            }
            self.hardest_rounds += 1;
            if self.hardest_rounds >= HARDEST_ROUNDS_MAX {
                return Verdict::Hopeless;
            }
        }
        self.brake_percent = self.harder(round);
        Verdict::Another
    }

    /// Increases the throttle when stop-and-copy is not an option. Returns false if it was already at the maximum.
    pub(super) fn brake_harder(&mut self, round: Round) -> bool {
        let harder = self.harder(round);
        std::mem::replace(&mut self.brake_percent, harder) < harder
    }

    /// The throttle percentage at which rounds shrink, given the dirty rate of `round`.
    fn harder(&self, round: Round) -> u8 {
        let runs = f64::from(100 - self.brake_percent) / 100.0;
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
            .max(self.brake_percent.saturating_add(BRAKE_STEP_PERCENT))
            .min(BRAKE_MAX_PERCENT)
    }
}

/// The duty cycle of a throttled guest.
#[derive(Debug, Clone, Copy)]
pub(super) struct Brake {
    stands: bool,
    until: Instant,
}

impl Brake {
    /// Starts with the guest running.
    pub(super) fn new(now: Instant) -> Self {
        Self {
            stands: false,
            until: now,
        }
    }

    /// End of the current phase.
    pub(super) fn due(&self) -> Instant {
        self.until
    }

    /// Advances the cycle. Returns whether the guest must be paused at `now`.
    pub(super) fn stands(&mut self, percent: u8, now: Instant) -> bool {
        if percent == 0 {
            *self = Self::new(now);
        } else if now >= self.until {
            self.stands = !self.stands;
            let (still, run) = phases(percent);
            self.until = now + if self.stands { still } else { run };
        }
        self.stands
    }
}

/// Returns the lengths of the paused phase and the running phase.
fn phases(percent: u8) -> (Duration, Duration) {
    let still = u32::from(percent.clamp(1, BRAKE_MAX_PERCENT));
    let run = 100 - still;
    let shorter = still.min(run);
    (PHASE_MIN * still / shorter, PHASE_MIN * run / shorter)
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
            (260_000, 60_000, Verdict::Another),
            (60_000, 20_000, Verdict::Another),
            (20_000, REST, Verdict::Enough),
        ] {
            assert_eq!(
                convergence.judge(round(sent, left, 50_000.0), false),
                verdict
            );
            assert_eq!(convergence.brake_percent(), 0);
        }
        // Each round leaves half a second of data. Neither throttling nor more rounds are justified.
        let mut stuck = Convergence::new(REST);
        let verdicts = [0; 4].map(|_| stuck.judge(round(25_000, 25_000, 50_000.0), false));
        let another = Verdict::Another;
        assert_eq!(verdicts, [another, another, another, Verdict::Enough]);
        assert_eq!(stuck.brake_percent(), 0);
    }

    #[test]
    fn throttles_instead_of_a_long_pause_unless_demoting() {
        let mut slow = Convergence::new(REST);
        let mut brakes = Vec::new();
        while slow.judge(round(50_000, 50_000, 1000.0), false) == Verdict::Another {
            brakes.push(slow.brake_percent());
        }
        assert!(brakes[0] >= 50 && brakes.is_sorted(), "{brakes:?}");
        assert_eq!(brakes.last(), Some(&BRAKE_MAX_PERCENT));
        assert_eq!(
            slow.judge(round(50_000, 50_000, 1000.0), false),
            Verdict::Hopeless
        );
        let mut moves = Convergence::new(REST);
        let verdicts = [0; 4].map(|_| moves.judge(round(50_000, 50_000, 1000.0), true));
        assert_eq!(verdicts[3], Verdict::Enough);
    }

    #[test]
    fn empty_rounds_are_ignored() {
        let mut convergence = Convergence::new(REST);
        for _ in 0..10 {
            let verdict = convergence.judge(round(0, 50_000, 1e-3), false);
            assert_eq!(
                (verdict, convergence.brake_percent()),
                (Verdict::Another, 0)
            );
        }
        assert_eq!(
            convergence.judge(round(0, REST, 1e-3), false),
            Verdict::Enough
        );
    }

    #[test]
    fn throttle_meets_its_duty_cycle_with_short_pauses() {
        for percent in 1..=BRAKE_MAX_PERCENT {
            let (still, run) = phases(percent);
            let share = still.as_secs_f64() / (still + run).as_secs_f64();
            assert!(
                (share * 100.0 - f64::from(percent)).abs() < 0.01,
                "{percent}"
            );
            assert!(
                still.min(run) == PHASE_MIN && still < FIRST_PAUSE_MAX,
                "{percent}"
            );
        }
        let began = Instant::now();
        let mut brake = Brake::new(began);
        let step = Duration::from_millis(1);
        let stands = (0..1000)
            .filter(|&tick| brake.stands(80, began + step * tick))
            .count();
        assert!((790..=810).contains(&stands), "{stands} of 1000");
        assert!(!brake.stands(0, began + step * 1000));
    }

    /// Simulates a guest of `ram` pages that dirties `writes` pages per second in a working set of `hot` pages. The
    /// link transfers `carries` pages per second. Returns the verdict, final pause, final throttle and number of
    /// rounds.
    fn simulate(ram: usize, hot: usize, writes: f64, carries: f64) -> (Verdict, f64, u8, usize) {
        let mut convergence = Convergence::new(REST);
        let mut sent = ram;
        for rounds in 1..200 {
            let seconds = as_f64(sent) / carries;
            let runs = f64::from(100 - convergence.brake_percent()) / 100.0;
            // Writes are random within the working set, so some pages are hit twice.
            let written = writes * runs * seconds / as_f64(hot);
            #[expect(
                clippy::cast_possible_truncation,
                clippy::cast_sign_loss,
                reason = "at most the hot set"
            )]
            let left = (as_f64(hot) * (1.0 - (-written).exp())) as usize;
            let brake = convergence.brake_percent();
            let verdict = convergence.judge(round(sent, left, carries), false);
            assert!(
                convergence.brake_percent() >= brake,
                "the throttle decreased"
            );
            if verdict != Verdict::Another {
                return (verdict, as_f64(left) / carries, brake, rounds);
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
            carries in 100.0f64..1_000_000.0,
        ) {
            #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "at most RAM")]
            let hot = (as_f64(ram) * hot_share).ceil() as usize;
            let (verdict, pause_s, brake, rounds) = simulate(ram, hot, writes, carries);
            prop_assert!(rounds <= 60, "{} rounds", rounds);
            if verdict == Verdict::Enough {
                let most = if brake == BRAKE_MAX_PERCENT { LAST_PAUSE_MAX } else { FIRST_PAUSE_MAX };
                let bound = most.as_secs_f64().max(as_f64(REST) / carries);
                prop_assert!(pause_s <= bound, "a pause of {} s", pause_s);
            }
            // At full throttle the dirty rate is below half the link throughput.
            if writes / 100.0 < 0.45 * carries || as_f64(hot) <= 5.0 * carries {
                prop_assert_eq!(verdict, Verdict::Enough);
            }
        }
    }
}
