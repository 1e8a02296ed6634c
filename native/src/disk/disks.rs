//! Manages the disks of a guest: the NBD servers, the write buffer and the writeback thread.
//!
//! An unprotected guest writes through to its backends and waits for each flush. The writes of a protected guest complete
//! immediately, up to the limits of an epoch. QEMU drains all I/O when it pauses the guest, so no completion may depend on a checkpoint. The engine
//! buffers these writes, along with the packets that could reveal them.

mod journaling;
mod replicas;
mod resize;
mod saved_changes;
mod waiting;
mod writeback_thread;

use std::io;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use self::journaling::Journaling;
use self::replicas::Replication;
use super::access::server::{DiskServer, ServedRole};
use super::backend::lock::OtherHolders;
use super::backend::store::Store;
use super::backend::store_error::StoreError;
use super::backend::writeback_error::WritebackError;
use super::changes::record::ChangeRecord;
use super::changes::stamp::Stamp;
use super::frontend::bulk_log::BulkLog;
use super::frontend::chip::{self, Chip};
use super::frontend::chip_image::ChipImage;
use super::frontend::device::Device;
use super::frontend::overlay::Overlay;
use super::frontend::server::serve;
use super::journal::{JournalError, JournalHandle, JournalSettings};
use super::replication::sending::marked;
use super::shared::{GuestIoError, Mode, Shared, State};
use super::storage::{Storage, TakeOverError};
use super::writeback::apply::{Stores, replay_for_promotion};
use super::writeback::pace::Load;
use super::writeback::write_buffer::WriteBuffer;
use super::writeback::writes::Writes;
use crate::limits::{COPY_STUCK_AFTER, DISK_IO_TIMEOUT, DISK_RETRY_INTERVAL};
use crate::release::{Acked, Solo};
use crate::support::alive::{Alive, DiskActivity};
use crate::support::report;
use crate::support::wake::Wake;

/// All disks of one guest.
#[derive(Debug)]
pub struct Disks {
    shared: Arc<Shared>,
    writeback_thread: Option<JoinHandle<()>>,
    replication: Mutex<Replication>,
    journaling: Mutex<Option<Journaling>>,
    /// The stamp that each backend had when this host last closed it.
    closed_stamps: Mutex<Vec<Option<Stamp>>>,
    /// Set in a [view](Disks::view): the sizes that it exports.
    view_sizes: Option<Vec<u64>>,
    /// Set in an [overlaid view](Disks::overlaid_view).
    overlay: Option<Arc<Overlay>>,
}

/// A handle for observing the I/O state of the backends.
#[derive(Debug, Clone)]
pub struct IoState(Arc<Shared>);

impl IoState {
    /// Makes a failed read of a replicated disk wait for a failover, and reports that wait and all other I/O through `alive`.
    pub fn report_to(&self, alive: &Alive) {
        if self.0.alive.set(alive.clone()).is_ok() {
            alive.watch_disks(Arc::<Shared>::downgrade(&self.0));
        }
    }

    /// Whether backend I/O is in flight, or guest writes must wait for writeback.
    pub fn is_in_flight(&self) -> bool {
        is_in_flight(&self.0, self.0.lock())
    }

    /// Whether a backend is returning errors for I/O that the guest waits for.
    pub fn is_failing(&self) -> bool {
        self.0.lock().is_failing()
    }

    /// See [`Storage::hung_for`].
    pub fn hung_for(&self) -> Option<Duration> {
        hung_for(&self.0)
    }
}

/// A backend counts as hung after the time in which a failing one would have answered again.
fn hung_for(shared: &Shared) -> Option<Duration> {
    let longest = shared.stores.iter().map(Store::stalled_for).max();
    longest.filter(|stalled| *stalled >= DISK_RETRY_INTERVAL)
}

impl DiskActivity for Shared {
    fn is_busy(&self) -> bool {
        (self.try_lock()).is_none_or(|state| is_in_flight(self, state))
    }
}

fn is_in_flight(shared: &Shared, state: MutexGuard<'_, State>) -> bool {
    let waits = state.is_behind() || state.through + state.throttled > 0 || state.is_failing();
    drop(state);
    waits
        || shared.stores.iter().any(Store::is_busy)
        || shared.alive.get().is_some_and(Alive::is_unreadable)
}

