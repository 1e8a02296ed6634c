//! Lets a storage daemon without privileges allocate clusters on NFS 4.2.
//!
//! The Linux client sends a write with the credentials of the process that opened the file. It sends the requests of
//! fallocate(2) with those of the caller, whom the server refuses after [`crate::confine`]. QEMU would fail the guest's
//! write. If the call is unsupported instead, QEMU writes zeroes, as it does on earlier versions of NFS.

use std::ffi::c_int;

/// Interposes fallocate64(3), and reports a refused call as unsupported. Local file systems never return `EACCES` here.
#[unsafe(no_mangle)]
pub extern "C" fn fallocate64(
    descriptor: c_int,
    mode: c_int,
    offset: libc::off_t,
    bytes: libc::off_t,
) -> c_int {
    // SAFETY: no pointers.
    if unsafe { libc::syscall(libc::SYS_fallocate, descriptor, mode, offset, bytes) } == 0 {
        return 0;
    }
    if std::io::Error::last_os_error().raw_os_error() == Some(libc::EACCES) {
        // SAFETY: the pointer refers to this thread's errno.
        unsafe { *libc::__errno_location() = libc::EOPNOTSUPP };
    }
    -1
}
