//! A private network namespace.

use std::io;

use rustix::thread::{UnshareFlags, unshare_unsafe};

/// Moves the calling thread and its future children to a new network namespace. The kernel removes it with its last process.
///
/// # Errors
/// `EPERM` without `CAP_SYS_ADMIN`.
pub fn enter_private_network() -> io::Result<()> {
    // SAFETY: this flag leaves the thread's memory and descriptor table shared.
    Ok(unsafe { unshare_unsafe(UnshareFlags::NEWNET) }?)
}