impl Disks {
    /// Creates the disks from closed `stores`, indexed by disk number. At most `bound_bytes` of writes are buffered while
    /// the guest runs. State changes signal `wake`.
    ///
    /// # Errors
    /// If the thread cannot be spawned.
    pub fn new(stores: Vec<Store>, bound_bytes: usize, wake: Wake) -> io::Result<Self> {
        let shared = Arc::new(Shared::new(stores, bound_bytes, wake));
        super::delegation::start_recalls(&shared)?;
        let theirs = Arc::clone(&shared);
        let writeback_thread = thread::Builder::new().name("disk-writes".to_owned());
        let writeback_thread = writeback_thread.spawn(move || writeback_thread::run(&theirs))?;
        Ok(Self {
            closed_stamps: Mutex::new(vec![None; shared.stores.len()]),
            shared,
            writeback_thread: Some(writeback_thread),
            replication: Mutex::default(),
            journaling: Mutex::default(),
            view_sizes: None,
            overlay: None,
        })
    }

    /// Makes disk `number` the non-volatile memory of a device. Call this before the disks are opened or served.
    pub fn use_as_chip(&self, number: usize) {
        let bytes = self.shared.stores[number].bytes();
        let image = ChipImage::placeholder(bytes);
        self.shared.lock().chips.insert(number, image);
    }

    /// Returns `None` if disk `number` is an ordinary disk.
    pub fn chip(&self, number: usize) -> Option<Chip> {
        Chip::new(&self.shared, number)
    }

    /// The request handler for disk `number`.
    #[cfg(test)]
    pub(in crate::disk) fn device(&self, number: usize) -> Device<'_> {
        Device::new(&self.shared, number)
    }

    #[cfg(test)]
    pub(in crate::disk) fn shared(&self) -> Arc<Shared> {
        Arc::clone(&self.shared)
    }

    /// Serves `disks.sock` in `runtime_dir`, if there are disks. A failure is only logged, because the guest can run
    /// without the socket.
    pub fn start_server(&self, runtime_dir: &Path, role: ServedRole) -> Option<DiskServer> {
        if self.shared.stores.is_empty() {
            return None;
        }
        let started = DiskServer::start(runtime_dir, Arc::clone(&self.shared), role);
        let warn = |error: &io::Error| {
            tracing::warn!(%error, "failed to create disks.sock; backup and verify are unavailable");
        };
        started.inspect_err(warn).ok()
    }

    /// Opens the backends before the guest runs on this host.
    ///
    /// # Errors
    /// A [`StoreError`] that names the backend.
    pub fn open(&self, others: OtherHolders) -> Result<(), StoreError> {
        let mut stores = self.shared.stores.iter();
        stores.try_for_each(|store| store.open(others))?;
        self.load_changes();
        chip::load(&self.shared)
    }

    /// Returns a [view](Disks::view) for a follower, and the overlay that receives its writes.
    pub fn overlaid_view(&self) -> (Self, Arc<Overlay>) {
        let overlay = Arc::new(Overlay::new(&self.shared));
        let mut view = self.view(self.sizes());
        view.overlay = Some(Arc::clone(&overlay));
        (view, overlay)
    }

    /// Returns a handle for observing the I/O state.
    pub fn work(&self) -> IoState {
        IoState(Arc::clone(&self.shared))
    }

    /// Serves disk `number` to QEMU over `socket` until QEMU disconnects.
    ///
    /// # Errors
    /// If the thread cannot be spawned.
    pub fn serve(&self, number: usize, socket: UnixStream) -> io::Result<()> {
        let (shared, bytes) = (Arc::clone(&self.shared), self.sizes()[number]);
        let overlay = self.overlay.clone();
        let server = thread::Builder::new().name(format!("disk-{number}"));
        server.spawn(move || {
            let outcome = match (overlay, Chip::new(&shared, number)) {
                (Some(overlay), _) => serve(&socket, &overlay.device(number, bytes)),
                (None, Some(chip)) => serve(&socket, &chip),
                (None, None) => serve(&socket, &Device::new(&shared, number).with_size(bytes)),
            };
            if let Err(error) = outcome {
                tracing::warn!(
                    disk = number,
                    error = report::chain(&error),
                    "NBD connection from QEMU failed"
                );
            }
        })?;
        Ok(())
    }

    /// Suspends or restores write throttling. Writes must not block while QEMU drains I/O to pause the guest.
    pub fn drain(&self, is_drained: bool) {
        let mut state = self.shared.lock();
        let may_be_blocked = state.blocks_writes() || state.delayed + state.throttled > 0;
        state.is_drained = is_drained;
        drop(state);
        // Every checkpoint calls this twice, and a notification also wakes the idle writeback thread.
        if may_be_blocked {
            self.shared.changed.notify_all();
        }
    }
}

