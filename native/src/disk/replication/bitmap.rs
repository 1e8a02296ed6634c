//! The persistent write-intent bitmap. It records the chunks in which two disk replicas may differ, which a resync must
//! copy.
//!
//! Each host durably marks a chunk dirty before it writes to the chunk. After any crash, the union of both bitmaps therefore
//! covers all differences. Bits are cleared lazily once both replicas match. The file holds a superset of the dirty bits, so
//! random writes rarely wait for a bitmap update. [Sync points](super::sync_points) extend this guarantee to a host that
//! returns from a snapshot, and the [sample](super::sample) to a disk that does so alone.

mod points;
mod resize;
mod sample;
mod state;

use std::fs::File;
use std::io::{self, Read};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard};

use fixedbitset::FixedBitSet;
use uuid::Uuid;

use self::state::State;
use super::bitmap_file::{
    DiskReplicaState, Header, PAGE_BITS, PAGE_BYTES, chunk_bytes, chunks, decode_bits,
    decode_header, encode_file, encode_header, full, open, put_page, replace_file,
};
use super::dirty_set::DirtySet;
use super::history_file::History;
use super::lineage::new_lineage;
use super::sample::{Entry, Sampler};
use super::sync_points::PointExchange;
use crate::disk::backend::identity::StorageIdentity;

/// An I/O error on the bitmap file.
#[derive(Debug, thiserror::Error)]
#[error("failed to access the dirty bitmap {path}")]
pub struct BitmapError {
    /// The path of the bitmap file.
    pub path: PathBuf,
    /// The underlying error.
    #[source]
    pub source: io::Error,
}

/// The state of a disk when its bitmap is created.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Contents {
    /// The disk contains data.
    Data,
    /// The disk has always been blank.
    Blank,
    /// The disk has lost data and needs a resync from the peer.
    Lost,
}

/// The dirty bitmap of one disk.
#[derive(Debug)]
pub struct Bitmap {
    path: PathBuf,
    /// A resize replaces the file. It holds `header` and `writing` meanwhile.
    file: RwLock<File>,
    /// [`StorageIdentity::name`] of the disk.
    store: String,
    /// The size of the disk. It changes only while `writing` and `state` are locked.
    bytes: AtomicU64,
    /// The number of open handles to the disk.
    users: AtomicUsize,
    /// A lock-free copy of the header flag.
    has_content: AtomicBool,
    /// Held while the header, the history or the sample is written. Never lock it while holding `state`.
    header: Mutex<Header>,
    state: Mutex<State>,
    /// Serializes writes of bitmap pages. Never lock it while holding `state`.
    writing: Mutex<()>,
}

/// Keeps the chunks of an in-flight write dirty until it is dropped.
#[derive(Debug)]
pub struct InFlightWrite<'a> {
    bitmap: &'a Bitmap,
    /// In bytes, because a resize can change the chunk size.
    range: Range<u64>,
    /// Whether the write has marked its chunks.
    is_marked: bool,
    entry: Option<Entry>,
}

impl InFlightWrite<'_> {
    /// Ends a write that has stored `data`.
    pub fn succeed(mut self, data: &[u8]) {
        self.entry = Some(Entry::of(self.range.start, data));
    }
}

impl Drop for InFlightWrite<'_> {
    fn drop(&mut self) {
        let mut state = self.bitmap.lock();
        if self.is_marked {
            state.marks.end(&self.bitmap.chunks_of(&self.range));
        }
        state.sampler.end_write(&self.range, self.entry);
    }
}

impl Bitmap {
    /// Creates a fully dirty bitmap with a new lineage, for the backend `known` of size `bytes`.
    ///
    /// # Errors
    /// A [`BitmapError`]. The previous file is preserved.
    pub fn create(
        path: &Path,
        bytes: u64,
        known: &StorageIdentity,
        contents: Contents,
    ) -> Result<Self, BitmapError> {
        Self::create_with_id(
            path,
            bytes,
            known,
            contents,
            new_lineage(),
            History::default(),
        )
    }

