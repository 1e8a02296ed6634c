//! Page cache statistics.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;

use linux_raw_sys::general::{__NR_cachestat, cachestat, cachestat_range};

/// Counts the pages of `file` that are dirty or under writeback. Uses cachestat(2), available since Linux 6.5.
///
/// # Errors
/// The error from the kernel.
pub fn unwritten_pages(file: &File) -> io::Result<u64> {
    // A length of 0 extends to the end of the file.
    let all = cachestat_range { off: 0, len: 0 };
    let mut pages = cachestat {
        nr_cache: 0,
        nr_dirty: 0,
        nr_writeback: 0,
        nr_evicted: 0,
        nr_recently_evicted: 0,
    };
    // SAFETY: both structures match the kernel's layout and outlive the call.
    let done = unsafe {
        libc::syscall(
            __NR_cachestat.into(),
            file.as_raw_fd(),
            &raw const all,
            &raw mut pages,
            0,
        )
    };
    match done {
        0 => Ok(pages.nr_dirty + pages.nr_writeback),
        _ => Err(io::Error::last_os_error()),
    }
}
