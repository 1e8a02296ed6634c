//! Disk state shared by the NBD workers, the data thread and the writeback thread.
//!
//! A flush that follows a flush is dropped. Once the guest has written to a disk, QEMU flushes that disk at every pause. Each
//! reply would otherwise wait for a flush on both nodes, and no epochs could overlap. One such flush still passes every 5 s,
//! because it reveals a dead or hung disk before the guest needs that disk.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use super::access::mirror::Mirror;
use super::backend::store::Store;
use super::backend::writeback_error::WritebackError;
use super::changes::record::ChangeRecord;
use super::frontend::bulk_log::BulkLog;
use super::frontend::chip_image::ChipImage;
use super::frontend::usage::Counters;
use super::writeback::pace::{Load, Pace};
use super::writeback::write_buffer::WriteBuffer;
use super::writeback::writes::Writes;
use crate::limits::{
    DISK_DELAY_MAX, DISK_FAILOVER_WAIT, DISK_FAILOVER_WAIT_INTERVAL, DISK_IDLE_FLUSH_INTERVAL,
    DISK_RETRY_INTERVAL, VCPU_STOP_TIME,
};
use crate::support::alive::Alive;
use crate::support::wake::Wake;

/// How guest writes reach the backends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Writes go directly to the backend.
    Through,
    /// Writes are buffered until their epoch is acknowledged.
    Held,
}

/// A backend failure that is visible to the guest.
#[derive(Debug, thiserror::Error)]
pub enum GuestIoError {
    /// The error was returned to the guest.
    #[error("returned a {what} error on {store} to the guest")]
    Reported {
        /// The backend name.
        store: String,
        /// `read` or `write`.
        what: &'static str,
        /// The backend error.
        #[source]
        source: io::Error,
    },
    /// The request blocks and the guest is paused until the backend recovers.
    #[error("the guest is paused until a failed {what} on {store} succeeds (error_policy='stop')")]
    Stopped {
        /// The backend name.
        store: String,
        /// `read`, `write` or `flush`.
        what: &'static str,
        /// The backend error.
        #[source]
        source: io::Error,
    },
    /// The request blocks until space is available.
    #[error("guest writes are waiting for free space on {store}")]
    NoSpace {
        /// The backend name.
        store: String,
        /// The backend error.
        #[source]
        source: io::Error,
    },
}

/// The mutable state of all disks.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub struct State {
    /// The current write mode.
    pub mode: Mode,
    /// The write buffer.
    pub buffer: WriteBuffer,
    /// The large requests that the secondary does not know yet.
    pub bulk: BulkLog,
    /// The last acknowledged epoch, while writes are buffered.
    pub acked_epoch: Option<u64>,
    /// The last epoch with writes that compare mode has revealed to clients before their checkpoint.
    pub revealed_epoch: Option<u64>,
    /// Present while a backup runs.
    pub mirror: Option<Mirror>,
    /// The changes since the recent backups. It covers all released writes.
    pub changes: ChangeRecord,
    /// The UEFI variables and the TPM state, by disk number.
    pub chips: BTreeMap<usize, ChipImage>,
    /// The size limit of the write buffer while the guest runs.
    pub bound_bytes: usize,
    /// The limits of one epoch.
    pub pace: Pace,
    /// The work in the last acknowledged epoch and the time of its ack, until both hosts have stored it.
    pub storing: Option<(Load, Instant)>,
    /// The number of requests that wait because of `pace`.
    pub delayed: usize,
    /// The number of requests that wait because of an I/O limit.
    pub throttled: usize,
    /// The number of failed requests that are being retried under `error_policy='stop'`.
    pub stopped: usize,
    /// When failed reads last began to wait for a failover.
    pub unreadable_since: Option<Instant>,
    /// A delayed write has timed out, so no checkpoint is possible at present.
    pub is_epoch_overdue: bool,
    /// Lifts the limits while QEMU drains I/O.
    pub is_drained: bool,
    /// Lifts the limits while the guest shuts down.
    pub is_unbounded: bool,
    /// The number of write-through requests in flight.
    pub through: usize,
    /// The time of the last failure of an operation that is being retried.
    pub refused_at: Option<Instant>,
    /// The last writeback error.
    pub lost: Option<WritebackError>,
    /// The last guest-visible failure that has not been reported to the role.
    pub refused: Option<GuestIoError>,
    /// Disks with a flush error that the guest has not received yet. QEMU flushes at every pause and ignores the result. A
    /// flush by the resync reader also consumes the error.
    pub pending_flush_errors: BTreeSet<usize>,
    /// When each disk last received a flush that was not dropped.
    pub flushed_at: Vec<Instant>,
    /// Set when the disks are dropped, to release all waiters.
    pub has_ended: bool,
}

