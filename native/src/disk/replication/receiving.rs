//! The secondary side of disk replication. A dedicated thread writes received data to the local replicas in order.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use super::bitmap::Bitmap;
use super::bitmap_file::DiskReplicaState;
use super::copies::{Identity, Stored};
use super::overwrite::admit;
use super::permit::{forget_refusal, revoke_permit};
use super::recognition::forget_former_disks;
use super::sending::{BitmapCleaner, marked};
use crate::disk::backend::lock::OtherHolders;
use crate::disk::backend::store::Store;
use crate::disk::backend::store_error::StoreError;
use crate::disk::backend::writeback_error::WritebackError;
use crate::disk::changes;
use crate::disk::shared::Shared;
use crate::disk::writeback::apply::{Stores, apply, replay};
use crate::disk::writeback::writes::Writes;
use crate::limits::{COPY_STUCK_AFTER, DISK_IO_TIMEOUT};

#[derive(Debug)]
enum Item {
    /// Only opens the replicas.
    Open,
    /// Adopts these replica IDs. The replicas are inconsistent until the first epoch arrives.
    BeginResync(Vec<Identity>),
    Parts(Writes),
    Epoch(u64, Arc<Writes>),
}

#[derive(Debug, Default)]
struct State {
    /// A failed item stays queued for a retry, because this may be the only copy of the guest.
    queue: VecDeque<Item>,
    stored: Stored,
    lost: Option<WritebackError>,
    /// Set while the writer is doing I/O.
    busy: Option<Busy>,
    is_closing: bool,
    has_ended: bool,
}

/// The time and the completed-operation count at the last observed progress.
#[derive(Debug)]
struct Busy {
    since: Instant,
    done: u64,
}

impl Busy {
    /// Starts the stall timer at `since`.
    fn since(since: Instant, stores: &[Store]) -> Self {
        let done = done(stores);
        Self { since, done }
    }
}

/// The total number of completed backend operations.
fn done(stores: &[Store]) -> u64 {
    stores.iter().map(Store::done).sum()
}

#[derive(Debug)]
struct Inner {
    state: Mutex<State>,
    changed: Condvar,
    disks: Arc<Shared>,
}

/// The receiver. It may write to the replicas for as long as it exists.
#[derive(Debug)]
pub struct Receiver {
    inner: Arc<Inner>,
    writer: Option<JoinHandle<()>>,
}

impl Receiver {
    /// Starts the writer thread. It opens the replicas for the first item.
    ///
    /// # Errors
    /// If the thread cannot be spawned.
    pub fn start(disks: &Arc<Shared>) -> io::Result<Self> {
        let inner = Arc::new(Inner {
            state: Mutex::default(),
            changed: Condvar::new(),
            disks: Arc::clone(disks),
        });
        let writer = Some(write(&inner, false)?);
        Ok(Self { inner, writer })
    }

    /// Restarts a failed writer to retry the failed item and the rest of the queue.
    ///
    /// # Errors
    /// If the thread cannot be spawned.
    pub fn retry(&mut self) -> io::Result<()> {
        let mut state = self.inner.lock();
        if !state.has_ended || state.queue.is_empty() {
            return Ok(());
        }
        // The new thread blocks on the state lock until the state has been reset.
        let writer = write(&self.inner, true)?;
        (state.has_ended, state.lost) = (false, None);
        drop(state);
        if let Some(former) = self.writer.replace(writer) {
            let _ = former.join();
        }
        Ok(())
    }

    /// Opens the replicas without writing to them.
    pub fn open(&self) {
        self.put(Item::Open);
    }

    /// See [`crate::disk::DiskReplicas::receive`].
    pub fn receive(&self, copies: Vec<Identity>) {
        self.put(Item::BeginResync(copies));
    }

    /// See [`crate::disk::DiskReplicas::queue_batch`].
    pub fn queue_batch(&self, parts: Writes) {
        self.put(Item::Parts(parts));
    }

    /// See [`crate::disk::DiskReplicas::queue_epoch`].
    pub fn queue_epoch(&self, epoch: u64, writes: Arc<Writes>) {
        self.put(Item::Epoch(epoch, writes));
    }

