//! A deadline that does not count a stall of the host.
//!
//! A stall stops the awaited process too, so it says nothing about that process. The caller waits in short steps, and a step
//! that ends much too late counts only with its planned length.

use std::time::{Duration, Instant};

/// The longest wait between two looks at the clock.
const STEP: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy)]
pub(crate) struct Deadline {
    due: Instant,
    checked_at: Instant,
}

impl Deadline {
    pub(crate) fn after(timeout: Duration) -> Self {
        let checked_at = Instant::now();
        let due = checked_at + timeout;
        Self { due, checked_at }
    }

    /// How long to wait before the next call. Zero if the time is over.
    pub(crate) fn next_step(&mut self) -> Duration {
        self.step_at(Instant::now())
    }

    pub(crate) fn is_over(&mut self) -> bool {
        self.next_step().is_zero()
    }

    fn step_at(&mut self, now: Instant) -> Duration {
        let passed = now - std::mem::replace(&mut self.checked_at, now);
        if passed > 2 * STEP {
            self.due += passed.saturating_sub(STEP);
        }
        self.due.saturating_duration_since(now).min(STEP)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The steps that a wait of 10 s takes after its first step has lasted `first`.
    fn steps_after(first: Duration) -> usize {
        let mut deadline = Deadline::after(10 * STEP);
        let mut now = deadline.checked_at + first;
        std::iter::from_fn(|| {
            let step = deadline.step_at(now);
            now += step;
            (!step.is_zero()).then_some(())
        })
        .count()
    }

    #[test]
    fn a_stall_counts_as_one_step() {
        assert_eq!(steps_after(STEP), 9);
        assert_eq!(steps_after(2 * STEP), 8);
        assert_eq!(steps_after(35 * STEP), 9);
    }

    #[test]
    fn a_stall_does_not_make_a_zero_timeout_wait() {
        let mut deadline = Deadline::after(Duration::ZERO);
        assert!(deadline.step_at(deadline.checked_at + 35 * STEP).is_zero());
    }
}