impl State {
    /// Returns the write buffer after adding the pending changes of the chips to it.
    pub fn complete_buffer(&mut self) -> &mut WriteBuffer {
        for (&disk, image) in &mut self.chips {
            image.move_changes_to(disk, &mut self.buffer);
        }
        &mut self.buffer
    }

    /// Passes writes that were released to the backends on to the change record and to a running backup.
    pub fn record_released(&mut self, writes: Arc<Writes>) {
        self.changes.mark(&writes);
        if let Some(mirror) = self.mirror.as_mut().filter(|_| !writes.is_empty()) {
            mirror.record(writes);
        }
    }

    /// Records a failed write or flush. The contents of the backend may then differ from all that was recorded.
    pub fn record_failed(&mut self, disk: usize) {
        self.changes.forget(disk);
        if let Some(mirror) = &mut self.mirror {
            mirror.distrust(disk);
        }
    }

    /// Whether a flush of `disk` would neither store a write nor be due as a test of the backends.
    pub fn drops_flush(&self, disk: usize) -> bool {
        self.mode == Mode::Held
            && !self.has_ended
            && self.buffer.is_flushed(disk)
            && self.flushed_at[disk].elapsed() < DISK_IDLE_FLUSH_INTERVAL
    }

    /// Whether a new write must block.
    pub fn blocks_writes(&self) -> bool {
        match self.mode {
            Mode::Held => self.is_full() && !self.is_drained && !self.is_unbounded,
            Mode::Through => self.is_behind(),
        }
    }

    /// Whether a new write should wait for the next epoch, because the link and the disks would need too long for this one.
    pub fn delays_writes(&self) -> bool {
        self.mode == Mode::Held
            && !self.is_drained
            && !self.is_unbounded
            && !self.is_epoch_overdue
            && self.pace.is_reached(self.buffer.load())
    }

    /// Whether write-through I/O must wait for the writeback of earlier buffered writes.
    pub fn is_behind(&self) -> bool {
        self.mode == Mode::Through && self.buffer.next().is_some()
    }

    /// Whether a retried operation failed recently. Becomes false if the retry hangs.
    pub fn is_failing(&self) -> bool {
        (self.refused_at).is_some_and(|at| at.elapsed() < 3 * DISK_RETRY_INTERVAL)
    }

    /// Whether the write buffer has reached its limit.
    fn is_full(&self) -> bool {
        self.buffer.charged() >= self.bound_bytes
    }

    /// Whether the current epoch delays a write, or is large enough that guest writes would soon block.
    pub fn wants_checkpoint(&self) -> bool {
        let is_large = self.buffer.charged_to_epoch() >= self.bound_bytes / 4;
        (self.delayed > 0 && self.delays_writes())
            || (self.mode == Mode::Held && (is_large || self.is_epoch_overdue))
    }
}

/// The state and the backends. Notify `changed` after modifying the state.
#[derive(Debug)]
pub struct Shared {
    /// Indexed by disk number.
    pub stores: Vec<Store>,
    /// Indexed by disk number.
    pub counters: Vec<Counters>,
    state: Mutex<State>,
    /// Whether a probe of the backends is pending.
    probe_pending: AtomicBool,
    pub changed: Condvar,
    /// Signalled when writeback completes or fails, or when a checkpoint is needed.
    pub wake: Wake,
    /// Makes a failed read and pending I/O visible in the status.
    pub alive: OnceLock<Alive>,
}

impl Shared {
    /// Starts in write-through mode; see [`super::Disks::new`].
    pub fn new(stores: Vec<Store>, bound_bytes: usize, wake: Wake) -> Self {
        Self {
            state: Mutex::new(State {
                mode: Mode::Through,
                buffer: WriteBuffer::new(stores.len()),
                bulk: BulkLog::default(),
                acked_epoch: None,
                revealed_epoch: None,
                mirror: None,
                changes: ChangeRecord::new(stores.len()),
                chips: BTreeMap::new(),
                bound_bytes,
                pace: Pace::default(),
                storing: None,
                delayed: 0,
                throttled: 0,
                stopped: 0,
                unreadable_since: None,
                is_epoch_overdue: false,
                is_drained: false,
                is_unbounded: false,
                through: 0,
                refused_at: None,
                lost: None,
                refused: None,
                pending_flush_errors: BTreeSet::new(),
                flushed_at: vec![Instant::now(); stores.len()],
                has_ended: false,
            }),
            counters: stores.iter().map(|_| Counters::default()).collect(),
            stores,
            probe_pending: AtomicBool::new(false),
            changed: Condvar::new(),
            wake,
            alive: OnceLock::new(),
        }
    }

