//! The status snapshot that the data thread publishes.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use super::messages::Status;
use crate::disk::JournalHandle;
use crate::network::Report;
use crate::support::alive::{Alive, millis};

/// Later than any time, so that no wait results from it.
const NO_CHECKPOINT: u64 = u64::MAX;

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
    /// Capture time of the checkpoint in flight, in milliseconds since `created`. [`NO_CHECKPOINT`] if there is none.
    captured_ms: AtomicU64,
    /// How long the previous checkpoint waited for its ack.
    acked_after_ms: AtomicU64,
    network: OnceLock<Report>,
    journal: Mutex<JournalHandle>,
}

impl SharedStatus {
    /// Creates a snapshot with the initial `status`. `alive` is the data thread's heartbeat.
    pub fn new(status: Status, alive: Alive) -> Self {
        let shared = Shared {
            status: Mutex::new(status),
            alive,
            created: Instant::now(),
            heard_ms: AtomicU64::new(0),
            captured_ms: AtomicU64::new(NO_CHECKPOINT),
            acked_after_ms: AtomicU64::new(0),
            network: OnceLock::new(),
            journal: Mutex::default(),
        };
        Self {
            shared: Arc::new(shared),
        }
    }

    /// Includes the results of the network watch in each snapshot.
    pub fn include_network(&self, report: Report) {
        self.shared.network.get_or_init(|| report);
    }

    /// Includes this failover journal in each snapshot, until it is merged or closed.
    pub fn include_journal(&self, journal: JournalHandle) {
        *self
            .shared
            .journal
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = journal;
    }

    /// The last journal that was included.
    pub fn journal(&self) -> JournalHandle {
        self.shared
            .journal
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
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
        (self.shared.heard_ms).store(self.age_ms(at), Ordering::Relaxed);
    }

    /// Records the capture of a checkpoint. Its wait for the ack is then visible even while the data thread blocks on the link.
    pub fn record_checkpoint(&self, at: Instant) {
        (self.shared.captured_ms).store(self.age_ms(at), Ordering::Relaxed);
    }

    /// Ends the wait of that checkpoint.
    pub fn record_ack(&self, at: Instant) {
        let captured_ms = (self.shared.captured_ms).swap(NO_CHECKPOINT, Ordering::Relaxed);
        let waited_ms = self.age_ms(at).saturating_sub(captured_ms);
        (self.shared.acked_after_ms).store(waited_ms, Ordering::Relaxed);
    }

    /// Records the wait of the earlier of two checkpoints in flight.
    pub fn record_ack_wait(&self, waited: Duration) {
        (self.shared.acked_after_ms).store(millis(waited), Ordering::Relaxed);
    }

    /// Forgets the checkpoint after a disconnection.
    pub fn forget_checkpoint(&self) {
        (self.shared.captured_ms).store(NO_CHECKPOINT, Ordering::Relaxed);
        self.shared.acked_after_ms.store(0, Ordering::Relaxed);
    }

    fn age_ms(&self, at: Instant) -> u64 {
        millis(at.saturating_duration_since(self.shared.created))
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

    /// The status with `data_thread_idle_ms`, `disks_wait_ms`, `disks_unreadable`, `disks_busy`, `ack_wait_ms`, `journal`, `ports` and
    /// `peer.silence_ms` as of now.
    pub fn snapshot(&self) -> Status {
        let mut status = self.lock().clone();
        status.data_thread_idle_ms = self.shared.alive.idle_ms();
        let heard_ms = self.shared.heard_ms.load(Ordering::Relaxed);
        status.peer.silence_ms = millis(self.shared.created.elapsed()).saturating_sub(heard_ms);
        let waited_ms = self.shared.alive.disks_wait_ms();
        // An I/O error published before the current wait may no longer apply.
        if waited_ms > 0 {
            status.disks_refuse = self.shared.alive.are_disks_failing();
        }
        let captured_ms = self.shared.captured_ms.load(Ordering::Relaxed);
        let in_flight_ms = self.age_ms(Instant::now()).saturating_sub(captured_ms);
        status.ack_wait_ms = in_flight_ms.max(self.shared.acked_after_ms.load(Ordering::Relaxed));
        status.disks_wait_ms = status.disks_wait_ms.max(waited_ms);
        status.disks_unreadable = self.shared.alive.is_unreadable();
        status.disks_busy = Some(self.shared.alive.are_disks_busy());
        status.journal = self.journal().status();
        if let Some(report) = self.shared.network.get() {
            status.ports = report.ports();
            status.ports_error = report.error();
        }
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
