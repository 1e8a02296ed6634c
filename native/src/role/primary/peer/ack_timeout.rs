//! The ack timeout. The secondary acknowledges a transaction before applying it and reads nothing until it has
//! finished. The timeout is therefore extended while the secondary is applying. It is also extended while the kernel is
//! still transmitting the transaction, which takes seconds if many initial syncs share the link. The caller supplies
//! the time.

use std::time::{Duration, Instant};

use crate::limits::{APPLY_TIMEOUT, HEARTBEAT};

/// Assumed rate of a slow secondary: 256 MiB/s.
const APPLIED_PAGES_PER_SECOND: u64 = 1 << 16;

/// The time that a slow secondary takes to apply `pages` pages.
pub(super) fn apply_time(pages: usize) -> Duration {
    Duration::from_micros(pages as u64 * 1_000_000 / APPLIED_PAGES_PER_SECOND)
}

/// The wait for an ack after which the send queue is sampled. Most acks arrive earlier, which saves a system call.
const SAMPLE_QUEUE_AFTER: Duration = Duration::from_millis(50);

/// The last progress of the secondary or of the transmission.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct AckTimeout {
    last_progress: Option<Instant>,
    /// Pages in the last acknowledged transaction.
    pages: usize,
    /// The last sample of the kernel's send queue during this wait.
    queued_bytes: u32,
    last_check: Option<Instant>,
    /// The end and the length of this engine's last stall.
    stall: Option<(Instant, Duration)>,
}

impl AckTimeout {
    /// Records that the secondary is still applying a transaction.
    pub(super) fn record_progress(&mut self, now: Instant) {
        self.last_progress = Some(now);
    }

    /// Call this in every iteration of the event loop. A stall of this engine does not count against the secondary, whose ack
    /// may be unread. The secondary may also have stalled for the same reason.
    pub(super) fn watch_stall(&mut self, now: Instant) {
        let gap = now.saturating_duration_since(self.last_check.replace(now).unwrap_or(now));
        if gap > HEARTBEAT {
            self.stall = Some((now, gap));
        }
    }

    /// Counts a shrinking send queue as progress.
    pub(super) fn watch_queue(
        &mut self,
        waited: Duration,
        now: Instant,
        sample: impl FnOnce() -> u32,
    ) {
        if waited < SAMPLE_QUEUE_AFTER {
            self.queued_bytes = 0;
            return;
        }
        let queued_bytes = sample();
        if queued_bytes < self.queued_bytes {
            self.record_progress(now);
        }
        self.queued_bytes = queued_bytes;
    }

    /// Records the ack of a transaction with `pages` pages.
    pub(super) fn acked(&mut self, pages: usize) {
        self.pages = pages;
    }

    /// Timeout for a blocking write, during which heartbeats are not read: `timeout` plus the estimated apply time.
    pub(super) fn write_timeout(&self, timeout: Duration) -> Duration {
        timeout + apply_time(self.pages).min(APPLY_TIMEOUT)
    }

    /// Whether the secondary has timed out after `waited`. `timeout` is the limit for an idle secondary.
    pub(super) fn is_over(&self, waited: Duration, timeout: Duration, now: Instant) -> bool {
        let idle = self
            .last_progress
            .map_or(waited, |at| now.saturating_duration_since(at).min(waited));
        let stalled = self.stall.map_or(Duration::ZERO, |(end, length)| {
            idle.saturating_sub(now.saturating_duration_since(end))
                .min(length)
        });
        idle >= timeout + stalled || waited >= timeout.max(APPLY_TIMEOUT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_stall_does_not_count() {
        let (mut timer, began, s) = (AckTimeout::default(), Instant::now(), Duration::from_secs);
        timer.watch_stall(began + s(1));
        timer.watch_stall(began + s(11));
        let is_over = |from, now| timer.is_over(s(now - from), s(3), began + s(now));
        for (from, end) in [(0, 13), (5, 14), (20, 23)] {
            assert!(!is_over(from, end - 1) && is_over(from, end), "{from}");
        }
    }

    #[test]
    fn write_timeout_grows_with_the_transaction_size() {
        let timeout = Duration::from_secs(3);
        let mut ack_timeout = AckTimeout::default();
        for (pages, seconds) in [(0, 3), (4096, 3), (1 << 20, 19), (1 << 30, 63)] {
            ack_timeout.acked(pages);
            assert_eq!(
                ack_timeout.write_timeout(timeout).as_secs(),
                seconds,
                "{pages}"
            );
        }
    }

    #[test]
    fn only_a_shrinking_send_queue_extends_the_timeout() {
        let (began, timeout) = (Instant::now(), Duration::from_secs(3));
        let expires_after = |samples: [u32; 8]| {
            let mut ack_timeout = AckTimeout::default();
            (0..).zip(samples).find_map(|(seconds, bytes)| {
                let waited = Duration::from_secs(seconds);
                ack_timeout.watch_queue(waited, began + waited, || bytes);
                (ack_timeout.is_over(waited, timeout, began + waited)).then_some(seconds)
            })
        };
        assert_eq!(expires_after([400, 300, 200, 100, 0, 0, 0, 0]), Some(7));
        assert_eq!(expires_after([0; 8]), Some(3));
        // Heartbeats accumulate if the peer has failed.
        assert_eq!(
            expires_after([400, 401, 402, 403, 404, 405, 406, 407]),
            Some(3)
        );
    }

    #[test]
    fn progress_extends_the_timeout_up_to_a_limit() {
        let (began, timeout) = (Instant::now(), Duration::from_secs(3));
        let mut ack_timeout = AckTimeout::default();
        let is_over = |ack_timeout: &AckTimeout, seconds| {
            let waited = Duration::from_secs(seconds);
            ack_timeout.is_over(waited, timeout, began + waited)
        };
        assert!(!is_over(&ack_timeout, 2) && is_over(&ack_timeout, 3));
        ack_timeout.record_progress(began + Duration::from_secs(10));
        assert!(!is_over(&ack_timeout, 12) && is_over(&ack_timeout, 13));
        ack_timeout.record_progress(began + APPLY_TIMEOUT);
        assert!(is_over(&ack_timeout, APPLY_TIMEOUT.as_secs()));
        // Progress reported before the wait does not extend it.
        let now = began + APPLY_TIMEOUT + Duration::from_secs(1);
        assert!(!ack_timeout.is_over(Duration::ZERO, timeout, now));
        assert!(ack_timeout.is_over(timeout, timeout, now + timeout));
    }
}
