//! Decides whether comparing pays. The caller supplies the time.
//!
//! The pair has a credit, counted in packets. A packet that matches sooner than a checkpoint would have released it adds one.
//! A later match takes one, and a forced checkpoint takes [`ROLLBACK_COST`]. Without credit, the pair falls back to checkpoints,
//! and tries again after a delay that doubles each time.

use std::time::{Duration, Instant};

use super::reason::Reason;

/// A rollback delays the guest's replies by about as much as this many matches save.
const ROLLBACK_COST: i32 = 100;
/// The credit at the start of an attempt. It allows one forced checkpoint.
const FIRST_CREDIT: i32 = 190;
/// The limit of the credit, so that a change of load is noticed soon.
const CREDIT_MAX: i32 = 1000;
const RETRY_DELAY_MIN: Duration = Duration::from_secs(2);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(64);
/// The retry delay while the follower starts. Such an attempt costs no rollback.
const STARTING_DELAY: Duration = Duration::from_millis(250);

/// The fallback policy.
#[derive(Debug)]
pub struct Payoff {
    credit: i32,
    retry_delay: Duration,
    /// The reason for the current fallback, and the time of the next attempt.
    fallback: Option<(Reason, Instant)>,
    /// The moving average of the time from the start of a checkpoint to the release of its output.
    checkpoint_delay: Option<Duration>,
}

impl Default for Payoff {
    fn default() -> Self {
        Self {
            credit: FIRST_CREDIT,
            retry_delay: RETRY_DELAY_MIN,
            fallback: None,
            checkpoint_delay: None,
        }
    }
}

impl Payoff {
    /// The reason why the pair uses checkpoints, if it does.
    pub fn fallback(&self) -> Option<Reason> {
        self.fallback.map(|(reason, _)| reason)
    }

    /// Whether to compare the epoch that starts at `now`. Ends a fallback whose delay has passed.
    pub fn admit(&mut self, now: Instant) -> bool {
        if self.fallback.take_if(|(_, until)| now >= *until).is_some() {
            self.credit = FIRST_CREDIT;
        }
        self.fallback.is_none()
    }

    /// Records how long an ordinary checkpoint has delayed its output.
    pub fn record_checkpoint(&mut self, delay: Duration) {
        let average = self.checkpoint_delay.unwrap_or(delay);
        self.checkpoint_delay = Some((average * 7 + delay) / 8);
    }

    /// Records a packet that matched after `delay`.
    pub fn record_match(&mut self, delay: Duration, now: Instant) {
        if self.checkpoint_delay.is_some_and(|usual| delay > usual) {
            return self.charge(1, Reason::Slow, now);
        }
        self.credit = (self.credit + 1).min(CREDIT_MAX);
        if self.credit == CREDIT_MAX {
            self.retry_delay = RETRY_DELAY_MIN;
        }
    }

    /// Records that the comparison of an epoch has ended early.
    pub fn record_unmatched(&mut self, reason: Reason, now: Instant) {
        if reason == Reason::Starting {
            self.fallback = Some((reason, now + STARTING_DELAY));
        } else if reason.is_cured_by_rollback() {
            self.charge(ROLLBACK_COST, reason, now);
        } else {
            self.fall_back(reason, now);
        }
    }

    fn charge(&mut self, cost: i32, reason: Reason, now: Instant) {
        self.credit -= cost;
        if self.credit < 0 && self.fallback.is_none() {
            self.fall_back(reason, now);
        }
    }

    fn fall_back(&mut self, reason: Reason, now: Instant) {
        self.fallback = Some((reason, now + self.retry_delay));
        self.retry_delay = (self.retry_delay * 2).min(RETRY_DELAY_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Runs 50 epochs, each with `matches` matches and one forced checkpoint.
    fn fallback_at(matches: usize) -> Option<Reason> {
        let (mut payoff, now) = (Payoff::default(), Instant::now());
        for _ in 0..50 {
            (0..matches).for_each(|_| payoff.record_match(MS, now));
            payoff.record_unmatched(Reason::Different, now);
        }
        payoff.fallback()
    }

    #[test]
    fn pair_falls_back_above_one_rollback_per_hundred_matches() {
        assert_eq!(fallback_at(100), None);
        assert_eq!(fallback_at(90), Some(Reason::Different));
    }

    #[test]
    fn pair_falls_back_if_most_matches_take_longer_than_a_checkpoint() {
        for (delays, wanted) in [([1, 1, 90], None), ([1, 3, 3], Some(Reason::Slow))] {
            let (mut payoff, now) = (Payoff::default(), Instant::now());
            payoff.record_checkpoint(2 * MS);
            for delay in delays.into_iter().cycle().take(3000) {
                payoff.record_match(delay * MS, now);
            }
            assert_eq!(payoff.fallback(), wanted);
        }
    }

    /// Fails an attempt at `now`, and advances `now` to the next one. Returns the delay in seconds.
    fn fail(payoff: &mut Payoff, now: &mut Instant) -> u64 {
        payoff.record_unmatched(Reason::Failed, *now);
        let began = *now;
        while !payoff.admit(*now) {
            *now += Duration::from_secs(1);
        }
        (*now - began).as_secs()
    }

    #[test]
    fn retry_delay_doubles_until_an_attempt_pays() {
        let (mut payoff, mut now) = (Payoff::default(), Instant::now());
        let delays = [(); 7].map(|()| fail(&mut payoff, &mut now));
        assert_eq!(delays, [2, 4, 8, 16, 32, 64, 64]);
        (0..CREDIT_MAX).for_each(|_| payoff.record_match(MS, now));
        assert_eq!(fail(&mut payoff, &mut now), 2);
    }

    #[test]
    fn starting_follower_does_not_lengthen_the_delay() {
        let (mut payoff, mut now) = (Payoff::default(), Instant::now());
        for _ in 0..9 {
            payoff.record_unmatched(Reason::Starting, now);
            assert!(!payoff.admit(now));
            now += STARTING_DELAY;
            assert!(payoff.admit(now));
        }
        assert_eq!(fail(&mut payoff, &mut now), 2);
    }
}
