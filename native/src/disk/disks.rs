//! Manages the disks of a guest: the NBD servers, the write buffer and the writeback thread.
//!
//! An unprotected guest writes through to its backends and waits for each flush. The writes of a protected guest complete
//! immediately. QEMU drains all I/O when it pauses the guest, so no completion may depend on a checkpoint. The engine
//! buffers these writes, along with the packets that could reveal them.

use std::io;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use super::access::server::{DiskServer, ServedRole};
use super::backend::lock::OtherHolders;
use super::backend::store::Store;
use super::backend::store_error::StoreError;
use super::frontend::device::Device;
use super::frontend::flash::{self, Flash, FlashImage};
use super::frontend::server::serve;
use super::replication::bitmap::Bitmap;
use super::replication::copies::{DiskReplicas, Identity, ReplicaBitmap, Rest, Stored};
use super::replication::receiving::Receiver;
use super::replication::sending::{BitmapCleaner, Sender, marked};
use super::shared::{GuestIoError, Mode, Shared, State};
use super::storage::{Storage, TakeOverError};
use super::writeback::apply::{Stores, WritebackError, apply, replay};
use super::writeback::writes::Writes;
use crate::limits::{COPY_STUCK_AFTER, DISK_IO_TIMEOUT, DISK_RETRY_INTERVAL};
use crate::release::{Acked, Solo};
use crate::report;
use crate::wake::Wake;

/// All disks of one guest.
#[derive(Debug)]
pub struct Disks {
    shared: Arc<Shared>,
    writeback_thread: Option<JoinHandle<()>>,
    replication: Mutex<Replication>,
}

/// A handle for observing the I/O state of the backends.
#[derive(Debug, Clone)]
pub struct IoState(Arc<Shared>);