    /// Returns the progress since the last call.
    ///
    /// # Errors
    /// A failed write, which is reported only once, or stalled I/O.
    pub fn stored(&self) -> Result<Stored, WritebackError> {
        let state = &mut *self.inner.lock();
        let stuck = |state| self.inner.stuck(state, COPY_STUCK_AFTER);
        match state.lost.take().or_else(|| stuck(state)) {
            Some(lost) => Err(lost),
            None => Ok(std::mem::take(&mut state.stored)),
        }
    }

    fn put(&self, item: Item) {
        self.inner.lock().queue.push_back(item);
        self.inner.changed.notify_all();
    }

    /// Waits until the queue has been stored. This is safe because each item is either acknowledged or disposable. If I/O
    /// stalls for `timeout`, the call fails and the writer thread keeps running.
    ///
    /// # Errors
    /// The failed or stalled write.
    pub fn close(&mut self, timeout: Duration) -> Result<(), WritebackError> {
        let mut state = self.inner.lock();
        state.is_closing = true;
        self.inner.changed.notify_all();
        while !state.has_ended {
            if let Some(stuck) = self.inner.stuck(&mut state, timeout) {
                return Err(stuck);
            }
            let waited = (self.inner.changed).wait_timeout(state, Duration::from_millis(100));
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
        let lost = state.lost.take();
        drop(state);
        if let Some(writer) = self.writer.take() {
            let _ = writer.join();
        }
        lost.map_or(Ok(()), Err)
    }

    /// Whether the writer thread has finished.
    pub fn has_ended(&self) -> bool {
        self.inner.lock().has_ended
    }

    /// Whether the receiver has stopped accepting data.
    pub fn is_closed(&self) -> bool {
        self.inner.lock().is_closing
    }
}

/// Spawns the writer thread. `is_retry` means that the first item may be partly written.
fn write(inner: &Arc<Inner>, is_retry: bool) -> io::Result<JoinHandle<()>> {
    let inner = Arc::clone(inner);
    let writer = thread::Builder::new().name("disk-replica".to_owned());
    writer.spawn(move || {
        inner.write_loop(is_retry);
        inner.lock().has_ended = true;
        inner.changed.notify_all();
    })
}

/// The replicas that a resync overwrites, each with the identity of its source.
fn targets<'a>(
    stores: &'a [Store],
    copies: &'a [Identity],
) -> impl Iterator<Item = (&'a Store, &'a Bitmap, &'a Identity)> {
    copies.iter().filter_map(|source| {
        let store = stores.get(usize::from(source.disk))?;
        Some((store, store.marks()?, source))
    })
}

