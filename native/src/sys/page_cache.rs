//! Page cache statistics.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;

/// The syscall number is the same on all architectures, but libc defines it only for some.
const CACHESTAT: libc::c_long = 451;

/// `struct cachestat_range`. A length of 0 extends to the end of the file.
#[repr(C)]
struct Range {
    offset: u64,
    bytes: u64,
}

/// `struct cachestat`. All values are page counts.
#[repr(C)]
#[derive(Default)]
struct Pages {
    cached: u64,
    dirty: u64,
    under_writeback: u64,
    evicted: u64,
    recently_evicted: u64,
}

/// Counts the pages of `file` that are dirty or under writeback. Uses cachestat(2), available since Linux 6.5.
///
/// # Errors
/// The error from the kernel.
pub fn unwritten_pages(file: &File) -> io::Result<u64> {
    let all = Range {
        offset: 0,
        bytes: 0,
    };
    let mut pages = Pages::default();
    // SAFETY: both structures match the kernel's layout and outlive the call.
    let done = unsafe {
        libc::syscall(
            CACHESTAT,
            file.as_raw_fd(),
            &raw const all,
            &raw mut pages,
            0,
        )
    };
    match done {
        0 => Ok(pages.dirty + pages.under_writeback),
        _ => Err(io::Error::last_os_error()),
    }
}
