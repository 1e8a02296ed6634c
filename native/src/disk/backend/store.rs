//! The storage backend of a guest disk: a raw file, a block device or an image served by a storage daemon.
//!
//! I/O bypasses the page cache (`O_DIRECT`). On shared storage, cached data would be stale as soon as the other host wrote.

mod background;
mod journaled;
mod resize;
mod stale_lock;

use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::Duration;

use xxhash_rust::xxh3::xxh3_64;

use super::activity::Activity;
use super::backing::Allocation;
#[cfg(test)]
use super::backing::Backing;
use super::blocks::Blocks;
use super::buffer::Buffer;
use super::identity::{StorageIdentity, identify_storage, identity_of};
use super::location::Location;
use super::lock::{Lock, OtherHolders};
use super::rbd_lock::StaleLock;
use super::read_errors::ReadErrors;
use super::store_error::StoreError;
use super::throttle::Throttle;
use crate::disk::backend::writeback_error::WritebackError;
use crate::disk::nbd::Export;
use crate::disk::replication::bitmap::{Bitmap, InFlightWrite};
use crate::disk::replication::permit::revoke_permit;
use crate::disk::replication::sample::Entry;
use crate::spec::ErrorPolicy;
use crate::support::report;

const BEGINNING_BYTES: u64 = 1 << 20;

/// A storage backend. It is open only while this host may use it, because another host may write to it at other times.
#[derive(Debug)]
pub struct Store {
    place: Location,
    /// The size that the guest sees. The storage may be larger.
    bytes: AtomicU64,
    /// Held while `bytes` changes, and while the range beyond it is zeroed.
    resizing: Mutex<()>,
    block_bytes: u32,
    read_only: bool,
    /// The dirty bitmap, if the disk is replicated.
    marks: Option<Arc<Bitmap>>,
    /// See [`Store::expendable`].
    is_expendable: bool,
    error_policy: ErrorPolicy,
    throttle: Option<Arc<Throttle>>,
    /// Each I/O operation holds the read lock, except for a [background read](background) of a disk replica.
    opened: RwLock<Option<Opened>>,
    activity: Arc<Activity>,
    stale_lock: StaleLock,
    read_errors: ReadErrors,
}

#[derive(Debug)]
struct Opened {
    blocks: Arc<Blocks>,
    /// The size of the backend when it was opened.
    bytes: u64,
    /// Declared last so that it is released after all I/O has finished.
    lock: Option<Lock>,
}

fn require_whole_blocks(place: &Location, bytes: u64, block_bytes: u32) -> Result<(), StoreError> {
    if bytes > 0 && bytes.is_multiple_of(block_bytes.into()) {
        return Ok(());
    }
    Err(StoreError::UnalignedSize {
        store: place.name(),
        bytes,
        block_bytes,
    })
}

impl Store {
    /// Queries the size of the backend without keeping it open. An image needs a short-lived storage daemon.
    ///
    /// # Errors
    /// A [`StoreError`] that names the store.
    pub fn find(place: Location, read_only: bool) -> Result<Self, StoreError> {
        let (bytes, block_bytes) = place.size()?;
        require_whole_blocks(&place, bytes, block_bytes)?;
        Ok(Self {
            place,
            bytes: bytes.into(),
            resizing: Mutex::default(),
            block_bytes,
            read_only,
            marks: None,
            is_expendable: false,
            error_policy: ErrorPolicy::default(),
            throttle: None,
            opened: RwLock::default(),
            activity: Arc::default(),
            stale_lock: StaleLock::default(),
            read_errors: ReadErrors::default(),
        })
    }

    /// Attaches the write-intent bitmap of a replicated disk. A disk that has grown since the bitmap was loaded keeps its
    /// old size.
    #[must_use]
    pub fn with_bitmap(self, marks: Arc<Bitmap>) -> Self {
        Self {
            bytes: self.bytes().min(marks.bytes()).into(),
            marks: Some(marks),
            ..self
        }
    }

    /// Lets any resync overwrite this small file. Unknown contents are saved in a copy when the engine starts.
    #[must_use]
    pub fn expendable(self) -> Self {
        Self {
            is_expendable: true,
            ..self
        }
    }

    /// See [`Store::expendable`].
    pub fn is_expendable(&self) -> bool {
        self.is_expendable
    }

    /// Makes failed guest requests wait for the backend instead of returning an error.
    #[must_use]
    pub fn with_error_policy(self, error_policy: ErrorPolicy) -> Self {
        Self {
            error_policy,
            ..self
        }
    }

    /// See [`Store::with_error_policy`].
    pub fn error_policy(&self) -> ErrorPolicy {
        self.error_policy
    }

