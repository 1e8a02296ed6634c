//! Shares QEMU's video memory with the engine.
//!
//! QEMU can map guest RAM from a file, but it allocates video memory as private anonymous memory. This module redirects that
//! mapping to the engine's file. It is the only anonymous fixed-address mapping of this length (`qemu_ram_mmap()`,
//! util/mmap-alloc.c). The engine verifies the mapping afterwards.

use std::ffi::{c_int, c_long, c_void};
use std::sync::Mutex;

/// The file range that backs video memory.
struct FileRange {
    file: c_int,
    offset: libc::off_t,
    bytes: usize,
}

static PENDING: Mutex<Option<FileRange>> = Mutex::new(None);

/// Redirects the next anonymous fixed-address mapping of matching length to the range `FILE:OFFSET:BYTES`. The descriptor
/// stays open.
pub(crate) fn expect(text: &str) {
    let mut parts = text.split(':');
    let range = (|| {
        Some(FileRange {
            file: parts.next()?.parse().ok()?,
            offset: parts.next()?.parse().ok()?,
            bytes: parts.next()?.parse().ok()?,
        })
    })();
    if let Ok(mut pending) = PENDING.lock() {
        *pending = range;
    }
}

/// Takes the pending file range if this mapping matches it.
fn take(bytes: usize, protection: c_int, flags: c_int) -> Option<FileRange> {
    const WANTED: c_int = libc::MAP_ANONYMOUS | libc::MAP_FIXED | libc::MAP_PRIVATE;
    if flags & WANTED != WANTED || protection != libc::PROT_READ | libc::PROT_WRITE {
        return None;
    }
    let mut pending = PENDING.lock().ok()?;
    pending.take_if(|range| range.bytes == bytes)
}

/// Interposes mmap(2).
///
/// # Safety
/// The requirements of the libc function apply.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mmap(
    address: *mut c_void,
    bytes: usize,
    protection: c_int,
    flags: c_int,
    descriptor: c_int,
    offset: libc::off_t,
) -> *mut c_void {
    let (flags, descriptor, offset) = match take(bytes, protection, flags) {
        Some(range) => (libc::MAP_SHARED | libc::MAP_FIXED, range.file, range.offset),
        None => (flags, descriptor, offset),
    };
    // SAFETY: the caller guarantees valid arguments. A redirected mapping covers the same addresses.
    let mapped: c_long = unsafe {
        libc::syscall(
            libc::SYS_mmap,
            address,
            bytes,
            protection,
            flags,
            descriptor,
            offset,
        )
    };
    // -1 is MAP_FAILED.
    mapped as *mut c_void
}

/// Interposes mmap64(3), which equals mmap(2) on this platform.
///
/// # Safety
/// The requirements of the libc function apply.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mmap64(
    address: *mut c_void,
    bytes: usize,
    protection: c_int,
    flags: c_int,
    descriptor: c_int,
    offset: libc::off_t,
) -> *mut c_void {
    // SAFETY: the caller guarantees valid arguments.
    unsafe { mmap(address, bytes, protection, flags, descriptor, offset) }
}