    /// Like [`Bitmap::create`], with the replica ID `id` and a `history`.
    pub(super) fn create_with_id(
        path: &Path,
        bytes: u64,
        known: &StorageIdentity,
        contents: Contents,
        id: Uuid,
        history: History,
    ) -> Result<Self, BitmapError> {
        let copy = DiskReplicaState {
            id,
            is_consistent: contents != Contents::Lost,
        };
        let marks = full(chunks(bytes));
        let header = Header {
            has_content: contents != Contents::Blank,
            ..Header::new(bytes, copy, known)
        };
        let written = replace_file(path, &encode_file(header, &marks, &history.encode()));
        written
            .and_then(|()| open(path))
            .map(|file| Self::of(path, file, known, header, marks, history))
            .map_err(|source| of_path(path, source))
    }

    /// Loads an existing bitmap. Returns `None` if the file is missing, corrupt or belongs to another disk, or if the disk
    /// was modified externally. The differences from the peer are then unknown.
    ///
    /// # Errors
    /// A [`BitmapError`] on an I/O error.
    pub fn find(
        path: &Path,
        bytes: u64,
        known: &StorageIdentity,
    ) -> Result<Option<Self>, BitmapError> {
        let mut file = match open(path) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(source) => return Err(of_path(path, source)),
        };
        let mut header = [0; PAGE_BYTES];
        let mut bits = vec![0; chunks(bytes).div_ceil(PAGE_BITS) * PAGE_BYTES];
        let read = file.read_exact(&mut header);
        match read.and_then(|()| file.read_exact(&mut bits)) {
            Ok(()) => {
                let header = decode_header(&header).filter(|header| header.matches(bytes, known));
                let Some(header) = header else {
                    return Ok(None);
                };
                let marks = decode_bits(&bits, chunks(bytes));
                let history =
                    History::read(&file, &header).map_err(|source| of_path(path, source))?;
                let found = Self::of(path, file, known, header, marks, history);
                // Clear the clean-close timestamp, because the disk is in use again.
                found.record_clean_close(0)?;
                Ok(Some(found))
            }
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(None),
            Err(source) => Err(of_path(path, source)),
        }
    }

    fn of(
        path: &Path,
        file: File,
        known: &StorageIdentity,
        header: Header,
        marks: FixedBitSet,
        history: History,
    ) -> Self {
        Self {
            path: path.to_owned(),
            file: RwLock::new(file),
            store: known.name.clone(),
            bytes: header.bytes.into(),
            users: AtomicUsize::default(),
            has_content: header.has_content.into(),
            header: Mutex::new(header),
            state: Mutex::new(State {
                copy: header.copy,
                marks: DirtySet::new(marks.clone()),
                exchange: PointExchange::new(history.points),
                standing: history.standing,
                sampler: Sampler::new(history.sample),
                is_sampling: false,
                wanted: marks.clone(),
                durable: marks,
            }),
            writing: Mutex::default(),
        }
    }

    /// Size of the disk.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::SeqCst)
    }

    /// [`StorageIdentity::name`] of the disk.
    pub fn store(&self) -> &str {
        &self.store
    }

    /// The path of the bitmap file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The ID and consistency flag of this replica.
    pub fn copy(&self) -> DiskReplicaState {
        self.lock().copy
    }

    /// Durably sets the replica ID and consistency flag.
    ///
    /// # Errors
    /// A [`BitmapError`]. The header on stable storage is then undefined.
    pub fn set_copy(&self, copy: DiskReplicaState) -> Result<(), BitmapError> {
        self.change_header(|header| header.copy = copy)?;
        self.lock().copy = copy;
        Ok(())
    }

    /// Whether the disk has ever contained data.
    pub fn has_content(&self) -> bool {
        self.has_content.load(Ordering::Relaxed)
    }

    /// Records that the disk contains data. Call this before the write.
    ///
    /// # Errors
    /// A [`BitmapError`].
    pub fn note_content(&self) -> Result<(), BitmapError> {
        self.change_header(|header| header.has_content = true)?;
        self.has_content.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Records that the disk has been opened and may be written.
    ///
    /// # Errors
    /// A [`BitmapError`]. The caller must then not write to the disk.
    pub fn enter(&self) -> Result<(), BitmapError> {
        self.users.fetch_add(1, Ordering::SeqCst);
        let noted = self.change_header(|header| header.closed_mtime_ns = 0);
        noted.inspect_err(|_| self.exit())
    }

    /// Records that one handle to the disk has been closed.
    pub fn exit(&self) {
        self.lock().sampler.forget_unflushed();
        self.users.fetch_sub(1, Ordering::SeqCst);
    }

    /// Whether any handle to the disk is open.
    pub fn is_in_use(&self) -> bool {
        self.users.load(Ordering::SeqCst) > 0
    }

    /// Records a clean close with the modification time [`StorageIdentity::written_ns`]. Does nothing while the disk is open.
    ///
    /// # Errors
    /// A [`BitmapError`].
    pub fn record_clean_close(&self, written_ns: i64) -> Result<(), BitmapError> {
        self.change_header(|header| {
            if !self.is_in_use() {
                header.closed_mtime_ns = written_ns;
            }
        })
    }

    fn change_header(&self, change: impl FnOnce(&mut Header)) -> Result<(), BitmapError> {
        let header = &mut *self.header.lock().unwrap_or_else(PoisonError::into_inner);
        let mut next = *header;
        change(&mut next);
        if next == *header {
            return Ok(());
        }
        let written = self.file().write_all_at(&encode_header(next), 0);
        let written = written.and_then(|()| self.file().sync_data());
        written.map_err(|source| of_path(&self.path, source))?;
        *header = next;
        Ok(())
    }

    /// The chunk size in bytes. The last chunk may be shorter.
    pub fn chunk_bytes(&self) -> u64 {
        chunk_bytes(self.bytes())
    }

    /// The chunks that overlap the byte range `range`.
    ///
    /// # Panics
    /// If a chunk index does not fit in `usize`.
    pub fn chunks_of(&self, range: &Range<u64>) -> Range<usize> {
        let chunk = |at: u64| {
            usize::try_from(at / self.chunk_bytes()).expect("the chunk index fits in usize")
        };
        if range.is_empty() {
            0..0
        } else {
            chunk(range.start)..chunk(range.end - 1) + 1
        }
    }

    /// The byte range that the given chunks cover.
    pub fn range_of(&self, chunks: &Range<usize>) -> Range<u64> {
        let at = |chunk: usize| (chunk as u64 * self.chunk_bytes()).min(self.bytes());
        at(chunks.start)..at(chunks.end)
    }

    /// Durably marks the byte ranges dirty. Does no I/O if the file already covers them.
    ///
    /// # Errors
    /// An I/O error on the bitmap file. The caller must then not write to these ranges.
    pub fn mark(&self, ranges: impl Iterator<Item = Range<u64>>) -> io::Result<()> {
        let mut state = self.lock();
        if !state.records_writes() {
            return Ok(());
        }
        let mut missing: Option<Range<usize>> = None;
        for range in ranges {
            let chunks = self.chunks_of(&range);
            if let Some(group) = state.want(chunks) {
                let before = missing.unwrap_or(group.clone());
                missing = Some(before.start.min(group.start)..before.end.max(group.end));
            }
        }
        let missing = missing.map(|chunks| self.range_of(&chunks));
        drop(state);
        missing.map_or(Ok(()), |range| self.save(&range))
    }

    /// Durably marks one range dirty. The write counts as in flight until the result is dropped.
    ///
    /// # Errors
    /// See [`Bitmap::mark`].
    pub fn write(&self, range: &Range<u64>) -> io::Result<InFlightWrite<'_>> {
        let mut state = self.lock();
        let is_marked = state.records_writes();
        let mut missing = None;
        if is_marked {
            let chunks = self.chunks_of(range);
            state.marks.begin(chunks.clone());
            missing = state.want(chunks).map(|chunks| self.range_of(&chunks));
        }
        state.sampler.begin_write(range);
        let is_sampled = state.sampler.is_stored(range);
        drop(state);
        let in_flight = InFlightWrite {
            bitmap: self,
            range: range.clone(),
            is_marked,
            entry: None,
        };
        if is_sampled {
            self.withdraw_sample(range);
        }
        missing.map_or(Ok(()), |range| self.save(&range))?;
        Ok(in_flight)
    }

    /// Clears the dirty bits after both hosts have durably stored all completed writes.
    pub fn mark_clean(&self) {
        let state = &mut *self.lock();
        state.exchange.retain(state.marks.dirty());
        state.marks.mark_clean();
        if !state.exchange.is_paired() {
            state.wanted.clone_from(state.marks.dirty());
        }
    }

    /// Returns the chunks that a resync must copy.
    pub fn marked(&self) -> FixedBitSet {
        self.lock().marked()
    }

    /// Encodes the dirty chunks for the peer.
    pub fn to_bytes(&self) -> Vec<u8> {
        encode_bits(&self.marked())
    }

    /// Durably merges the peer's bitmap, as encoded by [`Bitmap::to_bytes`]. `None` means that the peer's replica is
    /// unrelated, and marks every chunk dirty. The retained bits become dirty again.
    ///
    /// # Errors
    /// A [`BitmapError`].
    pub fn add(&self, theirs: Option<&[u8]>) -> Result<(), BitmapError> {
        let mut state = self.lock();
        let chunks = state.wanted.len();
        let mut added = theirs.map_or_else(|| full(chunks), |bytes| decode_bits(bytes, chunks));
        added.union_with(&state.marked());
        state.marks.add(&added);
        state.wanted.union_with(&added);
        drop(state);
        self.save_cleared()
    }

    /// Starts a resync. [`Bitmap::take`] then returns the chunks to send.
    pub fn send(&self) {
        self.lock().marks.send();
    }

    /// Ends the resync.
    pub fn end_sending(&self) {
        self.lock().marks.end_sending();
    }

    /// The number of bytes that remain to be sent.
    pub fn unsent_bytes(&self) -> u64 {
        self.lock().marks.unsent() as u64 * self.chunk_bytes()
    }

    /// The number of bytes that were taken but not yet confirmed.
    pub fn unconfirmed_bytes(&self) -> u64 {
        self.lock().marks.unconfirmed() as u64 * self.chunk_bytes()
    }

    /// Dequeues up to `most` consecutive unsent chunks at or after `from`. Read their data only after this call.
    pub fn take(&self, from: usize, most: usize) -> Option<Range<usize>> {
        self.lock().marks.take(from, most)
    }

    /// Queues the chunks from `from` on again. `taken` is the last result of [`Bitmap::take`].
    pub fn put_back(&self, taken: &Range<usize>, from: usize) {
        self.lock().marks.put_back(taken, from);
    }

    /// Records that both hosts have durably stored the data sent for these chunks.
    pub fn confirm(&self, runs: impl Iterator<Item = Range<usize>>) {
        let state = &mut *self.lock();
        for chunks in runs {
            (state.exchange).retain_range(chunks.clone(), state.wanted.len());
            state.marks.confirm(chunks);
        }
        if !state.exchange.is_paired() {
            state.wanted.clone_from(state.marks.dirty());
        }
    }

    /// Writes the cleared bits to the file.
    ///
    /// # Errors
    /// A [`BitmapError`]. The file then keeps extra dirty bits, which is safe.
    pub fn save_cleared(&self) -> Result<(), BitmapError> {
        let saved = self.save(&(0..self.bytes()));
        saved.map_err(|source| of_path(&self.path, source))
    }

    /// Simulates hung I/O on the bitmap file until the guard is dropped.
    #[cfg(test)]
    pub fn hang(&self) -> MutexGuard<'_, ()> {
        self.writing.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn file(&self) -> RwLockReadGuard<'_, File> {
        self.file.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes the changed bitmap pages that cover the byte range, with one flush. Updates from waiting callers are batched.
    fn save(&self, range: &Range<u64>) -> io::Result<()> {
        let _writing = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        let chunks = self.chunks_of(range);
        let pages = chunks.start / PAGE_BITS..chunks.end.div_ceil(PAGE_BITS);
        let changed = self.lock().begin_saving(pages);
        if changed.is_empty() {
            return Ok(());
        }
        for (page, bits) in &changed {
            let at = ((page + 1) * PAGE_BYTES) as u64;
            self.file().write_all_at(bits, at)?;
        }
        self.file().sync_data()?;
        let mut state = self.lock();
        for (page, bits) in &changed {
            put_page(&mut state.durable, *page, bits);
        }
        Ok(())
    }
}

fn encode_bits(marked: &FixedBitSet) -> Vec<u8> {
    let mut bytes: Vec<u8> = (marked.as_slice().iter())
        .flat_map(|word| word.to_le_bytes())
        .collect();
    bytes.truncate(marked.len().div_ceil(8));
    bytes
}

pub(super) fn of_path(path: &Path, source: io::Error) -> BitmapError {
    BitmapError {
        path: path.to_owned(),
        source,
    }
}

#[cfg(test)]
mod tests;
