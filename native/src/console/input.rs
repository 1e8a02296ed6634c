//! The pipe that carries typed bytes to QEMU.
//!
//! QEMU reads it even while the vCPUs are stopped, and a virtio console then modifies guest RAM. After the final checkpoint
//! of a role reversal that RAM is the replica, so the engine closes the input before that checkpoint.

use std::io::{self, PipeReader, PipeWriter, Read, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use rustix::io::ioctl_fionread;

/// Both ends of the pipe. The relay thread writes to it, and the data thread opens and closes it.
#[derive(Debug)]
pub(crate) struct Input {
    writer: PipeWriter,
    reader: PipeReader,
    is_open: Mutex<bool>,
    /// The console belongs to a follower.
    is_muted: AtomicBool,
}

impl Input {
    /// Returns the open input, and QEMU's end of it.
    pub(crate) fn create() -> io::Result<(Self, PipeReader)> {
        let (reader, writer) = io::pipe()?;
        let qemu_end = reader.try_clone()?;
        let input = Self {
            writer,
            reader,
            is_open: Mutex::new(true),
            is_muted: AtomicBool::new(false),
        };
        Ok((input, qemu_end))
    }

    /// Writes at most `PIPE_BUF` bytes to the pipe, which must be writable. A closed input drops them.
    pub(super) fn send(&self, bytes: &[u8]) {
        let is_open = self.lock();
        if *is_open && !self.is_muted() {
            // The write cannot fail, because `reader` stays open.
            let _ = (&self.writer).write_all(bytes);
        }
    }

    /// Drops the bytes that QEMU has not read yet, and all further ones until [`Self::open`].
    pub(crate) fn close(&self) {
        let mut is_open = self.lock();
        *is_open = false;
        // QEMU makes the shared end non-blocking, so the read returns even if QEMU takes the bytes first.
        while ioctl_fionread(&self.reader).is_ok_and(|unread| unread > 0) {
            let _ = (&self.reader).read(&mut [0; 4096]);
        }
    }

    pub(crate) fn open(&self) {
        *self.lock() = true;
    }

    /// While the console is muted, the relay drops its input and its output.
    pub(crate) fn set_muted(&self, is_muted: bool) {
        self.is_muted.store(is_muted, Ordering::Release);
    }

    pub(super) fn is_muted(&self) -> bool {
        self.is_muted.load(Ordering::Acquire)
    }

    fn lock(&self) -> MutexGuard<'_, bool> {
        self.is_open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl AsFd for Input {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.writer.as_fd()
    }
}
