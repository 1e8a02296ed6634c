//! The primary side of a disk resync. A dedicated thread reads the dirty chunks while the guest runs.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use super::batch::{Batch, Chunks, Cursor, read_batch};
use super::bitmap::Bitmap;
use super::bitmap_file::DiskReplicaState;
use super::boots::{Boots, new_boot_id};
use super::copies::{Identity, ReplicaBitmap, Rest};
use super::lineage::renew;
use crate::disk::backend::store::Store;
use crate::disk::shared::Shared;
use crate::disk::writeback::writes::Writes;
use crate::limits::{BITMAP_CLEAN_INTERVAL, COPY_AHEAD};

/// The flow control mode of the reader.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Pace {
    /// Read a few batches ahead of the peer's confirmations.
    #[default]
    Ahead,
    /// Read all remaining data without waiting for confirmations, because the guest is paused.
    Rest,
    /// Stop reading.
    Ended,
}

#[derive(Debug, Default)]
struct State {
    /// The replica IDs, until the role takes them.
    begun: Option<Vec<Identity>>,
    /// Whether the bitmaps of both hosts have been merged.
    has_begun: bool,
    is_reading: bool,
    /// The unsent bytes before the current read. The reader takes far more chunks than it reads, and puts the rest back.
    unsent_before_read: u64,
    next: Cursor,
    ready: Option<Batch>,
    /// Batches that await confirmation, oldest first.
    unconfirmed: VecDeque<Vec<Chunks>>,
    failure: Option<io::Error>,
    pace: Pace,
}

#[derive(Debug)]
struct Inner {
    state: Mutex<State>,
    changed: Condvar,
    disks: Arc<Shared>,
}

/// A running resync.
#[derive(Debug)]
pub struct Sender {
    inner: Arc<Inner>,
    reader: JoinHandle<()>,
}

impl Sender {
    /// Starts a resync against the peer's bitmaps. The new reader first waits for the `former` one to exit.
    ///
    /// # Errors
    /// If the thread cannot be spawned.
    pub fn start(
        disks: &Arc<Shared>,
        theirs: Vec<ReplicaBitmap>,
        former: Option<JoinHandle<()>>,
    ) -> io::Result<Self> {
        let inner = Arc::new(Inner {
            state: Mutex::default(),
            changed: Condvar::new(),
            disks: Arc::clone(disks),
        });
        let reader = thread::Builder::new().name("disk-copy".to_owned());
        let reader = {
            let inner = Arc::clone(&inner);
            reader.spawn(move || {
                if let Some(former) = former {
                    let _ = former.join();
                }
                inner.read_loop(&theirs);
                marked(&inner.disks.stores).for_each(Bitmap::end_sending);
            })?
        };
        Ok(Self { inner, reader })
    }

    /// Asks the reader to stop, without waiting for it.
    pub fn end(self) -> JoinHandle<()> {
        self.inner.lock().pace = Pace::Ended;
        self.inner.changed.notify_all();
        self.reader
    }

    /// Returns the replica IDs once, after the bitmaps have been merged.
    pub fn begun(&self) -> Option<Vec<Identity>> {
        self.inner.lock().begun.take()
    }

    /// Returns the next batch if one is ready.
    pub fn next(&self) -> Option<Arc<Writes>> {
        let next = self.inner.lock().take_ready();
        // Always wake the reader: the guest may have dirtied more chunks.
        self.inner.changed.notify_all();
        next
    }

    /// Returns the next remaining batch while the guest is paused. Blocks for at most `most`.
    ///
    /// # Errors
    /// The I/O error of a backend.
    pub fn rest(&self, most: Duration) -> io::Result<Rest> {
        let mut state = self.inner.lock();
        state.pace = Pace::Rest;
        self.inner.changed.notify_all();
        let waits = |state: &mut State| {
            let is_more = state.is_reading || !state.has_begun || self.inner.is_lacking();
            state.failure.is_none() && state.ready.is_none() && is_more
        };
        let waited = (self.inner.changed).wait_timeout_while(state, most, waits);
        let (mut state, waited) = waited.unwrap_or_else(PoisonError::into_inner);
        if let Some(failure) = state.failure.take() {
            return Err(failure);
        }
        let batch = state.take_ready();
        drop(state);
        self.inner.changed.notify_all();
        Ok(match batch {
            Some(batch) => Rest::Batch(batch),
            None if waited.timed_out() => Rest::Awaited,
            None => Rest::Nothing,
        })
    }

    /// The number of bytes left to send, or `None` before the bitmaps are merged.
    pub fn unsent_bytes(&self) -> Option<u64> {
        let state = self.inner.lock();
        if state.is_reading {
            return Some(state.unsent_before_read);
        }
        state.has_begun.then(|| self.inner.unsent_bytes())
    }

    /// See [`crate::disk::DiskReplicas::unconfirmed_bytes`].
    pub fn unconfirmed_bytes(&self) -> u64 {
        let bitmaps = marked(&self.inner.disks.stores);
        bitmaps.map(Bitmap::unconfirmed_bytes).sum()
    }

    /// Takes the error that stopped the reader, if any.
    pub fn failure(&self) -> Option<io::Error> {
        self.inner.lock().failure.take()
    }

