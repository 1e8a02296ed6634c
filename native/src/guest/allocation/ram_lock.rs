//! Keeps guest RAM out of swap. Most of a replica is idle, so the kernel would swap it out first. The promoted guest would
//! then wait for the disk at each page.

use std::io;

use super::Use;
use crate::sys::memory::MemoryFile;
use crate::sys::memory_lock::{MemoryLock, has_swap};

/// Locks `ram` if the domain XML requests that, or if it holds a replica on a host with swap. A failure is only logged, because
/// the guest can run without the lock.
pub(in crate::guest) fn lock(
    ram: &MemoryFile,
    purpose: Use,
    is_requested: bool,
) -> Option<MemoryLock> {
    if !is_requested && (purpose == Use::ColdStart || !has_swap()) {
        return None;
    }
    let lock = MemoryLock::start(ram, report);
    lock.map_err(|error| report(Err(error))).ok()
}

fn report(outcome: io::Result<()>) {
    match outcome {
        Ok(()) => tracing::info!("locked guest RAM"),
        Err(error) => {
            tracing::warn!(%error, "failed to lock guest RAM, so it can be swapped out; grant CAP_IPC_LOCK or disable swap");
        }
    }
}
