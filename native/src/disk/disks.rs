//! Manages the disks of a guest: the NBD servers, the write buffer and the writeback thread.
//!
//! An unprotected guest writes through to its backends and waits for each flush. The writes of a protected guest complete
//! immediately. QEMU drains all I/O when it pauses the guest, so no completion may depend on a checkpoint. The engine
//! buffers these writes, along with the packets that could reveal them.

use std::io;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use super::backend::lock::Others;
use super::backend::store::Store;
use super::backend::store_error::StoreError;
use super::frontend::device::Device;
use super::frontend::flash::{self, Flash, FlashImage};
use super::frontend::server::serve;
use super::replication::bitmap::Bitmap;
use super::replication::copies::{Copies, Identity, Marked, Rest, Stored};
use super::replication::receiving::Receiver;
use super::replication::sending::{BitmapCleaner, Sender, marked};
use super::shared::{Mode, Refused, Shared, State};
use super::storage::{Storage, TakeOverError};
use super::writeback::apply::{LostWrite, Stores, apply, replay};
use super::writeback::writes::Writes;
use crate::limits::{COPY_STUCK_AFTER, DISK_PATIENCE, STORE_AGAIN_AFTER};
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
pub struct Work(Arc<Shared>);

impl Work {
    /// Whether backend I/O is in flight, or guest writes must wait for writeback.
    pub fn is_under_way(&self) -> bool {
        is_under_way(&self.0)
    }

    /// Whether a backend is returning errors for I/O that the guest waits for.
    pub fn is_refused(&self) -> bool {
        self.0.lock().is_refused()
    }
}

fn is_under_way(shared: &Shared) -> bool {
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
    fn finish_receiving(&self, timeout: Duration) -> Result<(), LostWrite> {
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
    fn store_received(&self) -> Result<(), LostWrite> {
        let no_copy = |source| {
            let store = "a disk replica".to_owned();
            LostWrite::Refused { store, source }
        };
        let replication = &mut *self.replication();
        // Some received data was dropped.
        if let Some(error) = &replication.failure {
            return Err(no_copy(io::Error::new(error.kind(), error.to_string())));
        }
        if let Some(receiving) = &mut replication.receiving {
            receiving.retry().map_err(no_copy)?;
            receiving.close(DISK_PATIENCE)?;
            replication.receiving = None;
        }
        Ok(())
    }

    /// Opens the backends before the guest runs on this host.
    ///
    /// # Errors
    /// A [`StoreError`] that names the backend.
    pub fn open(&self, others: Others) -> Result<(), StoreError> {
        let mut stores = self.shared.stores.iter();
        stores.try_for_each(|store| store.open(others))?;
        flash::load(&self.shared)
    }

    /// Returns a handle for observing the I/O state.
    pub fn work(&self) -> Work {
        Work(Arc::clone(&self.shared))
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

    fn are_whole(&self) -> bool {
        marked(&self.shared.stores).all(|marks| marks.copy().is_whole)
    }

    fn take_over(&self, last: &Writes, others: Others) -> Result<(), TakeOverError> {
        match others {
            Others::Gone => self.store_received()?,
            // A cold start has no use for an unfinished resync.
            Others::Live => self.finish_receiving(DISK_PATIENCE)?,
        }
        let stores = &self.shared.stores;
        let opened = stores.iter().try_for_each(|store| store.open(others));
        let taken = opened.map_err(TakeOverError::from).and_then(|()| {
            replay(stores, last, Stores::All)?;
            Ok(flash::load(&self.shared)?)
        });
        if taken.is_err() {
            self.leave();
        }
        taken
    }

    fn leave(&self) {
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
        self.shared.lock().backlog.settle(permit);
        self.shared.changed.notify_all();
    }

    fn let_through(&self, permit: &Solo) {
        let mut state = self.shared.lock();
        state.mode = Mode::Through;
        state.complete_backlog().settle_all(permit);
        drop(state);
        self.shared.changed.notify_all();
    }

    fn is_settled(&self) -> bool {
        self.shared.lock().backlog.is_settled() && !self.shared.is_probe_pending()
    }

    fn probe(&self) {
        self.shared.set_probe_pending(true);
    }

    fn are_at_work(&self) -> bool {
        is_under_way(&self.shared)
    }

    fn refuse(&self) -> bool {
        self.shared.lock().is_refused()
    }

    fn done(&self) -> u64 {
        self.shared.stores.iter().map(Store::done).sum()
    }

    fn lost(&self) -> Option<LostWrite> {
        self.shared.lock().lost.take()
    }

    fn refused(&self) -> Option<Refused> {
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

impl Copies for Disks {
    fn copies(&self) -> usize {
        marked(&self.shared.stores).count()
    }

    fn marks(&self) -> Vec<Marked> {
        // The dirty bitmaps cover any write that failed.
        let _ = self.finish_receiving(COPY_STUCK_AFTER);
        self.replication().failure = None;
        let stores = self.shared.stores.iter().zip(0..);
        let copies = stores.filter_map(|(store, disk)| Some((store.marks()?, disk)));
        copies
            .map(|(marks, disk)| Marked {
                copy: Identity {
                    disk,
                    id: marks.copy().id,
                },
                marks: marks.to_bytes(),
            })
            .collect()
    }

    fn send(&self, theirs: Vec<Marked>) {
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

    fn lacking(&self) -> Option<u64> {
        match &self.replication().sending {
            Some(sending) => sending.lacking(),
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

    fn agree(&self) {
        marked(&self.shared.stores).for_each(Bitmap::agree);
    }

    fn receive(&self, copies: Vec<Identity>) {
        self.receiving(|receiving| receiving.receive(copies));
    }

    fn take_parts(&self, parts: Writes) {
        self.receiving(|receiving| receiving.take_parts(parts));
    }

    fn take_epoch(&self, epoch: u64, writes: &Arc<Writes>) {
        let writes = Arc::clone(writes);
        self.receiving(|receiving| receiving.take_epoch(epoch, writes));
    }

    fn stored(&self) -> Result<Stored, LostWrite> {
        let replication = &mut *self.replication();
        if let Some(source) = replication.failure.take() {
            let store = "a disk replica".to_owned();
            return Err(LostWrite::Refused { store, source });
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
        self.shared.stores.iter().for_each(Store::leave);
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
            shared.wake.ring();
            shared.wait_for(STORE_AGAIN_AFTER);
            continue;
        }
        // A successful writeback also satisfies a pending probe.
        shared.set_probe_pending(false);
        if next.is_some() {
            cleaner.run_if_due(&shared.stores);
            shared.lock().backlog.carried_out();
            shared.changed.notify_all();
        }
        shared.wake.ring();
    }
}

#[cfg(test)]
mod tests;
