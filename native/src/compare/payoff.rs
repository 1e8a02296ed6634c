//! Decides whether comparing pays. The caller supplies the time.
//!
//! The pair has a credit, whose unit is the time of one ordinary checkpoint. A packet that matches within that time earns one unit.
//! A longer wait for the follower costs its length, and a forced checkpoint costs [`ROLLBACK_COST`]. Without credit, the pair falls
//! back to checkpoints, and tries again after a delay that doubles each time.
//!
//! That unit suits both KVM and TCG, whose rollbacks differ widely. Packets that wait together are charged once, so that one
//! rollback does not count for every connection.

use std::time::{Duration, Instant};

use super::reason::Reason;

/// Stands for the work of a rollback. The wait for the follower's next reply is charged separately.
const ROLLBACK_COST: i32 = 20;
/// The limit on the cost of one wait, so that a single stall of the secondary does not end an attempt.
const WAIT_COST_MAX: i32 = 100;
/// The credit at the start of an attempt. It allows a few new connections and one long wait.
const FIRST_CREDIT: i32 = 190;
/// The limit of the credit, so that a change of load is noticed soon.
const CREDIT_MAX: i32 = 1000;
const RETRY_DELAY_MIN: Duration = Duration::from_secs(2);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(64);
/// The retry delay while the follower starts. Such an attempt costs no rollback.
const STARTING_DELAY: Duration = Duration::from_millis(250);
/// How long a packet may wait for the follower. Under TCG, the first reply after a rollback takes 60 ms.
const TIMEOUT_MIN: Duration = Duration::from_millis(300);
/// A packet may wait for this many checkpoints if that is longer. A host with slow checkpoints also has slow rollbacks.
const TIMEOUT_CHECKPOINTS: u32 = 20;

/// The fallback policy.
#[derive(Debug)]
pub struct Payoff {
    credit: i32,
    retry_delay: Duration,
    /// The reason for the current fallback, and the time of the next attempt.
    fallback: Option<(Reason, Instant)>,
    /// The moving average of the time from the start of an ordinary checkpoint to the release of its output.
    checkpoint_delay: Option<Duration>,
    /// Packets that wait together are charged once.
    charged_until: Option<Instant>,
}

impl Default for Payoff {
    fn default() -> Self {
        Self {
            credit: FIRST_CREDIT,
            retry_delay: RETRY_DELAY_MIN,
            fallback: None,
            checkpoint_delay: None,
            charged_until: None,
        }
    }
}

impl Payoff {
    /// The reason why the pair uses checkpoints, if it does.
    pub fn fallback(&self) -> Option<Reason> {
        self.fallback.map(|(reason, _)| reason)
    }

    /// How long a packet waits for the follower before it forces a checkpoint.
    pub fn timeout(&self) -> Duration {
        TIMEOUT_MIN.max(self.checkpoint_delay.unwrap_or_default() * TIMEOUT_CHECKPOINTS)
    }

    /// Whether to compare the epoch that starts at `now`. Ends a fallback whose delay has passed.
    pub fn admit(&mut self, now: Instant) -> bool {
        if self.fallback.take_if(|(_, until)| now >= *until).is_some() {
            self.credit = FIRST_CREDIT;
        }
        self.fallback.is_none()
    }

    /// Records how long a checkpoint has delayed its output. A compared epoch is longer than an ordinary one, so its checkpoint
    /// can only lower the estimate.
    pub fn record_checkpoint(&mut self, delay: Duration, was_compared: bool) {
        let usual = self.checkpoint_delay.unwrap_or(delay);
        self.checkpoint_delay = Some(if delay * 2 < usual {
            (usual + delay) / 2
        } else if was_compared {
            usual
        } else {
            (usual * 7 + delay) / 8
        });
    }

    /// Records a compared epoch without any output. The load that has used the credit is over.
    pub fn record_quiet_epoch(&mut self) {
        (self.credit, self.retry_delay) = (self.credit.max(FIRST_CREDIT), RETRY_DELAY_MIN);
    }

    /// Records a packet that has matched after a wait since `offered_at`.
    pub fn record_match(&mut self, offered_at: Instant, now: Instant) {
        if let Some(cost) = self.wait_cost(offered_at, now) {
            return self.charge(cost, Reason::Slow, now);
        }
        self.credit = (self.credit + 1).min(CREDIT_MAX);
        if self.credit == CREDIT_MAX {
            self.retry_delay = RETRY_DELAY_MIN;
        }
    }

    /// Records that the comparison of an epoch has ended early. The oldest unmatched packet has waited since `offered_at`.
    pub fn record_unmatched(&mut self, reason: Reason, offered_at: Instant, now: Instant) {
        if reason == Reason::Starting {
            self.fallback = Some((reason, now + STARTING_DELAY));
        } else if reason.is_cured_by_rollback() {
            let wait_cost = self.wait_cost(offered_at, now).unwrap_or(0);
            self.charge(ROLLBACK_COST + wait_cost, reason, now);
        } else {
            self.fall_back(reason, now);
        }
    }

    /// Returns `None` if a checkpoint would have taken longer.
    fn wait_cost(&mut self, offered_at: Instant, now: Instant) -> Option<i32> {
        let is_late = |usual: &Duration| now.saturating_duration_since(offered_at) > *usual;
        let usual = self.checkpoint_delay.filter(is_late)?;
        let since = (self.charged_until.replace(now)).map_or(offered_at, |it| it.max(offered_at));
        let units = now.saturating_duration_since(since).as_nanos() / usual.as_nanos().max(1);
        Some(i32::try_from(units).map_or(WAIT_COST_MAX, |units| units.clamp(1, WAIT_COST_MAX)))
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
mod tests;
