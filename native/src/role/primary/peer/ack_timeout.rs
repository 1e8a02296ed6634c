//! The ack timeout. The secondary acknowledges a transaction before applying it and reads nothing until it has
//! finished. The timeout is therefore extended while the secondary is applying. The caller supplies the time.

use std::time::{Duration, Instant};

use crate::limits::APPLY_TIMEOUT;

/// Assumed rate of a slow secondary: 256 MiB/s.
const APPLIED_PAGES_PER_SECOND: usize = 1 << 16;

/// The progress that the secondary last reported.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Patience {
    at_work: Option<Instant>,
    /// Pages in the last acknowledged transaction.
    pages: usize,
}

impl Patience {
    /// Records that the secondary is still applying a transaction.
    pub(super) fn works(&mut self, now: Instant) {
        self.at_work = Some(now);
    }

    /// Records the ack of a transaction with `pages` pages.
    pub(super) fn acked(&mut self, pages: usize) {
        self.pages = pages;
    }

    /// Timeout for a blocking write, during which heartbeats are not read: `timeout` plus the estimated apply time.
    pub(super) fn unheard(&self, timeout: Duration) -> Duration {
        let applying = Duration::from_secs((self.pages / APPLIED_PAGES_PER_SECOND) as u64);
        timeout + applying.min(APPLY_TIMEOUT)
    }

    /// Whether the secondary has timed out after `waited`. `timeout` is the limit for an idle secondary.
    pub(super) fn is_over(&self, waited: Duration, timeout: Duration, now: Instant) -> bool {
        let idle = self
            .at_work
            .map_or(waited, |at| now.saturating_duration_since(at).min(waited));
        idle >= timeout || waited >= timeout.max(APPLY_TIMEOUT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn write_timeout_grows_with_the_transaction_size() {
        let timeout = Duration::from_secs(3);
        let mut patience = Patience::default();
        for (pages, seconds) in [(0, 3), (4096, 3), (1 << 20, 19), (1 << 30, 63)] {
            patience.acked(pages);
            assert_eq!(patience.unheard(timeout).as_secs(), seconds, "{pages}");
        }
    }

    #[test]
    fn progress_extends_the_timeout_up_to_a_limit() {
        let (began, timeout) = (Instant::now(), Duration::from_secs(3));
        let mut patience = Patience::default();
        let is_over = |patience: &Patience, seconds| {
            let waited = Duration::from_secs(seconds);
            patience.is_over(waited, timeout, began + waited)
        };
        assert!(!is_over(&patience, 2) && is_over(&patience, 3));
        patience.works(began + Duration::from_secs(10));
        assert!(!is_over(&patience, 12) && is_over(&patience, 13));
        patience.works(began + APPLY_TIMEOUT);
        assert!(is_over(&patience, APPLY_TIMEOUT.as_secs()));
        // Progress reported before the wait does not extend it.
        let now = began + APPLY_TIMEOUT + Duration::from_secs(1);
        assert!(!patience.is_over(Duration::ZERO, timeout, now));
        assert!(patience.is_over(timeout, timeout, now + timeout));
    }
}
