//! The failed background reads of a disk replica, until the role has reported them and a resync rewrites their ranges.

use std::io;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Further ranges are only counted. A later read finds them again.
const RANGES_MAX: usize = 1024;

/// What the background reads have found on the disk replicas of a guest.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReadFailures {
    /// The reads that have failed or stalled since the last query.
    pub count: u64,
    /// The message for one of those reads.
    pub message: Option<String>,
    /// A range is unreadable, and the next resync rewrites it.
    pub needs_resync: bool,
}

/// The errors of one disk replica.
#[derive(Debug, Default)]
pub(super) struct ReadErrors(Mutex<Log>);

#[derive(Debug, Default)]
struct Log {
    ranges: Vec<Range<u64>>,
    unreported: u64,
    message: Option<String>,
}

impl ReadErrors {
    /// Records the `error` for `range` of the backend `store`. Logs each range once.
    pub(super) fn record(&self, store: &str, range: Range<u64>, error: &io::Error) {
        let mut log = self.lock();
        log.unreported += 1;
        log.message = Some(format!(
            "failed to read the replicated disk {store}: {error}"
        ));
        if log.ranges.len() < RANGES_MAX && !log.ranges.contains(&range) {
            log.ranges.push(range.clone());
            drop(log);
            let bytes = range.end - range.start;
            tracing::warn!(%error, offset = range.start, bytes, "a range of {store} is unreadable");
        }
    }

    pub(super) fn report(&self, failures: &mut ReadFailures) {
        let mut log = self.lock();
        failures.count += std::mem::take(&mut log.unreported);
        failures.message = log.message.take().or(failures.message.take());
        failures.needs_resync |= !log.ranges.is_empty();
    }

    pub(super) fn take_ranges(&self) -> Vec<Range<u64>> {
        std::mem::take(&mut self.lock().ranges)
    }

    fn lock(&self) -> MutexGuard<'_, Log> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
