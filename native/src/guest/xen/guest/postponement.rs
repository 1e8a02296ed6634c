//! Limits the time for which a guest can postpone a save, because its output stays held meanwhile.

use std::time::{Duration, Instant};

use crate::guest::xen::error::XenError;
use crate::limits::{SAVE_RETRY_INTERVAL, SUSPEND_WAIT};

/// The attempts to save the guest since the last one that succeeded.
#[derive(Debug)]
pub(super) struct Postponement {
    timeout: Duration,
    /// The time of the attempts and of the delays between them. It excludes periods in which the engine wants no save.
    waited: Duration,
    retry_at: Option<Instant>,
}

impl Postponement {
    pub(super) fn new(timeout_ms: u32) -> Self {
        Self {
            timeout: Duration::from_millis(timeout_ms.into()),
            waited: Duration::ZERO,
            retry_at: None,
        }
    }

    /// Whether the next attempt must wait.
    pub(super) fn lasts(&self, now: Instant) -> bool {
        self.retry_at.is_some_and(|at| now < at)
    }

    /// Whether another attempt is likely to follow soon.
    pub(super) fn expects_attempt(&self, now: Instant) -> bool {
        (self.retry_at).is_some_and(|at| now < at + SAVE_RETRY_INTERVAL)
    }

    pub(super) fn end(&mut self) {
        (self.waited, self.retry_at) = (Duration::ZERO, None);
    }

    /// Records an attempt that found the guest not ready. After the timeout, each such attempt fails.
    pub(super) fn extend(&mut self, began: Instant, now: Instant) -> Result<(), XenError> {
        let before = self.waited;
        self.waited += now.saturating_duration_since(began) + SAVE_RETRY_INTERVAL;
        self.retry_at = Some(now + SAVE_RETRY_INTERVAL);
        let timeout_s = self.timeout.as_secs();
        if self.waited >= self.timeout {
            return Err(XenError::NoSuspend(timeout_s));
        }
        if before < SUSPEND_WAIT && self.waited >= SUSPEND_WAIT {
            tracing::warn!(
                timeout_s,
                "the checkpoint waits for the Xen guest to suspend itself"
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_consecutive_attempts_count_against_the_timeout() {
        let (mut postponement, mut now) = (Postponement::new(10_000), Instant::now());
        let mut fails = |postponement: &mut Postponement| {
            let began = now + Duration::from_secs(3600);
            now = began + Duration::from_secs(4);
            let outcome = postponement.extend(began, now);
            assert!(postponement.lasts(now) && !postponement.lasts(now + SAVE_RETRY_INTERVAL));
            outcome.is_err()
        };
        let outcomes = [(); 4].map(|()| fails(&mut postponement));
        assert_eq!(outcomes, [false, false, true, true]);
        postponement.end();
        assert!(!fails(&mut postponement));
    }
}
