//! The I/O interface of an open storage backend.

use std::fmt::Debug;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;

use rustix::fs::{FallocateFlags, SeekFrom, fallocate, seek};
use rustix::io::Errno;

/// What a backend holds from a given offset up to `end`, which may lie beyond the requested range.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Allocation {
    /// The range reads as zeroes.
    Hole { end: u64 },
    /// The range may hold data.
    Data { end: u64 },
}

/// Thread-safe block I/O. Reads and writes must be block-aligned.
pub trait Backing: Debug + Send + Sync {
    /// Fills `into` with the data at `offset`.
    ///
    /// # Errors
    /// The I/O error of the underlying storage.
    fn read(&self, offset: u64, into: &mut [u8]) -> io::Result<()>;

    /// Writes `data`.
    ///
    /// # Errors
    /// See [`Backing::read`].
    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()>;

    /// Writes zeroes. With `unmap`, the range may be deallocated.
    ///
    /// # Errors
    /// See [`Backing::read`]. [`io::ErrorKind::Unsupported`] means that the caller must fall back to ordinary writes.
    fn zero(&self, range: Range<u64>, unmap: bool) -> io::Result<()>;

    /// Deallocates `range`, which [`Backing::discardable`] returned. A block device may return any data for it afterwards.
    ///
    /// # Errors
    /// See [`Backing::zero`].
    fn discard(&self, range: Range<u64>) -> io::Result<()> {
        self.zero(range, true)
    }

    /// The part of `range` that consists of whole allocation units.
    fn discardable(&self, range: Range<u64>) -> Range<u64> {
        range
    }

    /// Whether `range` starts with a hole or with data. A backend that cannot tell reports data.
    fn allocation(&self, range: Range<u64>) -> Allocation {
        Allocation::Data { end: range.end }
    }

    /// Whether the process that serves this backend has exited. All further I/O then fails.
    fn has_lost_daemon(&self) -> bool {
        false
    }

    /// Ensures that the backend writes nothing more, without waiting for the reads in flight. No write may be in flight.
    fn abandon(&self) {}

    /// Flushes all completed writes to stable storage.
    ///
    /// # Errors
    /// See [`Backing::read`]. After a failure, earlier writes may be lost even if a later flush succeeds.
    fn flush(&self) -> io::Result<()>;
}

/// A raw image.
impl Backing for File {
    fn read(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        self.read_exact_at(into, offset)
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.write_all_at(data, offset)
    }

    fn zero(&self, range: Range<u64>, unmap: bool) -> io::Result<()> {
        let how = if unmap {
            FallocateFlags::PUNCH_HOLE
        } else {
            FallocateFlags::ZERO_RANGE
        };
        let flags = how | FallocateFlags::KEEP_SIZE;
        match fallocate(self, flags, range.start, range.end - range.start) {
            // Not every file system or device supports this `fallocate` mode.
            Err(Errno::OPNOTSUPP | Errno::INVAL | Errno::NODEV) => {
                Err(io::ErrorKind::Unsupported.into())
            }
            done => Ok(done?),
        }
    }

    fn allocation(&self, range: Range<u64>) -> Allocation {
        match seek(self, SeekFrom::Data(range.start)) {
            // There is no further data.
            Err(Errno::NXIO) => Allocation::Hole { end: range.end },
            Ok(end) if end > range.start => Allocation::Hole { end },
            _ => Allocation::Data {
                end: seek(self, SeekFrom::Hole(range.start)).unwrap_or(range.end),
            },
        }
    }

    fn flush(&self) -> io::Result<()> {
        self.sync_data()
    }
}