    /// Limits the guest's requests. Writeback, resync and backup are not limited.
    #[must_use]
    pub fn with_throttle(self, throttle: Option<Arc<Throttle>>) -> Self {
        Self { throttle, ..self }
    }

    /// See [`Store::with_throttle`].
    pub fn throttle(&self) -> Option<&Throttle> {
        self.throttle.as_deref()
    }

    /// Opens the store on a mock backend.
    #[cfg(test)]
    #[must_use]
    pub fn with_backing(self, backing: Box<dyn Backing>) -> Self {
        self.open_on(backing);
        self
    }

    /// The dirty bitmap, or `None` for shared storage.
    pub fn marks(&self) -> Option<&Bitmap> {
        self.marks.as_deref()
    }

    /// Verifies that the path still refers to the replica that the bitmap describes. A replacement lacks the replicated
    /// writes, and the next open would use it.
    ///
    /// # Errors
    /// [`StoreError::Replaced`], or [`StoreError::Find`] if the identity cannot be read.
    pub fn verify_identity(&self) -> Result<(), StoreError> {
        let Some((marks, path)) = self.marks.as_ref().zip(self.place.file()) else {
            return Ok(());
        };
        let store = self.name();
        match identity_of(path) {
            Ok(mark) if mark == marks.store() => Ok(()),
            Ok(_) => Err(StoreError::Replaced { store }),
            Err(source) => Err(StoreError::Find { store, source }),
        }
    }

    /// Returns the identity and modification time of the backend, which belongs to `owner`.
    ///
    /// # Errors
    /// A [`StoreError`] that names the store.
    pub fn known(&self, owner: &str) -> Result<StorageIdentity, StoreError> {
        let failed = |source| StoreError::Find {
            store: self.name(),
            source,
        };
        let mut known = match self.place.file() {
            Some(path) => identify_storage(path, owner).map_err(failed)?,
            None => StorageIdentity {
                owner: owner.to_owned(),
                name: self.name(),
                has_unique_identity: false,
                written_ns: 0,
            },
        };
        if !known.has_unique_identity {
            known.written_ns = xxh3_64(&self.beginning().map_err(failed)?).cast_signed();
        }
        Ok(known)
    }

    /// Whether the start of the disk is all zeroes. Partition tables, file systems and volume managers leave data there.
    /// Returns false if the read fails.
    pub fn is_blank(&self) -> bool {
        self.read_is_blank().unwrap_or(false)
    }

    /// See [`Store::is_blank`].
    ///
    /// # Errors
    /// The I/O error of the backend.
    pub fn read_is_blank(&self) -> io::Result<bool> {
        Ok(is_zero(&self.beginning()?))
    }

    fn beginning(&self) -> io::Result<Buffer> {
        let mut beginning = Buffer::new(in_memory(self.bytes().min(BEGINNING_BYTES)));
        self.place.read_beginning(&mut beginning)?;
        Ok(beginning)
    }

