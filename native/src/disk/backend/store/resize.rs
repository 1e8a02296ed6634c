//! Changes the size of a store in two steps. [`Store::reserve`] prepares the storage, which the guest does not notice.
//! [`Store::set_size`] then makes the new size valid.
//!
//! Both nodes zero the added range of a replicated disk before the guest sees it. A resync of that range would leave the
//! secondary's copy inconsistent and the guest unprotected meanwhile.

use std::fs::OpenOptions;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{MutexGuard, PoisonError};

use super::{Opened, Store, background, require_whole_blocks};
use crate::disk::backend::backing::Allocation;
use crate::disk::backend::blocks::Blocks;
use crate::disk::backend::daemon::{self, Image};
use crate::disk::backend::location::Location;
use crate::disk::backend::store_error::StoreError;
use crate::disk::replication::capacity;
use crate::limits::DISK_CLEAR_BYTES;
use crate::spec::DISK_MAX_BYTES;

impl Store {
    /// Sets the size that the running guest sees, without touching the storage. With `may_grow`, the storage can be smaller if
    /// [`Store::fit_for_resync`] is able to grow it.
    ///
    /// # Errors
    /// A [`StoreError`] if the storage cannot have this size.
    pub fn with_size(self, bytes: u64, may_grow: bool) -> Result<Self, StoreError> {
        if bytes == 0 || bytes > DISK_MAX_BYTES {
            return Err(self.resize_error(io::Error::other(format!(
                "the guest's disk has the unusable size {bytes}"
            ))));
        }
        require_whole_blocks(&self.place, bytes, self.block_bytes)?;
        if bytes > self.bytes() {
            self.require(bytes, may_grow)?;
        }
        self.bytes.store(bytes, Ordering::SeqCst);
        Ok(self)
    }

    /// Checks that the storage has `bytes` or can grow to that size.
    ///
    /// # Errors
    /// A [`StoreError`] that names the store.
    pub fn check_size(&self, bytes: u64) -> Result<(), StoreError> {
        let found = self.require(bytes, true)?;
        self.record_capacity(found)
    }

    /// Grows the open storage to at least `bytes`. The added range of a replica is zeroed, so that it is equal on both hosts.
    /// That can take minutes on a block device, and `cancelled` stops it.
    ///
    /// # Errors
    /// A [`StoreError`] that names the store.
    pub fn reserve(&self, bytes: u64, cancelled: &AtomicBool) -> Result<(), StoreError> {
        let before = self.grow(bytes)?;
        if self.marks.is_none() {
            return Ok(());
        }
        // The new part of a raw file is zero already.
        let end = match self.place {
            Location::Raw(_) => before.min(bytes),
            Location::Image(_) => bytes,
        };
        let zeroed = self.zero_beyond_size(end, cancelled);
        (zeroed.and_then(|()| self.flush())).map_err(|source| self.resize_error(source))
    }

    /// Durably changes the size that the guest sees. [`Store::reserve`] must have succeeded on the hosts that write to the disk.
    ///
    /// # Errors
    /// If the bitmap cannot be written. Nothing has changed then.
    pub fn set_size(&self, bytes: u64) -> Result<(), StoreError> {
        let _resizing = self.lock_size();
        if let Some(marks) = &self.marks {
            let resized = marks.resize(bytes);
            resized.map_err(|error| self.resize_error(io::Error::other(error)))?;
        }
        self.bytes.store(bytes, Ordering::SeqCst);
        Ok(())
    }

    /// Gives an open and inconsistent replica the size from [`Store::with_size`].
    ///
    /// # Errors
    /// A [`StoreError`] that names the store.
    pub fn fit_for_resync(&self) -> Result<(), StoreError> {
        let bytes = self.bytes();
        if self.marks().is_none_or(|marks| marks.bytes() == bytes) {
            return Ok(());
        }
        self.grow(bytes)?;
        self.set_size(bytes)
    }

