//! The status snapshot that the data thread publishes.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use super::messages::Status;
use crate::alive::{Alive, millis};

/// Written by the data thread, read by the control thread. Clones share it.
#[derive(Debug, Clone)]
pub struct SharedStatus {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    status: Mutex<Status>,
    alive: Alive,
    created: Instant,
    /// Time of the last message from a peer, in milliseconds since `created`.
    heard_ms: AtomicU64,
}

impl SharedStatus {
    /// Creates a snapshot with the initial `status`. `alive` is the data thread's heartbeat.
    pub fn new(status: Status, alive: Alive) -> Self {
        let shared = Shared {
            status: Mutex::new(status),
            alive,
            created: Instant::now(),
            heard_ms: AtomicU64::new(0),
        };
        Self {
            shared: Arc::new(shared),
        }
    }

    /// Records a data thread heartbeat. This is cheap enough for every loop iteration.
    pub fn beat(&self) {
        self.shared.alive.beat();
    }

    /// Records a heartbeat from a data thread that has been blocked on the guest's disks for `waited`.
    pub fn beat_at_disks(&self, waited: Duration) {
        self.shared.alive.beat_at_disks(waited);
    }

    /// Marks the data thread as alive for up to `most`, before an uninterruptible operation.
    pub fn beat_ahead(&self, most: Duration) {
        self.shared.alive.beat_ahead(most);
    }

    /// Records the time of the last message from a peer. This is as cheap as `beat`.
    pub fn record_peer_activity(&self, at: Instant) {
        let since_creation = at.saturating_duration_since(self.shared.created);
        self.shared
            .heard_ms
            .store(millis(since_creation), Ordering::Relaxed);
    }

    /// Replaces the status and records a heartbeat. `snapshot` updates the time-dependent fields.
    pub fn publish(&self, status: Status) {
        *self.lock() = status;
        self.beat();
    }

    /// Modifies the status in place without allocating, and records a heartbeat.
    pub fn update(&self, change: impl FnOnce(&mut Status)) {
        change(&mut self.lock());
        self.beat();
    }

    /// The status with `data_thread_idle_ms`, `disks_wait_ms` and `peer.silence_ms` as of now.
    pub fn snapshot(&self) -> Status {
        let mut status = self.lock().clone();
        status.data_thread_idle_ms = self.shared.alive.idle_ms();
        let heard_ms = self.shared.heard_ms.load(Ordering::Relaxed);
        status.peer.silence_ms = millis(self.shared.created.elapsed()).saturating_sub(heard_ms);
        let waited_ms = self.shared.alive.disks_wait_ms();
        // An I/O error published before the current wait may no longer apply.
        status.disks_refuse &= waited_ms == 0;
        status.disks_wait_ms = status.disks_wait_ms.max(waited_ms);
        status
    }

    fn lock(&self) -> MutexGuard<'_, Status> {
        // Ignore poisoning: the status is most useful after a panic.
        self.shared
            .status
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}
