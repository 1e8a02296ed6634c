//! Lets QEMU finish saving a large device state while the engine captures guest RAM.
//!
//! The engine begins the capture at QEMU's first write to the state pipe, and that write blocks until the capture ends
//! (`guest/qemu/monitor/state_gate.rs`). QEMU writes whenever its buffer is full, so it would save the remaining devices only
//! afterwards. This module passes on the first page, and keeps the rest until QEMU closes the pipe. The close then blocks
//! instead, whatever the size of the state.

use std::ffi::c_int;
use std::fs::File;
use std::io::{self, Write};
use std::mem::ManuallyDrop;
use std::os::fd::FromRawFd;
use std::sync::atomic::{AtomicI32, Ordering::SeqCst};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use crate::file_identity::FileIdentity;

/// `IO_BUF_SIZE` of migration/qemu-file.c. A shorter write is the last one.
const BUFFER_BYTES: usize = 32 << 10;
/// The least capacity of a pipe.
const FIRST_BYTES: usize = 4096;
const NO_WRITER: c_int = -1;

static PIPE: OnceLock<FileIdentity> = OnceLock::new();
/// QEMU's descriptor for the current save, from its first full buffer.
static WRITER: AtomicI32 = AtomicI32::new(NO_WRITER);
static UNWRITTEN: Mutex<Vec<u8>> = Mutex::new(Vec::new());

/// `reader` is the inherited end of the pipe.
pub(crate) fn init(reader: c_int) {
    if let Some(identity) = FileIdentity::of(reader) {
        let _ = PIPE.set(identity);
    }
}

/// Accepts `parts` and returns their length, if they belong to a large device state.
///
/// # Safety
/// `parts` must describe readable buffers.
pub(crate) unsafe fn write(descriptor: c_int, parts: &[libc::iovec]) -> Option<isize> {
    let pipe = PIPE.get().filter(|_| descriptor != NO_WRITER)?;
    let bytes: usize = parts.iter().map(|part| part.iov_len).sum();
    let is_first = WRITER.load(SeqCst) != descriptor;
    if is_first && (bytes < BUFFER_BYTES || FileIdentity::of(descriptor) != Some(*pipe)) {
        return None;
    }
    let mut unwritten = lock();
    if is_first {
        WRITER.store(descriptor, SeqCst);
        unwritten.clear();
    }
    for part in parts.iter().filter(|part| part.iov_len > 0) {
        // SAFETY: the caller guarantees it.
        unwritten.extend_from_slice(unsafe {
            std::slice::from_raw_parts(part.iov_base.cast(), part.iov_len)
        });
    }
    // After an error, the close repeats this write and reports the failure.
    if is_first && let Ok(written) = borrow(descriptor).write(&unwritten[..FIRST_BYTES]) {
        unwritten.drain(..written);
    }
    Some(bytes.cast_signed())
}

/// Interposes close(2).
///
/// # Safety
/// The requirements of the libc function apply.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn close(descriptor: c_int) -> c_int {
    let written = finish(descriptor);
    // SAFETY: the caller owns the descriptor.
    let result = unsafe { libc::syscall(libc::SYS_close, descriptor) };
    if let Err(error) = written {
        // SAFETY: errno is thread-local.
        unsafe { *libc::__errno_location() = error.raw_os_error().unwrap_or(libc::EIO) };
        return -1;
    }
    c_int::try_from(result).unwrap_or(-1)
}

/// Writes the rest of the state, if `descriptor` has one.
fn finish(descriptor: c_int) -> io::Result<()> {
    if descriptor == NO_WRITER || WRITER.load(SeqCst) != descriptor {
        return Ok(());
    }
    WRITER.store(NO_WRITER, SeqCst);
    borrow(descriptor).write_all(&lock())
}

fn lock() -> MutexGuard<'static, Vec<u8>> {
    UNWRITTEN.lock().unwrap_or_else(PoisonError::into_inner)
}

fn borrow(descriptor: c_int) -> ManuallyDrop<File> {
    // SAFETY: the descriptor is open during the interposed call, and this file never closes it.
    ManuallyDrop::new(unsafe { File::from_raw_fd(descriptor) })
}
