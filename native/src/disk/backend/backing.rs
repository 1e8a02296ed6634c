//! The I/O interface of an open storage backend.

use std::fmt::Debug;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;

use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;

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

    /// Flushes all completed writes to stable storage.
    ///
    /// # Errors
    /// See [`Backing::read`]. After a failure, earlier writes may be lost even if a later flush succeeds.
    fn flush(&self) -> io::Result<()>;
}

/// A raw image, or a block device.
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

    fn flush(&self) -> io::Result<()> {
        self.sync_data()
    }
}
