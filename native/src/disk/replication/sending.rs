//! The primary side of a disk resync. A dedicated thread reads the dirty chunks while the guest runs.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::bitmap::{Bitmap, chunk_bytes};
use super::bitmap_file::DiskReplicaState;
use super::copies::{Identity, ReplicaBitmap, Rest};
use super::lineage::renew;
use crate::disk::backend::buffer::Buffer;
use crate::disk::backend::store::Store;
use crate::disk::nbd::Failure;
use crate::disk::shared::Shared;
use crate::disk::writeback::extents::{Content, sparse_extents};
use crate::disk::writeback::writes::Writes;
use crate::limits::{BITMAP_CLEAN_INTERVAL, COPY_AHEAD, COPY_BATCH_BYTES, COPY_PIECE_BYTES};

/// A disk number and a range of chunks.
type Chunks = (usize, Range<usize>);

#[derive(Debug)]
struct Batch {
    chunks: Vec<Chunks>,
    writes: Arc<Writes>,
}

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

/// A round-robin cursor, which prevents frequently written chunks from starving the others.
#[derive(Debug, Default)]
struct Cursor {
    disk: usize,
    /// The next chunk of each disk.
    chunks: Vec<usize>,
}

#[derive(Debug, Default)]
struct State {
    /// The replica IDs, until the role takes them.
    begun: Option<Vec<Identity>>,
    /// Whether the bitmaps of both hosts have been merged.
    has_begun: bool,
    is_reading: bool,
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
        let is_known = self.inner.lock().has_begun;
        is_known.then(|| {
            marked(&self.inner.disks.stores)
                .map(Bitmap::unsent_bytes)
                .sum()
        })
    }

    /// Takes the error that stopped the reader, if any.
    pub fn failure(&self) -> Option<io::Error> {
        self.inner.lock().failure.take()
    }

    /// Records that the peer has durably stored the oldest batch.
    pub fn confirm(&self) {
        let chunks = self.inner.lock().unconfirmed.pop_front();
        for (disk, chunks) in chunks.into_iter().flatten() {
            if let Some(marks) = self.inner.disks.stores[disk].marks() {
                marks.confirm(chunks);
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
            state.is_reading = true;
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

    fn is_lacking(&self) -> bool {
        marked(&self.disks.stores).any(|marks| marks.unsent_bytes() > 0)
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

/// Durably merges the peer's bitmaps into the local ones. Replicas with different IDs are marked fully dirty. They get a
/// new common ID, because a third replica may have the old one.
fn merge_bitmaps(stores: &[Store], theirs: &[ReplicaBitmap]) -> io::Result<Vec<Identity>> {
    let mut copies = Vec::new();
    for ReplicaBitmap { copy, marks } in theirs {
        let store = stores.get(usize::from(copy.disk)).and_then(Store::marks);
        let Some(ours) = store else { continue };
        let is_same = ours.copy().id == copy.id;
        if !is_same {
            let id = renew(ours.copy().id);
            let is_consistent = true;
            ours.set_copy(DiskReplicaState { id, is_consistent })
                .map_err(io::Error::other)?;
        }
        let theirs = is_same.then_some(&marks[..]);
        ours.add(theirs).map_err(io::Error::other)?;
        ours.send();
        copies.push(Identity {
            id: ours.copy().id,
            ..*copy
        });
    }
    Ok(copies)
}

/// The maximum memory charge of a batch on the receiver, for the given disk sizes. A batch exceeds its nominal size by at
/// most one read, and splitting it into frames adds overhead.
pub fn batch_charge_max(disks: &[u64]) -> u64 {
    let part = disks.iter().map(|bytes| chunk_bytes(*bytes)).max();
    2 * (COPY_BATCH_BYTES + COPY_PIECE_BYTES.max(part.unwrap_or(0)))
}

/// Reads the next batch and flushes the local disks so that its data is durable. Returns `None` if no chunks remain.
fn read_batch(disks: &Shared, next: &mut Cursor) -> io::Result<Option<Batch>> {
    let stores = &disks.stores;
    next.chunks.resize(stores.len(), 0);
    let mut writes = Writes::new(stores.len());
    let (mut chunks, mut bytes) = (Vec::new(), 0);
    let mut last = None;
    let round_robin = (next.disk..stores.len()).chain(0..next.disk);
    for disk in round_robin {
        let store = &stores[disk];
        let Some(marks) = store.marks() else { continue };
        let most = usize::try_from(COPY_PIECE_BYTES / marks.chunk_bytes()).unwrap_or(1);
        let before = chunks.len();
        while bytes < COPY_BATCH_BYTES
            && let Some(taken) =
                (marks.take(next.chunks[disk], most.max(1))).or_else(|| marks.take(0, most.max(1)))
        {
            next.chunks[disk] = taken.end;
            let range = marks.range_of(&taken);
            bytes += range.end - range.start;
            read_piece(store, disk, range, &mut writes)?;
            chunks.push((disk, taken));
        }
        if chunks.len() > before {
            // A backend reports a flush error only once, so record it for the guest's next flush.
            if let Err(error) = store.flush() {
                if Failure::of_store(&error) == Failure::Io {
                    disks.lock().pending_flush_errors.insert(disk);
                }
                return Err(error);
            }
            last = Some(disk);
        }
    }
    // A single flush marks the end of the batch, even across several disks. The peer then flushes all of them.
    if let Some(last) = last {
        writes.flush(last);
        next.disk = (last + 1) % stores.len();
    }
    let writes = Arc::new(writes);
    Ok((!chunks.is_empty()).then_some(Batch { chunks, writes }))
}

/// Reads `range` into `writes`. Zero runs become write-zeroes entries, which carry no data.
fn read_piece(
    store: &Store,
    disk: usize,
    range: Range<u64>,
    writes: &mut Writes,
) -> io::Result<()> {
    let length = usize::try_from(range.end - range.start).expect("the length fits in usize");
    let mut buffer = Buffer::new(length);
    store.read(range.start, &mut buffer)?;
    for (part, content) in sparse_extents(range.start, &Bytes::from_owner(buffer)) {
        match content {
            Content::Zeroes { unmap } => writes.zero(disk, part, unmap),
            Content::Data(data) => writes.write(disk, part.start, data),
        }
    }
    Ok(())
}