impl Inner {
    /// Returns an error if I/O has made no progress for `after`.
    fn stuck(&self, state: &mut State, after: Duration) -> Option<WritebackError> {
        let busy = state.busy.as_mut()?;
        let done = done(&self.disks.stores);
        if done != busy.done {
            let since = Instant::now();
            *busy = Busy { since, done };
        }
        let waited = busy.since.elapsed();
        (waited >= after).then_some(WritebackError::Stuck { waited })
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn write_loop(&self, mut is_retry: bool) {
        let stores = &self.disks.stores;
        let (mut is_open, mut failure) = (false, None);
        let mut cleaner = BitmapCleaner::now();
        loop {
            if let Some(lost) = failure.take() {
                let mut state = self.lock();
                state.busy = None;
                state.lost = Some(lost);
                drop(state);
                return self.disks.wake.signal();
            }
            let waits = |state: &mut State| state.queue.is_empty() && !state.is_closing;
            let mut state = self.lock();
            state.busy = None;
            let state = self.changed.wait_while(state, waits);
            let mut state = state.unwrap_or_else(PoisonError::into_inner);
            let next = state.queue.pop_front();
            is_open &= !matches!(next, Some(Item::BeginResync(_)));
            // Each item ends with a flush, so a daemon that has died since the last one has lost no data.
            if next.is_some() && is_open && stores.iter().any(Store::has_lost_daemon) {
                tracing::warn!("a storage daemon has exited; opening the disk replicas again");
                is_open = false;
            }
            // Allow extra time, because opening an image starts a storage daemon.
            let extra = if is_open {
                Duration::ZERO
            } else {
                DISK_IO_TIMEOUT
            };
            state.busy = (next.is_some()).then(|| Busy::since(Instant::now() + extra, stores));
            drop(state);
            let Some(item) = next else { return };
            let opened = if std::mem::replace(&mut is_open, true) {
                Ok(())
            } else {
                self.open(&item)
            };
            if let Err(lost) =
                opened.and_then(|()| self.store(&item, std::mem::take(&mut is_retry)))
            {
                self.lock().queue.push_front(item);
                failure = Some(lost);
                continue;
            }
            let mut state = self.lock();
            match item {
                Item::Open | Item::BeginResync(_) => {}
                Item::Parts(_) => state.stored.batches += 1,
                Item::Epoch(epoch, _) => state.stored.epoch = Some(epoch),
            }
            drop(state);
            self.disks.wake.signal();
            // The stall timer is still running: the bitmap may be on another device, which can also hang.
            cleaner.run_if_due(stores);
        }
    }

    /// Opens the replicas for `item`. A resync must be admitted first, because opening an image can already modify it.
    fn open(&self, item: &Item) -> Result<(), WritebackError> {
        let stores = &self.disks.stores;
        if let Item::BeginResync(copies) = item {
            admit(targets(stores, copies))?;
        }
        let mut copies = stores.iter().filter(|store| store.marks().is_some());
        copies.try_for_each(|store| {
            // A crash could lose the timestamp of the following writes, but keep their data.
            changes::file::take(store);
            let opened = store.open_for_resync(OtherHolders::Live);
            opened.map_err(|source| store.lost(io::Error::other(source)))
        })
    }

    fn store(&self, item: &Item, is_retry: bool) -> Result<(), WritebackError> {
        let stores = &self.disks.stores;
        for store in stores {
            // Ignore a transient lookup failure, because the backend is still open.
            if let Err(replaced @ StoreError::Replaced { .. }) = store.verify_identity() {
                return Err(store.lost(io::Error::other(replaced)));
            }
        }
        match item {
            Item::Open => Ok(()),
            Item::BeginResync(copies) => {
                for (store, marks, source) in targets(stores, copies) {
                    forget_former_disks(marks.path()).map_err(|error| store.lost(error))?;
                    // From now on, the primary's bitmap covers all differences.
                    let copy = DiskReplicaState {
                        id: source.id,
                        is_consistent: false,
                    };
                    let done = marks.set_copy(copy).and_then(|()| {
                        marks.mark_clean();
                        marks.begin_points(source.points.shared(source.points.own))?;
                        marks.save_cleared()
                    });
                    done.map_err(|error| store.lost(io::Error::other(error)))?;
                    let fitted = store.fit_for_resync();
                    fitted.map_err(|error| store.lost(io::Error::other(error)))?;
                    // The disk now has the source's lineage, which admits a repeated resync.
                    revoke_permit(marks.path());
                    forget_refusal(marks.path());
                }
                Ok(())
            }
            Item::Parts(parts) => {
                apply(stores, parts, Stores::Copies)?;
                // The primary has flushed what it sends.
                marked(stores).for_each(Bitmap::mark_clean);
                Ok(())
            }
            Item::Epoch(_, writes) => {
                for store in stores {
                    if let Some(marks) = store.marks()
                        && !marks.copy().is_consistent
                    {
                        let copy = DiskReplicaState {
                            is_consistent: true,
                            ..marks.copy()
                        };
                        let whole = marks.set_copy(copy);
                        whole.map_err(|error| store.lost(io::Error::other(error)))?;
                    }
                }
                // The primary takes a checkpoint only after it has stored all earlier epochs.
                marked(stores).for_each(Bitmap::mark_clean);
                if is_retry {
                    replay(stores, writes, Stores::Copies)
                } else {
                    apply(stores, writes, Stores::Copies)
                }
            }
        }
    }
}