impl Storage for Disks {
    fn sizes(&self) -> Vec<u64> {
        let current = || self.shared.stores.iter().map(Store::bytes).collect();
        self.view_sizes.clone().unwrap_or_else(current)
    }

    fn are_consistent(&self) -> bool {
        marked(&self.shared.stores).all(|marks| marks.copy().is_consistent)
    }

    fn check_locks(&self) -> Result<(), StoreError> {
        self.shared.stores.iter().try_for_each(Store::check_lock)
    }

    fn take_over(&self, last: &Writes, others: OtherHolders) -> Result<(), TakeOverError> {
        match others {
            OtherHolders::Gone | OtherHolders::Closed => self.store_received()?,
            // A cold start has no use for an unfinished resync.
            OtherHolders::Live => {
                self.finish_receiving(DISK_IO_TIMEOUT)?;
                self.save_changes();
            }
        }
        let stores = &self.shared.stores;
        let opened = stores.iter().try_for_each(|store| store.open(others));
        let taken = opened.map_err(TakeOverError::from).and_then(|()| {
            let which = if self.is_locked() {
                Stores::Copies
            } else {
                Stores::All
            };
            replay_for_promotion(stores, last, which)?;
            Ok(chip::load(&self.shared)?)
        });
        if taken.is_err() {
            self.close();
        }
        taken
    }

    fn take_over_reporting(
        &self,
        last: &Writes,
        others: OtherHolders,
        on_wait: &mut dyn FnMut(),
    ) -> Result<(), TakeOverError> {
        if self.shared.stores.iter().any(Store::needs_key) {
            waiting::run(&|| self.take_over(last, others), on_wait)
        } else {
            self.take_over(last, others)
        }
    }

    fn take_over_journaled(
        &self,
        last: &Writes,
        settings: &JournalSettings,
    ) -> Result<JournalHandle, JournalError> {
        (self.open_journaled(last, settings)).inspect_err(|_| self.abandon_take_over())
    }

    fn is_locked(&self) -> bool {
        self.shared.stores.iter().any(Store::is_locked)
    }

    fn defer_replay(&self, last: Arc<Writes>) {
        let mut state = self.shared.lock();
        state.buffer.queue_replay(last);
        chip::add_queued_writes(&mut state);
        drop(state);
        self.shared.changed.notify_all();
    }

    fn has_journal(&self) -> bool {
        self.is_journaling()
    }

    fn recover_journal(&self, path: &Path) -> Result<JournalHandle, JournalError> {
        self.load_journal(path)
    }

    fn abandon_take_over(&self) {
        self.close_journal(true);
        self.close_stores();
    }

    fn close(&self) {
        self.close_stores();
    }

    fn hold(&self) {
        let mut state = self.shared.lock();
        debug_assert_eq!(
            state.through, 0,
            "a paused guest must have no I/O in flight"
        );
        (state.mode, state.unreadable_since) = (Mode::Held, None);
    }

    fn seal(&self, epoch: u64) -> Arc<Writes> {
        let mut state = self.shared.lock();
        state.is_epoch_overdue = false;
        state.bulk.end_epoch();
        state.complete_buffer().seal(epoch)
    }

    fn unseal(&self) {
        self.shared.lock().buffer.unseal();
    }

    fn start_writeback(&self, permit: &Acked) {
        let mut state = self.shared.lock();
        state.acked_epoch = Some(permit.epoch());
        if let Some(writes) = state.buffer.start_writeback(permit) {
            state.storing = (!writes.is_empty()).then(|| (writes.load(), Instant::now()));
            state.record_released(writes);
        }
        let has_work = !state.buffer.is_settled();
        drop(state);
        if has_work {
            self.shared.changed.notify_all();
        }
    }