    /// Returns the size of the storage, unless it is too small for `wanted`.
    fn require(&self, wanted: u64, may_grow: bool) -> Result<u64, StoreError> {
        let (bytes, _) = self.place.size()?;
        if bytes >= wanted || (may_grow && self.place.can_grow()) {
            return Ok(bytes);
        }
        Err(StoreError::TooSmall {
            store: self.name(),
            bytes,
            wanted,
        })
    }

    /// Makes `bytes` of the open storage accessible. Returns its previous size.
    fn grow(&self, bytes: u64) -> Result<u64, StoreError> {
        self.verify_identity()?;
        let before = self.require(bytes, true)?;
        self.record_capacity(before.max(bytes))?;
        let grown = match &self.place {
            Location::Raw(_) if before >= bytes => Ok(()),
            // Only the host that has the store open may change it.
            Location::Raw(path) => self.with(|_| {
                let _resizing = self.lock_size();
                let file = OpenOptions::new().write(true).open(path)?;
                file.set_len(bytes.max(file.metadata()?.len()))?;
                file.sync_all()
            }),
            Location::Image(image) => self.restart_daemon(image, bytes, before < bytes),
        };
        grown.map_err(|source| self.resize_error(source))?;
        Ok(before)
    }

    /// A storage daemon cannot resize an image that it exports, and does not notice that an export has grown. I/O waits while
    /// the daemon restarts. The image stays locked.
    fn restart_daemon(&self, image: &Image, bytes: u64, is_too_small: bool) -> io::Result<()> {
        let mut opened = self.opened.write().unwrap_or_else(PoisonError::into_inner);
        let closed = || io::Error::from(io::ErrorKind::NotConnected);
        let current = opened.as_ref().ok_or_else(closed)?;
        // A later resize may have overtaken this one, which would then shrink the image.
        if current.bytes >= bytes {
            return Ok(());
        }
        current.blocks.flush()?;
        let Opened { blocks, lock, .. } = opened.take().ok_or_else(closed)?;
        // Each step counts as I/O, so that the waiting requests do not look hung. Unlocking an image takes seconds.
        self.activity.count(|| background::end(blocks));
        let resized = if is_too_small {
            self.activity.count(|| daemon::resize(image, bytes))
        } else {
            Ok(())
        };
        let reopen = || self.activity.count(|| self.place.open(self.read_only));
        let reopened = reopen().or_else(|_| reopen());
        if let (Err(_), Some(marks)) = (&reopened, &self.marks) {
            marks.exit();
        }
        let (backing, bytes) = reopened?;
        let blocks = Blocks::new(backing, self.block_bytes, self.activity.clone()).into();
        *opened = Some(Opened {
            blocks,
            bytes,
            lock,
        });
        resized
    }

    /// Zeroes the storage from the end of the guest's disk to `end`. It never touches the guest's data, even if a later
    /// resize overtakes it.
    fn zero_beyond_size(&self, end: u64, cancelled: &AtomicBool) -> io::Result<()> {
        let mut from = 0;
        while !cancelled.load(Ordering::Relaxed) {
            let is_done = self.with(|blocks| {
                let _resizing = self.lock_size();
                from = from.max(self.bytes());
                if from >= end {
                    return Ok(true);
                }
                from = match blocks.allocation(from..end) {
                    Allocation::Hole { end } => end,
                    Allocation::Data { .. } => {
                        let piece = from..end.min(from + DISK_CLEAR_BYTES);
                        blocks.zero(piece.clone(), true)?;
                        piece.end
                    }
                };
                Ok(false)
            })?;
            if is_done {
                return Ok(());
            }
        }
        Err(io::ErrorKind::Interrupted.into())
    }

    fn record_capacity(&self, bytes: u64) -> Result<(), StoreError> {
        let recorded = (self.marks()).map_or(Ok(()), |marks| capacity::record(marks.path(), bytes));
        recorded.map_err(|source| self.resize_error(source))
    }

    fn lock_size(&self) -> MutexGuard<'_, ()> {
        self.resizing.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Wraps an error of a resize.
    pub fn resize_error(&self, source: io::Error) -> StoreError {
        let store = self.name();
        StoreError::Resize { store, source }
    }
}
