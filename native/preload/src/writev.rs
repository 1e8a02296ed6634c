//! Intercepts QEMU's writev(2) calls for packets and for the device state.

use std::ffi::c_int;

use crate::{state_pipe, tap};

/// Interposes writev(2).
///
/// # Safety
/// The requirements of the libc function apply.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn writev(
    descriptor: c_int,
    parts: *const libc::iovec,
    count: c_int,
) -> isize {
    if let Ok(length) = usize::try_from(count)
        && !parts.is_null()
    {
        // SAFETY: the caller guarantees valid arguments.
        let emulated = unsafe {
            let parts = std::slice::from_raw_parts(parts, length);
            tap::write(descriptor, parts).or_else(|| state_pipe::write(descriptor, parts))
        };
        if let Some(result) = emulated {
            return result;
        }
    }
    // SAFETY: as above.
    tap::to_isize(unsafe { libc::syscall(libc::SYS_writev, descriptor, parts, count) })
}
