//! I/O counters that distinguish a slow backend from a hung one.

use std::sync::atomic::{AtomicU64, Ordering};

/// Counts started and completed backend operations.
#[derive(Debug, Default)]
pub struct Activity {
    started: AtomicU64,
    done: AtomicU64,
}

impl Activity {
    /// Runs `work` and counts it as one backend operation.
    pub fn count<T>(&self, work: impl FnOnce() -> T) -> T {
        self.started.fetch_add(1, Ordering::Relaxed);
        let done = work();
        self.done.fetch_add(1, Ordering::Relaxed);
        done
    }

    /// Whether an operation is in flight.
    pub fn is_busy(&self) -> bool {
        let done = self.done();
        self.started.load(Ordering::Relaxed) != done
    }

    /// The number of completed operations. It stops increasing when the backend hangs.
    pub fn done(&self) -> u64 {
        self.done.load(Ordering::Relaxed)
    }
}
