//! Rate-limits the logging of peer errors so that a peer cannot flood the log. The first error of each kind is logged
//! immediately. Repeats are counted and reported periodically.

use std::collections::BTreeMap;
use std::time::Instant;

use crate::limits::{ERROR_KINDS_MAX, ERROR_LOG_INTERVAL};

/// Tracks when each kind of error was last logged.
#[derive(Debug)]
pub(crate) struct LogLimiter<K> {
    kinds: BTreeMap<K, Logged>,
}

impl<K> Default for LogLimiter<K> {
    fn default() -> Self {
        Self {
            kinds: BTreeMap::new(),
        }
    }
}

#[derive(Debug)]
struct Logged {
    at: Instant,
    /// Number of occurrences since it was last logged.
    suppressed: u64,
}

impl<K: Ord + Clone> LogLimiter<K> {
    /// Records an error and returns whether to log it now. At most [`ERROR_KINDS_MAX`] kinds are tracked and logged.
    pub(crate) fn note(&mut self, kind: K, now: Instant) -> bool {
        if self.kinds.len() >= ERROR_KINDS_MAX && !self.kinds.contains_key(&kind) {
            return false;
        }
        let mut is_new = false;
        let logged = self.kinds.entry(kind).or_insert_with(|| {
            is_new = true;
            Logged {
                at: now,
                suppressed: 0,
            }
        });
        logged.suppressed += u64::from(!is_new);
        is_new
    }

    /// Returns the kinds whose summary is due, with their repeat counts. A kind without repeats expires, so its next
    /// occurrence is logged immediately.
    pub(crate) fn due(&mut self, now: Instant) -> Vec<(K, u64)> {
        let mut due = Vec::new();
        self.kinds.retain(|kind, logged| {
            if now.saturating_duration_since(logged.at) < ERROR_LOG_INTERVAL {
                return true;
            }
            let has_recurred = logged.suppressed > 0;
            if has_recurred {
                due.push((kind.clone(), logged.suppressed));
                *logged = Logged {
                    at: now,
                    suppressed: 0,
                };
            }
            has_recurred
        });
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logs_first_error_and_counts_repeats() {
        let start = Instant::now();
        let mut log_limiter = LogLimiter::default();
        assert!(log_limiter.note("key", start));
        assert!(log_limiter.note("version", start));
        for _ in 0..1000 {
            assert!(!log_limiter.note("key", start));
        }
        assert!(log_limiter.due(start).is_empty());
        let later = start + ERROR_LOG_INTERVAL;
        assert_eq!(log_limiter.due(later), [("key", 1000)]);
        assert!(log_limiter.due(later).is_empty());
        assert!(
            !log_limiter.note("key", later),
            "a recurring error must stay suppressed"
        );
        assert!(
            log_limiter.note("version", later),
            "an expired error must be logged again"
        );
        assert_eq!(log_limiter.due(later + ERROR_LOG_INTERVAL), [("key", 1)]);
        assert!(log_limiter.due(later + 2 * ERROR_LOG_INTERVAL).is_empty());
        assert!(log_limiter.note("key", later + 2 * ERROR_LOG_INTERVAL));
    }

    #[test]
    fn limits_number_of_distinct_errors() {
        let start = Instant::now();
        let mut log_limiter = LogLimiter::default();
        let logged = (0..1000).filter(|number| log_limiter.note(*number, start));
        assert_eq!(logged.count(), ERROR_KINDS_MAX);
        let later = start + ERROR_LOG_INTERVAL;
        log_limiter.due(later);
        assert!(
            log_limiter.note(1000, later),
            "expiry must make room for a new kind"
        );
    }
}
