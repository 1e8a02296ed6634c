//! Intercepts QEMU's mmap(2) calls for guest RAM, video memory and the pages of the synthetic interrupt controller.

use std::ffi::{c_int, c_long, c_void};

use crate::kvm::synic;
use crate::{dirty_log, video};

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
    let (flags, descriptor, offset) = match video::take(bytes, protection, flags) {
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
    if let Ok(address) = u64::try_from(mapped)
        && flags & libc::MAP_SHARED != 0
        && offset == 0
    {
        dirty_log::note_mapping(descriptor, address..address + bytes as u64);
    }
    if mapped > 0 && protection & libc::PROT_WRITE != 0 {
        // SAFETY: the call has succeeded.
        unsafe { synic::note_mapping(mapped as *mut c_void, bytes, flags) };
    }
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
