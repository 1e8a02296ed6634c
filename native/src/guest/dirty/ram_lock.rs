//! Locking between the thread that collects and captures pages and the fault handler.
//!
//! A hot/cold transition detects writes by comparison (see [`super::tracked_ram`]). A concurrent capture could copy a value that
//! the guest reverts before the comparison, and the page would wrongly count as clean. A capture therefore waits for any
//! running transition and blocks new ones. A checkpoint does this before it stops the guest, so transitions never extend the
//! pause.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;

use super::TrackerError;
use super::tracked_ram::TrackedRam;

/// Maximum yields while handing over the lock. The other thread takes it within microseconds once it is scheduled.
const YIELDS_MAX: usize = 1000;

/// The result of an attempt to cool chunks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cooled {
    /// Some chunks were cooled or turned out to be in use.
    Some,
    /// No chunk was cooled.
    Nothing,
    /// RAM is being captured.
    NotNow,
}

/// Guards the tracking state and blocks transitions during captures.
#[derive(Debug)]
pub(super) struct RamLock {
    tracked_ram: Mutex<TrackedRam>,
    /// The number of threads waiting for the lock.
    waiting: AtomicUsize,
    capturing: AtomicBool,
}

impl RamLock {
    pub(super) fn new(tracked_ram: TrackedRam) -> Self {
        Self {
            tracked_ram: Mutex::new(tracked_ram),
            waiting: AtomicUsize::new(0),
            capturing: AtomicBool::new(false),
        }
    }

    /// Acquires the lock.
    pub(super) fn lock(&self) -> MutexGuard<'_, TrackedRam> {
        self.waiting.fetch_add(1, Ordering::Relaxed);
        let tracked_ram = self
            .tracked_ram
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        self.waiting.fetch_sub(1, Ordering::Relaxed);
        tracked_ram
    }

    /// Hands the lock to a waiting thread and reacquires it. The mutex is unfair and would otherwise favour its last owner.
    fn yield_lock<'a>(
        &'a self,
        tracked_ram: MutexGuard<'a, TrackedRam>,
    ) -> MutexGuard<'a, TrackedRam> {
        if self.waiting.load(Ordering::Relaxed) == 0 {
            return tracked_ram;
        }
        drop(tracked_ram);
        for _ in 0..YIELDS_MAX {
            if self.waiting.load(Ordering::Relaxed) == 0 {
                break;
            }
            thread::yield_now();
        }
        self.lock()
    }

    /// Blocks hot/cold transitions.
    pub(super) fn begin_capture(&self) {
        self.capturing.store(true, Ordering::Release);
        // Wait for a running transition to finish.
        drop(self.lock());
    }

    /// Allows transitions again.
    pub(super) fn end_capture(&self) {
        self.capturing.store(false, Ordering::Release);
    }

    fn may_change(&self) -> bool {
        !self.capturing.load(Ordering::Acquire)
    }

    /// Write-protects the first batch of `pages` and returns the rest. Batching limits how long write faults wait for the
    /// lock.
    pub(super) fn rearm(&self, pages: Range<usize>) -> Result<Range<usize>, TrackerError> {
        let mut tracked_ram = self.lock();
        let rest = tracked_ram.rearm(pages)?;
        drop(self.yield_lock(tracked_ram));
        Ok(rest)
    }

    /// Resolves all pending write faults. Offers the lock to the other thread after each one.
    pub(super) fn handle_faults(&self) {
        let mut tracked_ram = self.lock();
        while tracked_ram.handle_next_fault(self.may_change()) {
            tracked_ram = self.yield_lock(tracked_ram);
        }
    }

    /// Cools a batch of idle chunks.
    pub(super) fn cool(&self) -> Cooled {
        if !self.may_change() {
            // Do not contend for the lock with the capturing thread.
            return Cooled::NotNow;
        }
        let mut tracked_ram = self.lock();
        if !self.may_change() {
            Cooled::NotNow
        } else if tracked_ram.cool() {
            Cooled::Some
        } else {
            Cooled::Nothing
        }
    }
}