    /// Requests a probe of the backends, or marks it complete.
    pub fn set_probe_pending(&self, is_probe_pending: bool) {
        // Hold the lock to prevent a lost wakeup.
        let state = self.lock();
        self.probe_pending
            .store(is_probe_pending, Ordering::Relaxed);
        drop(state);
        self.changed.notify_all();
    }

    /// Whether a probe is pending.
    pub fn is_probe_pending(&self) -> bool {
        self.probe_pending.load(Ordering::Relaxed)
    }

    /// Ignores poisoning, because a panic terminates the engine.
    pub fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns `None` while another thread holds the lock.
    pub fn try_lock(&self) -> Option<MutexGuard<'_, State>> {
        self.state.try_lock().ok()
    }

    /// Sleeps for `time` or until the disks are dropped.
    pub fn wait_for(&self, time: Duration) {
        let waits = |state: &mut State| !state.has_ended;
        drop(self.changed.wait_timeout_while(self.lock(), time, waits));
    }

    /// Delays the error of a failed read, so that the supervisor can fail over before a checkpoint contains that error.
    pub fn await_failover(&self) {
        let mut state = self.lock();
        let is_recent = |since: &Instant| since.elapsed() < DISK_FAILOVER_WAIT_INTERVAL;
        let since = (state.unreadable_since.filter(is_recent)).unwrap_or_else(Instant::now);
        state.unreadable_since = Some(since);
        drop(state);
        let left = DISK_FAILOVER_WAIT.saturating_sub(since.elapsed());
        if let Some(alive) = self.alive.get().filter(|_| !left.is_zero()) {
            alive.while_unreadable(|| self.wait_for(left));
        }
    }

    /// Waits until a guest's write may proceed or the disks are dropped.
    pub fn admit_write(&self) -> MutexGuard<'_, State> {
        let state = self.await_next_epoch(self.lock());
        let waits = |state: &mut State| !state.has_ended && state.blocks_writes();
        (self.changed.wait_while(state, waits)).unwrap_or_else(PoisonError::into_inner)
    }

    /// Delays the completion of the last flush that fits into the epoch, if the disks are still busy with the previous one. The
    /// guest's next write would join this epoch when QEMU drains its I/O, and would need a further flush.
    pub fn delay_flush(&self) {
        let state = self.lock();
        if state.buffer.charged() > state.buffer.charged_to_epoch() || state.storing.is_some() {
            drop(self.await_next_epoch(state));
        }
    }

    /// Delays a request for an I/O limit. Returns false if QEMU drains its I/O before `time` has passed.
    pub fn await_io_limit(&self, time: Duration) -> bool {
        let mut state = self.lock();
        if state.is_drained {
            return false;
        }
        state.throttled += 1;
        let waits = |state: &mut State| !state.has_ended && !state.is_drained;
        let waited = self.changed.wait_timeout_while(state, time, waits);
        let (mut state, waited) = waited.unwrap_or_else(PoisonError::into_inner);
        state.throttled -= 1;
        drop(state);
        if !waited.timed_out() {
            // A guest that still runs would answer the completion with further requests.
            std::thread::sleep(VCPU_STOP_TIME);
        }
        waited.timed_out()
    }

    /// Waits while the epoch is at its limits.
    fn await_next_epoch<'a>(&'a self, mut state: MutexGuard<'a, State>) -> MutexGuard<'a, State> {
        if state.delays_writes() {
            state.delayed += 1;
            self.wake.signal();
            let waits = |state: &mut State| !state.has_ended && state.delays_writes();
            let waited = self
                .changed
                .wait_timeout_while(state, DISK_DELAY_MAX, waits);
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
            state.delayed -= 1;
            if state.delays_writes() {
                state.is_epoch_overdue = true;
                self.changed.notify_all();
            } else if state.is_drained {
                drop(state);
                std::thread::sleep(VCPU_STOP_TIME);
                return self.lock();
            }
        }
        state
    }

    /// Waits until `condition` is false or the disks are dropped.
    pub fn wait_while(&self, condition: impl Fn(&State) -> bool) -> MutexGuard<'_, State> {
        let waits = |state: &mut State| !state.has_ended && condition(state);
        let waited = self.changed.wait_while(self.lock(), waits);
        waited.unwrap_or_else(PoisonError::into_inner)
    }
}