    /// Records that the peer has durably stored the oldest batch.
    pub fn confirm(&self) {
        let chunks = self.inner.lock().unconfirmed.pop_front();
        for of_disk in chunks
            .unwrap_or_default()
            .chunk_by(|one, next| one.0 == next.0)
        {
            if let Some(marks) = self.inner.disks.stores[of_disk[0].0].marks() {
                marks.confirm(of_disk.iter().map(|(_, chunks)| chunks.clone()));
            }
        }
        self.inner.changed.notify_all();
    }
}

impl State {
    fn take_ready(&mut self) -> Option<Arc<Writes>> {
        let Batch { chunks, writes } = self.ready.take()?;
        self.unconfirmed.push_back(chunks);
        Some(writes)
    }
}

impl Inner {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn read_loop(&self, theirs: &[ReplicaBitmap]) {
        let begun = merge_bitmaps(&self.disks.stores, theirs);
        let mut state = self.lock();
        match begun {
            Ok(copies) => (state.begun, state.has_begun) = (Some(copies), true),
            Err(error) => state.failure = Some(error),
        }
        drop(state);
        self.disks.wake.signal();
        loop {
            self.changed.notify_all();
            let waits = |state: &mut State| {
                let is_ahead = state.pace == Pace::Ahead && state.unconfirmed.len() >= COPY_AHEAD;
                let is_idle = is_ahead || state.ready.is_some() || !self.is_lacking();
                state.pace != Pace::Ended && (is_idle || state.failure.is_some())
            };
            let state = self.changed.wait_while(self.lock(), waits);
            let mut state = state.unwrap_or_else(PoisonError::into_inner);
            if state.pace == Pace::Ended {
                return;
            }
            (state.is_reading, state.unsent_before_read) = (true, self.unsent_bytes());
            let mut next = std::mem::take(&mut state.next);
            drop(state);
            let read = read_batch(&self.disks, &mut next);
            let mut state = self.lock();
            (state.is_reading, state.next) = (false, next);
            match read {
                Ok(batch) => state.ready = batch,
                Err(error) => state.failure = Some(error),
            }
            drop(state);
            self.disks.wake.signal();
        }
    }

    fn unsent_bytes(&self) -> u64 {
        marked(&self.disks.stores).map(Bitmap::unsent_bytes).sum()
    }

    fn is_lacking(&self) -> bool {
        self.unsent_bytes() > 0
    }
}

/// The bitmaps of all replicated disks.
pub fn marked(stores: &[Store]) -> impl Iterator<Item = &Bitmap> {
    stores.iter().filter_map(Store::marks)
}

/// The time at which clean bits were last cleared in the bitmap files. Clearing makes random writes wait for bitmap updates
/// again, but limits a resync to the chunks written since.
#[derive(Debug)]
pub struct BitmapCleaner(Instant);

impl BitmapCleaner {
    /// Starts the interval.
    pub fn now() -> Self {
        Self(Instant::now())
    }

    /// Clears the bits if the interval has elapsed. A failure only leaves extra dirty bits. The next write that needs a
    /// bitmap update reports the error.
    pub fn run_if_due(&mut self, stores: &[Store]) {
        if self.0.elapsed() >= BITMAP_CLEAN_INTERVAL {
            *self = Self::now();
            for marks in marked(stores) {
                let _ = marks.save_cleared();
            }
        }
    }
}

/// Durably merges the peer's bitmaps into the local ones. Replicas with different IDs are marked fully dirty, and so are those
/// of which one has gone back in time. They get a new common ID, because a third replica may have the old one.
fn merge_bitmaps(stores: &[Store], theirs: &[ReplicaBitmap]) -> io::Result<Vec<Identity>> {
    let mut copies = Vec::new();
    for ReplicaBitmap { copy, marks } in theirs {
        let store = stores.get(usize::from(copy.disk)).and_then(Store::marks);
        let Some(ours) = store else { continue };
        let mut points = ours.points();
        if !copy.has_boots {
            // The peer would assign its later points to none of these boots.
            points.boots = Boots::default();
        }
        let is_in_step = points.are_in_step(&copy.points);
        if ours.copy().id == copy.id && !is_in_step {
            tracing::warn!(
                bitmap = %ours.path().display(),
                "one disk replica is older than both nodes have recorded, as after a return to a snapshot; only a full resync can make them equal"
            );
        }
        let is_same = ours.copy().id == copy.id && is_in_step;
        if !is_same {
            let id = renew(ours.copy().id);
            let is_consistent = true;
            ours.set_copy(DiskReplicaState { id, is_consistent })
                .map_err(io::Error::other)?;
        }
        let theirs = is_same.then_some(&marks[..]);
        ours.add(theirs).map_err(io::Error::other)?;
        if copy.has_boots && points.boots.as_slice().is_empty() && !points.lacks(&copy.points) {
            // The guest has run since release 0.8.0. An empty list would accept every unknown boot as its own past.
            points = points.booted(new_boot_id());
        }
        let points = points.for_resync(&copy.points);
        ours.begin_points(points).map_err(io::Error::other)?;
        ours.send();
        copies.push(Identity {
            id: ours.copy().id,
            points,
            ..*copy
        });
    }
    Ok(copies)
}