impl IoState {
    /// Whether backend I/O is in flight, or guest writes must wait for writeback.
    pub fn is_in_flight(&self) -> bool {
        is_in_flight(&self.0)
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

fn is_in_flight(shared: &Shared) -> bool {
    let state = shared.lock();
    let waits = state.is_behind() || state.through > 0;
    drop(state);
    waits || shared.stores.iter().any(Store::is_busy)
}

/// The sender and receiver state of disk replication.
#[derive(Debug, Default)]
struct Replication {
    sending: Option<Sender>,
    /// A reader thread that is stopping. The next reader joins it, so a hung disk does not block the caller.
    former: Option<JoinHandle<()>>,
    receiving: Option<Receiver>,
    /// The error from starting a sender or receiver.
    failure: Option<io::Error>,
}

impl Disks {
    /// Creates the disks from closed `stores`, indexed by disk number. At most `bound_bytes` of writes are buffered while
    /// the guest runs. State changes signal `wake`.
    ///
    /// # Errors
    /// If the thread cannot be spawned.
    pub fn new(stores: Vec<Store>, bound_bytes: usize, wake: Wake) -> io::Result<Self> {
        let shared = Arc::new(Shared::new(stores, bound_bytes, wake));
        let theirs = Arc::clone(&shared);
        let writeback_thread = thread::Builder::new().name("disk-writes".to_owned());
        let writeback_thread = writeback_thread.spawn(move || writeback_loop(&theirs))?;
        Ok(Self {
            shared,
            writeback_thread: Some(writeback_thread),
            replication: Mutex::default(),
        })
    }

    /// Makes disk `number` the flash chip of the UEFI variables. Call this before the disks are opened or served.
    pub fn use_as_flash(&self, number: usize) {
        let bytes = self.shared.stores[number].bytes();
        self.shared.lock().flash = Some(FlashImage::placeholder(number, bytes));
    }

    /// The contents of the flash chip, if there is one. They are a placeholder until the disks are opened or taken over.
    pub fn flash_contents(&self) -> Option<Vec<u8>> {
        Some(self.shared.lock().flash.as_ref()?.contents().to_vec())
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

    /// Secondary: opens the disk replicas in the background, as the next received write would.
    pub fn open_replicas(&self) {
        self.receiving(|_| {});
    }

    fn replication(&self) -> MutexGuard<'_, Replication> {
        self.replication
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Calls `give` with the receiver, which is started if necessary.
    fn receiving(&self, give: impl FnOnce(&Receiver)) {
        let replication = &mut *self.replication();
        if let Some(former) = &replication.receiving
            && former.is_closed()
        {
            if !former.has_ended() {
                let message = "an earlier write to a local disk replica is still blocked";
                replication.failure = Some(io::Error::new(io::ErrorKind::TimedOut, message));
                return;
            }
            replication.receiving = None;
        }
        if replication.receiving.is_none() {
            match Receiver::start(&self.shared) {
                Ok(receiving) => replication.receiving = Some(receiving),
                Err(error) => replication.failure = Some(error),
            }
        }
        if let Some(receiving) = &replication.receiving {
            give(receiving);
        }
    }

    /// Stops the receiver. A hung receiver is retained so that later writers wait for it.
    fn finish_receiving(&self, timeout: Duration) -> Result<(), WritebackError> {
        let replication = &mut *self.replication();
        let Some(receiving) = &mut replication.receiving else {
            return Ok(());
        };
        let closed = receiving.close(timeout);
        if receiving.has_ended() {
            replication.receiving = None;
        }
        closed
    }

    /// Stores all received data. Failed writes are kept for a retry, because this may be the only copy of the guest.
    fn store_received(&self) -> Result<(), WritebackError> {
        let no_copy = |source| {
            let store = "a disk replica".to_owned();
            WritebackError::Io { store, source }
        };
        let replication = &mut *self.replication();
        // Some received data was dropped.
        if let Some(error) = &replication.failure {
            return Err(no_copy(io::Error::new(error.kind(), error.to_string())));
        }
        if let Some(receiving) = &mut replication.receiving {
            receiving.retry().map_err(no_copy)?;
            receiving.close(DISK_IO_TIMEOUT)?;
            replication.receiving = None;
        }
        Ok(())
    }

    /// Opens the backends before the guest runs on this host.
    ///
    /// # Errors
    /// A [`StoreError`] that names the backend.
    pub fn open(&self, others: OtherHolders) -> Result<(), StoreError> {
        let mut stores = self.shared.stores.iter();
        stores.try_for_each(|store| store.open(others))?;
        flash::load(&self.shared)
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
        let shared = Arc::clone(&self.shared);
        let server = thread::Builder::new().name(format!("disk-{number}"));
        server.spawn(move || {
            let outcome = match Flash::new(&shared, number) {
                Some(flash) => serve(&socket, &flash),
                None => serve(&socket, &Device::new(&shared, number)),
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
        self.shared.lock().is_drained = is_drained;
        self.shared.changed.notify_all();
    }
}

impl Storage for Disks {
    fn sizes(&self) -> Vec<u64> {
        self.shared.stores.iter().map(Store::bytes).collect()
    }

    fn are_consistent(&self) -> bool {
        marked(&self.shared.stores).all(|marks| marks.copy().is_consistent)
    }

    fn take_over(&self, last: &Writes, others: OtherHolders) -> Result<(), TakeOverError> {
        match others {
            OtherHolders::Gone => self.store_received()?,
            // A cold start has no use for an unfinished resync.
            OtherHolders::Live => self.finish_receiving(DISK_IO_TIMEOUT)?,
        }
        let stores = &self.shared.stores;
        let opened = stores.iter().try_for_each(|store| store.open(others));
        let taken = opened.map_err(TakeOverError::from).and_then(|()| {
            replay(stores, last, Stores::All)?;
            Ok(flash::load(&self.shared)?)
        });
        if taken.is_err() {
            self.close();
        }
        taken
    }

    fn close(&self) {
        self.shared.stores.iter().for_each(Store::close);
    }

    fn hold(&self) {
        let mut state = self.shared.lock();
        debug_assert_eq!(
            state.through, 0,
            "a paused guest must have no I/O in flight"
        );
        state.mode = Mode::Held;
    }

    fn seal(&self, epoch: u64) -> Arc<Writes> {
        self.shared.lock().complete_backlog().seal(epoch)
    }

    fn unseal(&self) {
        self.shared.lock().backlog.unseal();
    }

    fn settle(&self, permit: &Acked) {
        let mut state = self.shared.lock();
        if let Some(writes) = state.backlog.settle(permit) {
            state.acked_epoch = Some(permit.epoch());
            state.record_released(writes);
        }
        drop(state);
        self.shared.changed.notify_all();
    }

    fn enable_write_through(&self, permit: &Solo) {
        let mut state = self.shared.lock();
        state.mode = Mode::Through;
        state.acked_epoch = None;
        let writes = state.complete_backlog().settle_all(permit);
        state.record_released(writes);
        drop(state);
        self.shared.changed.notify_all();
    }

    fn is_settled(&self) -> bool {
        self.shared.lock().backlog.is_settled() && !self.shared.is_probe_pending()
    }

    fn probe(&self) {
        self.shared.set_probe_pending(true);
    }

    fn are_busy(&self) -> bool {
        is_in_flight(&self.shared)
    }

    fn are_failing(&self) -> bool {
        self.shared.lock().is_failing()
    }

    fn hung_for(&self) -> Option<Duration> {
        hung_for(&self.shared)
    }

    fn done(&self) -> u64 {
        self.shared.stores.iter().map(Store::done).sum()
    }

    fn lost(&self) -> Option<WritebackError> {
        self.shared.lock().lost.take()
    }

    fn refused(&self) -> Option<GuestIoError> {
        self.shared.lock().refused.take()
    }

    fn wants_checkpoint(&self) -> bool {
        self.shared.lock().wants_checkpoint()
    }

    fn set_unbounded(&self, is_unbounded: bool) {
        self.shared.lock().is_unbounded = is_unbounded;
        self.shared.changed.notify_all();
    }
}

impl DiskReplicas for Disks {
    fn copies(&self) -> usize {
        marked(&self.shared.stores).count()
    }

    fn marks(&self) -> Vec<ReplicaBitmap> {
        // The dirty bitmaps cover any write that failed.
        let _ = self.finish_receiving(COPY_STUCK_AFTER);
        self.replication().failure = None;
        let stores = self.shared.stores.iter().zip(0..);
        let copies = stores.filter_map(|(store, disk)| Some((store.marks()?, disk)));
        copies
            .map(|(marks, disk)| ReplicaBitmap {
                copy: Identity {
                    disk,
                    id: marks.copy().id,
                },
                marks: marks.to_bytes(),
            })
            .collect()
    }

    fn send(&self, theirs: Vec<ReplicaBitmap>) {
        let replication = &mut *self.replication();
        let former = replication.former.take();
        match Sender::start(&self.shared, theirs, former) {
            Ok(sending) => replication.sending = Some(sending),
            Err(error) => replication.failure = Some(error),
        }
    }

    fn begun(&self) -> Option<Vec<Identity>> {
        self.replication().sending.as_ref()?.begun()
    }

    fn next(&self) -> Option<Arc<Writes>> {
        self.replication().sending.as_ref()?.next()
    }

    fn rest(&self, most: Duration) -> io::Result<Rest> {
        match &self.replication().sending {
            Some(sending) => sending.rest(most),
            None => Ok(Rest::Nothing),
        }
    }

    fn unsent_bytes(&self) -> Option<u64> {
        match &self.replication().sending {
            Some(sending) => sending.unsent_bytes(),
            None => (self.copies() == 0).then_some(0),
        }
    }

    fn unreadable(&self) -> Option<io::Error> {
        let replication = &mut *self.replication();
        let failure = replication.failure.take();
        failure.or_else(|| replication.sending.as_ref()?.failure())
    }

    fn confirm(&self) {
        if let Some(sending) = &self.replication().sending {
            sending.confirm();
        }
    }

    fn end_sending(&self) {
        let replication = &mut *self.replication();
        if let Some(sending) = replication.sending.take() {
            replication.former = Some(sending.end());
        }
        replication.failure = None;
    }

    fn mark_clean(&self) {
        marked(&self.shared.stores).for_each(Bitmap::mark_clean);
    }

    fn receive(&self, copies: Vec<Identity>) {
        self.receiving(|receiving| receiving.receive(copies));
    }

    fn queue_batch(&self, parts: Writes) {
        self.receiving(|receiving| receiving.queue_batch(parts));
    }

    fn queue_epoch(&self, epoch: u64, writes: &Arc<Writes>) {
        let writes = Arc::clone(writes);
        self.receiving(|receiving| receiving.queue_epoch(epoch, writes));
    }

    fn stored(&self) -> Result<Stored, WritebackError> {
        let replication = &mut *self.replication();
        if let Some(source) = replication.failure.take() {
            let store = "a disk replica".to_owned();
            return Err(WritebackError::Io { store, source });
        }
        match &replication.receiving {
            Some(receiving) => receiving.stored(),
            None => Ok(Stored::default()),
        }
    }
}

impl Drop for Disks {
    fn drop(&mut self) {
        self.shared.lock().has_ended = true;
        self.shared.changed.notify_all();
        if let Some(writeback_thread) = self.writeback_thread.take() {
            // The current writeback completes. The host that resumes the guest applies the remaining writes.
            let _ = writeback_thread.join();
        }
        // Store the data already received from the primary.
        let _ = self.finish_receiving(COPY_STUCK_AFTER);
        // Release the backends so that another host can open them.
        self.shared.stores.iter().for_each(Store::close);
        self.shared
            .stores
            .iter()
            .for_each(Store::record_clean_close);
    }
}

/// Writes queued epochs back in order until the disks are dropped. A failed epoch is retried indefinitely and blocks later
/// ones. The role decides whether to fail over.
fn writeback_loop(shared: &Shared) {
    let mut cleaner = BitmapCleaner::now();
    let mut is_retry = false;
    loop {
        let is_idle = |state: &State| state.backlog.next().is_none() && !shared.is_probe_pending();
        let state = shared.wait_while(is_idle);
        let (next, has_ended) = (state.backlog.next(), state.has_ended);
        drop(state);
        if has_ended {
            return;
        }
        let done = match &next {
            Some(writes) if is_retry => replay(&shared.stores, writes, Stores::All),
            Some(writes) => apply(&shared.stores, writes, Stores::All),
            None => shared.stores.iter().try_for_each(Store::probe),
        };
        is_retry = next.is_some() && done.is_err();
        if let Err(lost) = done {
            let mut state = shared.lock();
            state.refused_at = Some(Instant::now());
            state.lost = Some(lost);
            drop(state);
            shared.wake.signal();
            shared.wait_for(DISK_RETRY_INTERVAL);
            continue;
        }
        // A successful writeback also satisfies a pending probe.
        shared.set_probe_pending(false);
        if next.is_some() {
            cleaner.run_if_due(&shared.stores);
            shared.lock().backlog.complete_writeback();
            shared.changed.notify_all();
        }
        shared.wake.signal();
    }
}

#[cfg(test)]
mod tests;
