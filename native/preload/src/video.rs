//! Shares QEMU's video memory with the engine.
//!
//! QEMU can map guest RAM from a file, but it allocates video memory as private anonymous memory. This module redirects that
//! mapping to the engine's file. It is the only anonymous fixed-address mapping of this length (`qemu_ram_mmap()`,
//! util/mmap-alloc.c). The engine verifies the mapping afterwards.
//!
//! The engine tracks this memory like other pages. That works for VGA, because only vCPUs write to its memory. Other cards have
//! memory that the engine does not replicate.

use std::ffi::c_int;
use std::sync::Mutex;

/// The file range that backs video memory.
pub(crate) struct FileRange {
    pub(crate) file: c_int,
    pub(crate) offset: libc::off_t,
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
pub(crate) fn take(bytes: usize, protection: c_int, flags: c_int) -> Option<FileRange> {
    const WANTED: c_int = libc::MAP_ANONYMOUS | libc::MAP_FIXED | libc::MAP_PRIVATE;
    if flags & WANTED != WANTED || protection != libc::PROT_READ | libc::PROT_WRITE {
        return None;
    }
    let mut pending = PENDING.lock().ok()?;
    pending.take_if(|range| range.bytes == bytes)
}
