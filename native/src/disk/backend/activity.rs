//! I/O counters that distinguish a slow backend from a hung one.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Tracks the operations of one backend.
#[derive(Debug, Default)]
pub struct Activity(Mutex<Counters>);

#[derive(Debug, Default)]
struct Counters {
    in_flight: usize,
    done: u64,
    /// While an operation is in flight: the last completion, or the end of the idle time.
    waiting_since: Option<Instant>,
}

impl Activity {
    /// Runs `work` and counts it as one backend operation.
    pub fn count<T>(&self, work: impl FnOnce() -> T) -> T {
        let mut counters = self.lock();
        counters.in_flight += 1;
        counters.waiting_since.get_or_insert_with(Instant::now);
        drop(counters);
        let done = work();
        let mut counters = self.lock();
        counters.in_flight -= 1;
        counters.done += 1;
        counters.waiting_since = (counters.in_flight > 0).then(Instant::now);
        done
    }

    /// Whether an operation is in flight.
    pub fn is_busy(&self) -> bool {
        self.lock().in_flight > 0
    }

    /// The number of completed operations. It stops increasing when the backend hangs.
    pub fn done(&self) -> u64 {
        self.lock().done
    }

    /// How long operations have been in flight without any completing.
    pub fn stalled_for(&self) -> Duration {
        let since = self.lock().waiting_since;
        since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    fn lock(&self) -> MutexGuard<'_, Counters> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
