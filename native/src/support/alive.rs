//! Liveness tracking for the data thread.

use std::fmt::Debug;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

/// The disks of one guest. The data thread may be waiting for them, directly or through QEMU.
pub trait DiskActivity: Debug + Send + Sync {
    /// Whether I/O may be in flight. Never waits for that I/O or for the data thread.
    fn is_busy(&self) -> bool;
}

/// The data thread's heartbeat, which other threads read. Clones share the same state.
#[derive(Debug, Clone)]
pub struct Alive {
    made: Instant,
    last_beat_ms: Arc<AtomicU64>,
    disks_wait_ms: Arc<AtomicU64>,
    are_disks_failing: Arc<AtomicBool>,
    waiting_reads: Arc<AtomicU64>,
    disks: Arc<Mutex<Vec<Weak<dyn DiskActivity>>>>,
}

impl Default for Alive {
    fn default() -> Self {
        Self {
            made: Instant::now(),
            last_beat_ms: Arc::default(),
            disks_wait_ms: Arc::default(),
            are_disks_failing: Arc::default(),
            waiting_reads: Arc::default(),
            disks: Arc::default(),
        }
    }
}

impl Alive {
    /// Records a heartbeat. It is cheap enough to call on every loop iteration.
    pub fn beat(&self) {
        self.last_beat_ms.store(self.now_ms(), Ordering::Relaxed);
        self.disks_wait_ms.store(0, Ordering::Relaxed);
    }

    /// Records a heartbeat while the data thread has been blocked on disk I/O for `waited`.
    pub fn beat_at_disks(&self, waited: Duration) {
        self.beat();
        self.disks_wait_ms.store(millis(waited), Ordering::Relaxed);
        self.are_disks_failing.store(false, Ordering::Relaxed);
    }

    /// Like [`Alive::beat_at_disks`], for disks that return errors instead of hanging.
    pub fn beat_at_failing_disks(&self, waited: Duration) {
        self.are_disks_failing.store(true, Ordering::Relaxed);
        self.last_beat_ms.store(self.now_ms(), Ordering::Relaxed);
        self.disks_wait_ms.store(millis(waited), Ordering::Relaxed);
    }

    /// Whether the last wait for the disks was due to errors.
    pub fn are_disks_failing(&self) -> bool {
        self.are_disks_failing.load(Ordering::Relaxed)
    }

    /// How long the thread has been blocked on disk I/O, in ms. 0 if it is not blocked.
    pub fn disks_wait_ms(&self) -> u64 {
        self.disks_wait_ms.load(Ordering::Relaxed)
    }

    /// Runs `wait`, in which a failed read waits for a failover. The data thread may block on that read, so it cannot report it.
    pub fn while_unreadable(&self, wait: impl FnOnce()) {
        self.waiting_reads.fetch_add(1, Ordering::Relaxed);
        wait();
        self.waiting_reads.fetch_sub(1, Ordering::Relaxed);
    }

    /// Whether a failed read waits for a failover.
    pub fn is_unreadable(&self) -> bool {
        self.waiting_reads.load(Ordering::Relaxed) > 0
    }

    /// Includes `disks` in [`Alive::are_disks_busy`].
    pub fn watch_disks(&self, disks: Weak<dyn DiskActivity>) {
        self.watched_disks().push(disks);
    }

    /// Ends that. A reader of the status therefore never holds the last reference, whose release closes the backends.
    pub fn forget_disks(&self, disks: &dyn DiskActivity) {
        (self.watched_disks()).retain(|watched| !std::ptr::addr_eq(watched.as_ptr(), disks));
    }

    /// Whether disk I/O may be in flight now. The answer does not depend on the data thread, which may be stuck.
    pub fn are_disks_busy(&self) -> bool {
        let watched = self.watched_disks();
        (watched.iter().filter_map(Weak::upgrade)).any(|disks| disks.is_busy())
    }

    fn watched_disks(&self) -> MutexGuard<'_, Vec<Weak<dyn DiskActivity>>> {
        self.disks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts the thread as alive for the next `most`. Call this before an uninterruptible operation.
    pub fn beat_ahead(&self, most: Duration) {
        let until_ms = self.now_ms().saturating_add(millis(most));
        self.last_beat_ms.store(until_ms, Ordering::Relaxed);
    }

    /// The time since the last heartbeat, in ms.
    pub fn idle_ms(&self) -> u64 {
        let last_beat_ms = self.last_beat_ms.load(Ordering::Relaxed);
        self.now_ms().saturating_sub(last_beat_ms)
    }

    fn now_ms(&self) -> u64 {
        millis(self.made.elapsed())
    }
}

/// Whole milliseconds.
pub fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn announced_busy_period_does_not_count_as_idle() {
        let alive = Alive::default();
        std::thread::sleep(Duration::from_millis(20));
        assert!(alive.idle_ms() >= 20);
        alive.beat_ahead(Duration::from_secs(3600));
        std::thread::sleep(Duration::from_millis(20));
        assert_eq!(alive.idle_ms(), 0);
        // The next heartbeat ends the announced period.
        alive.beat();
        std::thread::sleep(Duration::from_millis(20));
        assert!(alive.idle_ms() >= 20);
    }
}
