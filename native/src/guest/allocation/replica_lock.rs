//! Keeps a replica's RAM out of swap. Most of it is idle, so the kernel would swap it out first. The promoted guest would
//! then wait for the disk at each page.

use std::io;

use crate::sys::memory::MemoryFile;
use crate::sys::memory_lock::{MemoryLock, has_swap};

/// Locks `ram` if the host has swap. A failure is only logged, because an unlocked replica still protects the guest.
pub(crate) fn lock(ram: &MemoryFile) -> Option<MemoryLock> {
    if !has_swap() {
        return None;
    }
    let lock = MemoryLock::start(ram, report);
    lock.map_err(|error| report(Err(error))).ok()
}

fn report(outcome: io::Result<()>) {
    match outcome {
        Ok(()) => tracing::info!("locked the replica's RAM"),
        Err(error) => {
            tracing::warn!(%error, "failed to lock the replica's RAM, so it can be swapped out; grant CAP_IPC_LOCK or disable swap");
        }
    }
}