    /// Whether the closed backend still has the data of each entry. Ignores an entry beyond its end.
    ///
    /// # Errors
    /// The I/O error of the backend.
    pub fn has_sample(&self, sample: &[Entry]) -> io::Result<bool> {
        if sample.is_empty() {
            return Ok(true);
        }
        let (backing, bytes) = self.place.open(true)?;
        let blocks = Blocks::new(backing, self.block_bytes, Arc::default());
        for entry in sample.iter().filter(|entry| entry.range().end <= bytes) {
            let mut data = Buffer::new(in_memory(entry.bytes.into()));
            blocks.read(entry.offset, &mut data)?;
            if Entry::of(entry.offset, &data) != *entry {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Records a clean close, so that later external writes can be detected. The bitmap does not cover such writes.
    pub fn record_clean_close(&self) {
        if let Some(marks) = self.marks().filter(|marks| !marks.is_in_use()) {
            marks.complete_sample();
        }
        if let Some(marks) = &self.marks
            && !marks.is_in_use()
            && let Ok(known) = self.known("")
            && let Err(error) =
                (marks.save_cleared()).and_then(|()| marks.record_clean_close(known.written_ns))
        {
            tracing::warn!(
                error = report::chain(&error),
                "failed to record the clean close in the dirty bitmap"
            );
        }
    }

    /// Tests the image lock of a closed backend without taking it.
    ///
    /// # Errors
    /// [`StoreError::InUse`], or [`StoreError::Open`] if the image cannot be read.
    pub fn check_lock(&self) -> Result<(), StoreError> {
        let Some(path) = self.place.file().filter(|_| !self.is_open()) else {
            return Ok(());
        };
        let store = self.name();
        match Lock::holder(path, self.read_only) {
            Ok(None) => Ok(()),
            Ok(Some(user)) => Err(StoreError::InUse { store, user }),
            Err(source) => Err(StoreError::Open { store, source }),
        }
    }

    /// Opens the backend for guest I/O.
    ///
    /// # Errors
    /// A [`StoreError`] that names the backend. With [`OtherHolders::Live`], a lock conflict yields [`StoreError::InUse`].
    pub fn open(&self, others: OtherHolders) -> Result<(), StoreError> {
        if let Some(marks) = &self.marks {
            if !marks.copy().is_consistent {
                return Err(StoreError::Inconsistent { store: self.name() });
            }
            revoke_permit(marks.path());
            // No other host writes to this copy, so its open backend is current.
            if self.is_read_in_background() {
                return self.verify_identity();
            }
        }
        self.open_for_resync(others)
    }

    /// Opens the backend as a resync target, even if it is inconsistent.
    ///
    /// # Errors
    /// See [`Store::open`].
    pub fn open_for_resync(&self, others: OtherHolders) -> Result<(), StoreError> {
        // Two storage daemons must never write to the same image.
        self.close();
        let store = || self.place.name();
        let failed = |source| StoreError::Open {
            store: store(),
            source,
        };
        let lock = match self.place.file() {
            Some(path) => Lock::take(path, self.read_only, others).map_err(failed)?,
            None => Ok(None),
        };
        let lock = lock.map_err(|user| StoreError::InUse {
            store: store(),
            user,
        })?;
        if others == OtherHolders::Gone && self.is_shared() {
            self.break_lock();
        }
        let (backing, bytes) = self.place.open(self.read_only).map_err(failed)?;
        self.verify_identity()?;
        // A backend may be larger than the guest's disk. A replica that has missed a resize grows when its resync begins.
        let was = self
            .marks()
            .map_or(u64::MAX, Bitmap::bytes)
            .min(self.bytes());
        if bytes < was {
            return Err(StoreError::Changed {
                store: store(),
                was,
                bytes,
            });
        }
        if let Some(marks) = &self.marks {
            marks.enter().map_err(io::Error::other).map_err(failed)?;
        }
        *self.opened.write().unwrap_or_else(PoisonError::into_inner) = Some(Opened {
            blocks: Blocks::new(backing, self.block_bytes, self.activity.clone()).into(),
            bytes,
            lock,
        });
        Ok(())
    }

    /// Closes the backend. Waits for the guest's I/O without a timeout, because another host is about to write.
    pub fn close(&self) {
        let opened = (self.opened.write().unwrap_or_else(PoisonError::into_inner)).take();
        let Some(Opened { blocks, lock, .. }) = opened else {
            return;
        };
        background::end(blocks);
        drop(lock);
        if let Some(marks) = &self.marks {
            marks.exit();
        }
    }

    fn with<T>(&self, use_it: impl FnOnce(&Blocks) -> io::Result<T>) -> io::Result<T> {
        let opened = self.opened.read().unwrap_or_else(PoisonError::into_inner);
        match &*opened {
            Some(Opened { blocks, .. }) => use_it(blocks),
            None => Err(io::ErrorKind::NotConnected.into()),
        }
    }

    /// Where the backend is.
    pub fn location(&self) -> &Location {
        &self.place
    }

    /// Whether opening the backend needs a key derivation, which takes seconds.
    pub fn needs_key(&self) -> bool {
        matches!(&self.place, Location::Image(image) if super::luks::needs_key(image))
    }

    /// The name used in messages.
    pub fn name(&self) -> String {
        self.place.name()
    }

    /// Reads one block to check that an open backend still responds.
    ///
    /// # Errors
    /// See [`Store::read`].
    pub fn probe(&self) -> Result<(), WritebackError> {
        let opened = self.opened.read().unwrap_or_else(PoisonError::into_inner);
        let Some(Opened { blocks, .. }) = &*opened else {
            // The guest has moved to another host, or is about to.
            return Ok(());
        };
        let block = in_memory(self.block_bytes.into());
        let read = blocks.read(0, &mut Buffer::new(block));
        read.map_err(|source| {
            let store = self.name();
            WritebackError::Unreadable { store, source }
        })
    }

    /// Wraps the error of a write that has already completed for the guest.
    pub fn lost(&self, source: io::Error) -> WritebackError {
        let store = self.name();
        WritebackError::Io { store, source }
    }

    /// Whether an operation is in flight.
    pub fn is_busy(&self) -> bool {
        self.activity.is_busy()
    }

    /// See [`Activity::stalled_for`].
    pub fn stalled_for(&self) -> Duration {
        self.activity.stalled_for()
    }

    /// See [`Activity::done`].
    pub fn done(&self) -> u64 {
        self.activity.done()
    }

    /// The size in bytes, a multiple of the block size.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::SeqCst)
    }

    /// The request alignment in bytes.
    pub fn block_bytes(&self) -> u32 {
        self.block_bytes
    }

    /// The properties that a client of this disk sees.
    pub fn export(&self) -> Export {
        Export {
            bytes: self.bytes(),
            block_bytes: self.block_bytes,
            read_only: self.read_only,
            trims: self.place.trims(),
        }
    }

    /// Whether `range` starts with a hole or with data. A closed backend reports data, so that the read fails.
    pub fn allocation(&self, range: Range<u64>) -> Allocation {
        let end = range.end;
        let found = self.with(|blocks| Ok(blocks.allocation(range)));
        found.unwrap_or(Allocation::Data { end })
    }

    /// Fills `into` with the data at `offset`.
    ///
    /// # Errors
    /// The I/O error of the backend.
    pub fn read(&self, offset: u64, into: &mut Buffer) -> io::Result<()> {
        self.with(|blocks| blocks.read(offset, into))
    }

    /// Whether the backend is open, but its storage daemon has exited. Does not wait for an open or a close.
    pub fn has_lost_daemon(&self) -> bool {
        let opened = self.opened.try_read();
        opened.is_ok_and(|opened| {
            opened
                .as_ref()
                .is_some_and(|one| one.blocks.has_lost_daemon())
        })
    }

    /// Whether the backend is open.
    pub fn is_open(&self) -> bool {
        self.with(|_| Ok(())).is_ok()
    }

    /// Writes `data`, which must be block-aligned in memory.
    ///
    /// # Errors
    /// See [`Store::read`].
    pub fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let in_flight = self.mark(&(offset..offset + data.len() as u64))?;
        if let Some(marks) = &self.marks
            && offset < BEGINNING_BYTES
            && !marks.has_content()
            && !is_zero(data)
        {
            let noted = self.activity.count(|| marks.note_content());
            noted.map_err(io::Error::other)?;
        }
        self.with(|blocks| blocks.write(offset, data))?;
        if let Some(in_flight) = in_flight {
            in_flight.succeed(data);
        }
        Ok(())
    }

    /// Writes zeroes. With `unmap`, the range may be deallocated.
    ///
    /// # Errors
    /// See [`Store::read`].
    pub fn zero(&self, range: Range<u64>, unmap: bool) -> io::Result<()> {
        let _in_flight = self.mark(&range)?;
        self.with(|blocks| blocks.zero(range, unmap))
    }

    /// Deallocates `range`. A replicated disk also zeroes the parts that the device would keep, so that the copies stay equal.
    ///
    /// # Errors
    /// See [`Store::read`].
    pub fn discard(&self, range: Range<u64>) -> io::Result<()> {
        let _in_flight = self.mark(&range)?;
        self.with(|blocks| blocks.discard(range, self.marks.is_some()))
    }

    /// Makes the next resync rewrite `range`, which lets a drive replace a bad sector.
    pub fn mark_unreadable(&self, range: &Range<u64>) {
        // Without the mark, the range only stays unreadable.
        let _ = self.mark(range);
    }

    fn mark(&self, range: &Range<u64>) -> io::Result<Option<InFlightWrite<'_>>> {
        let marks = self.marks.as_ref();
        // Count bitmap updates as I/O, because they can also stall.
        let marked = marks.map(|marks| self.activity.count(|| marks.write(range)));
        marked.transpose()
    }

    /// Marks `ranges` dirty before they are written, if the disk is replicated.
    ///
    /// # Errors
    /// If the bitmap file cannot be written.
    pub fn mark_all(&self, ranges: impl Iterator<Item = Range<u64>>) -> io::Result<()> {
        match &self.marks {
            Some(marks) => self.activity.count(|| marks.mark(ranges)),
            None => Ok(()),
        }
    }

    /// Flushes all completed writes to stable storage.
    ///
    /// # Errors
    /// See [`Store::read`]. After a failure, earlier writes may be lost even if a later flush succeeds.
    pub fn flush(&self) -> io::Result<()> {
        match &self.marks {
            Some(marks) => marks.flush(|| self.with(Blocks::flush)),
            None => self.with(Blocks::flush),
        }
    }
}

fn is_zero(data: &[u8]) -> bool {
    data.iter().all(|byte| *byte == 0)
}

fn in_memory(bytes: u64) -> usize {
    usize::try_from(bytes).expect("the length fits in usize")
}

#[cfg(test)]
mod tests;
