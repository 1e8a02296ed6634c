//! Limits the rate of a log message that a guest can trigger at will.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Messages that may be logged in quick succession.
const BURST: u32 = 20;
/// The interval between messages after a burst.
const INTERVAL: Duration = Duration::from_secs(10);

/// A token bucket for one message.
#[derive(Debug)]
pub(crate) struct LogBudget(Mutex<Bucket>);

#[derive(Debug)]
struct Bucket {
    /// When the bucket will be full again.
    full_at: Option<Instant>,
    suppressed: u64,
}

impl LogBudget {
    pub(crate) const fn new() -> Self {
        Self(Mutex::new(Bucket {
            full_at: None,
            suppressed: 0,
        }))
    }

    /// Calls `log` unless the budget is used up. Its argument is the number of messages dropped since the last call, if any.
    pub(crate) fn log(&self, now: Instant, log: impl FnOnce(Option<u64>)) {
        let mut bucket = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let full_at = bucket.full_at.map_or(now, |at| at.max(now)) + INTERVAL;
        if full_at > now + INTERVAL * BURST {
            bucket.suppressed += 1;
            return;
        }
        bucket.full_at = Some(full_at);
        log(Some(std::mem::take(&mut bucket.suppressed)).filter(|count| *count > 0));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_is_counted_instead_of_logged() {
        let (budget, start) = (LogBudget::new(), Instant::now());
        let mut logged = Vec::new();
        for _ in 0..1000 {
            budget.log(start, |suppressed| logged.push(suppressed));
        }
        assert_eq!(logged, [None; BURST as usize]);
        for _ in 0..2 {
            budget.log(start + INTERVAL, |suppressed| logged.push(suppressed));
        }
        assert_eq!(logged[BURST as usize..], [Some(980)]);
    }
}
