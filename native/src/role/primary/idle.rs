//! Takes fewer checkpoints and dirty-page scans of an idle guest.
//!
//! A guest is idle if it has produced no output, no disk write and few dirty pages for `idle_epoch_age_ms`. No client
//! waits for its checkpoints, so its epochs may last that long. Any activity restores the normal limits at once.
//!
//! The engine scans an idle guest only every 100 ms, so its first burst of writes can exceed `epoch_mib` by the writes of that
//! time.

use std::time::{Duration, Instant};

use crate::checkpoint::Policy;
use crate::spec::Spec;

/// Tracks whether the guest is idle. The caller supplies the time.
#[derive(Debug)]
pub struct IdleDetector {
    age: Duration,
    idle_age: Duration,
    active_at: Instant,
    /// Set while the guest is idle.
    next_poll: Option<Instant>,
}

impl IdleDetector {
    pub fn of(spec: &Spec, now: Instant) -> Self {
        let idle_age = Duration::from_millis(u64::from(spec.limits.idle_epoch_age_ms));
        Self::new(spec.epoch_bounds().age, idle_age, now)
    }

    /// The guest never counts as idle unless `idle_age` exceeds `age`.
    fn new(age: Duration, idle_age: Duration, now: Instant) -> Self {
        Self {
            age,
            idle_age,
            active_at: now,
            next_poll: None,
        }
    }

    pub fn observe(&mut self, is_active: bool, now: Instant) {
        if is_active || self.idle_age <= self.age {
            (self.active_at, self.next_poll) = (now, None);
        } else if now.saturating_duration_since(self.active_at) >= self.idle_age {
            self.next_poll.get_or_insert(now + self.age);
        }
    }

    /// Schedules the next scan of an idle guest. Returns false if the guest is active.
    pub fn polled(&mut self, now: Instant) -> bool {
        self.next_poll = self.next_poll.map(|_| now + self.age);
        self.next_poll.is_some()
    }

    /// The limit on the guest's run time in the current epoch.
    pub fn max_age(&self) -> Duration {
        self.next_poll.map_or(self.age, |_| self.idle_age)
    }

    /// When the next dirty-page scan is due, or `None` while the guest is paused.
    pub fn scan_due(&self, policy: &Policy) -> Option<Instant> {
        policy.scan_due().map(|due| self.next_poll.unwrap_or(due))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const AGE: Duration = Duration::from_millis(100);
    const IDLE_AGE: Duration = Duration::from_secs(1);

    #[test]
    fn guest_becomes_idle_after_the_idle_age() {
        let start = Instant::now();
        let mut idle = IdleDetector::new(AGE, IDLE_AGE, start);
        idle.observe(false, start + AGE);
        assert_eq!(idle.max_age(), AGE);
        assert!(!idle.polled(start + AGE));
        let now = start + IDLE_AGE;
        idle.observe(false, now);
        assert_eq!(idle.max_age(), IDLE_AGE);
        // Other events do not postpone the scan.
        idle.observe(false, now + AGE / 2);
        assert_eq!(idle.next_poll, Some(now + AGE));
        assert!(idle.polled(now + AGE));
        assert_eq!(idle.next_poll, Some(now + 2 * AGE));
    }

    #[test]
    fn activity_restores_the_limits_for_the_idle_age() {
        let start = Instant::now();
        let mut idle = IdleDetector::new(AGE, IDLE_AGE, start);
        let now = start + IDLE_AGE;
        idle.observe(false, now);
        idle.observe(true, now);
        assert_eq!((idle.max_age(), idle.next_poll), (AGE, None));
        idle.observe(false, now + IDLE_AGE / 2);
        assert_eq!(idle.max_age(), AGE);
    }

    #[test]
    fn guest_is_never_idle_without_a_longer_idle_age() {
        let start = Instant::now();
        for idle_age in [Duration::ZERO, AGE] {
            let mut idle = IdleDetector::new(AGE, idle_age, start);
            idle.observe(false, start + IDLE_AGE);
            assert_eq!((idle.max_age(), idle.next_poll), (AGE, None));
        }
    }
}