    fn note_durable(&self, sending: Duration) {
        let mut state = self.shared.lock();
        if let Some((load, since)) = state.storing.take() {
            state.pace.record(load, sending, since.elapsed());
        }
        if state.delayed > 0 {
            self.shared.changed.notify_all();
        }
    }

    fn enable_write_through(&self, permit: &Solo) {
        let mut state = self.shared.lock();
        state.mode = Mode::Through;
        (state.acked_epoch, state.revealed_epoch, state.storing) = (None, None, None);
        let writes = state.complete_buffer().start_writeback_of_all(permit);
        state.record_released(writes);
        drop(state);
        self.shared.changed.notify_all();
    }

    fn with_changes<T: Default>(
        &self,
        action: impl FnOnce(&mut ChangeRecord, &WriteBuffer) -> T,
    ) -> T {
        let state = &mut *self.shared.lock();
        action(&mut state.changes, &state.buffer)
    }

    fn with_bulk_log<T: Default>(&self, action: impl FnOnce(&mut BulkLog) -> T) -> T {
        action(&mut self.shared.lock().bulk)
    }

    fn is_settled(&self) -> bool {
        self.shared.lock().buffer.is_settled() && !self.shared.is_probe_pending()
    }

    fn probe(&self) {
        self.shared.set_probe_pending(true);
    }

    fn has_lost_daemon(&self) -> bool {
        self.shared.stores.iter().any(Store::has_lost_daemon)
    }

    fn reopen_lost_replicas(&self) {
        if self.has_lost_daemon() {
            self.open_replicas();
        }
    }

    fn are_busy(&self) -> bool {
        is_in_flight(&self.shared, self.shared.lock())
    }

    fn are_failing(&self) -> bool {
        self.shared.lock().is_failing()
    }

    fn hung_for(&self) -> Option<Duration> {
        hung_for(&self.shared)
    }

    fn completed_operations(&self) -> u64 {
        self.shared.stores.iter().map(Store::done).sum()
    }

    fn take_writeback_error(&self) -> Option<WritebackError> {
        self.shared.lock().lost.take()
    }

    fn take_guest_error(&self) -> Option<GuestIoError> {
        self.shared.lock().refused.take()
    }

    fn wants_pause(&self) -> bool {
        self.shared.lock().stopped > 0
    }

    fn buffered_bytes(&self) -> usize {
        self.shared.lock().buffer.charged()
    }

    fn has_buffered_writes(&self) -> bool {
        self.shared.lock().buffer.charged_to_epoch() > 0
    }

    fn has_buffered_flush(&self) -> bool {
        self.shared.lock().buffer.load().flushes > 0
    }

    fn epoch_limit(&self) -> Load {
        self.shared.lock().pace.limit()
    }

    fn reveal(&self, epoch: u64) {
        let mut state = self.shared.lock();
        if state.buffer.charged_to_epoch() > 0 {
            state.revealed_epoch = Some(epoch);
        }
    }

    fn wants_checkpoint(&self) -> bool {
        self.shared.lock().wants_checkpoint()
    }

    fn set_unbounded(&self, is_unbounded: bool) {
        self.shared.lock().is_unbounded = is_unbounded;
        self.shared.changed.notify_all();
    }
}

impl Drop for Disks {
    fn drop(&mut self) {
        if self.view_sizes.is_some() {
            return;
        }
        if let Some(alive) = self.shared.alive.get() {
            alive.forget_disks(&*self.shared);
        }
        self.shared.lock().has_ended = true;
        self.shared.changed.notify_all();
        self.close_journal(false);
        if let Some(writeback_thread) = self.writeback_thread.take() {
            // The current writeback completes. The host that resumes the guest applies the remaining writes.
            let _ = writeback_thread.join();
        }
        // Store the data already received from the primary.
        let _ = self.finish_receiving(COPY_STUCK_AFTER);
        // This also releases the backends, so that another host can open them.
        self.save_changes();
        self.shared
            .stores
            .iter()
            .for_each(Store::record_clean_close);
    }
}

#[cfg(test)]
mod tests;
