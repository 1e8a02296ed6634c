//! Allocates memory of the size of guest RAM without making the kernel kill another process.
//!
//! With default overcommit settings, fallocate(2) on a memory file does not fail for lack of memory. It invokes the OOM
//! killer instead. The new pages count for no process, so the victim would be the largest running guest.

mod available;
mod claims;
mod numa;
pub(super) mod ram_lock;
#[cfg(test)]
mod tests;

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process;
use std::thread;
use std::time::Duration;

use crate::spec::{NumaTuning, Spec};
use crate::sys::memory::MemoryFile;
use available::Available;
use numa::Placement;

/// The available memory is checked again after each step, because other instances may be starting too.
const STEP_BYTES: usize = 64 << 20;
/// Memory for QEMU and for the engine's buffers at their initial capacity, although an idle guest uses little of it.
const PROCESS_BYTES: u64 = 128 << 20;
/// The engine's part of that memory.
const ENGINE_BYTES: u64 = 64 << 20;
/// The memory that no buffer may take. It covers the growth steps of several engines that ask at the same time.
const RESERVE_BYTES: u64 = 32 << 20;
/// The overhead that grows with guest RAM, as a fraction (1/N) of it: page tables, the delta cache and the working set.
const OVERHEAD_SHARE: u64 = 40;
/// Beyond this amount, only the page tables grow. QEMU, KVM's mapping and the engine each need 8 bytes for each page of
/// 4 KiB.
const CACHES_MAX_BYTES: u64 = 384 << 20;
const PAGE_TABLE_SHARE: u64 = 170;
/// How long to wait for a process that is freeing its memory. The wait repeats while that makes progress.
const RELEASE_WAIT: Duration = Duration::from_millis(if cfg!(test) { 1 } else { 1000 });
const OOM_SCORE: &str = "/proc/self/oom_score_adj";

/// What the memory is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Use {
    /// An empty replica.
    Replica,
    /// A cold start. It replaces the RAM of an empty replica, so it is never refused.
    ColdStart,
    /// The standby QEMU of a role reversal. This engine runs a guest, so it must not become the OOM victim.
    Standby,
    /// The follower of compare mode. The replica must survive a failure of this allocation.
    Follower,
}

/// A failure to allocate memory.
#[derive(Debug, thiserror::Error)]
pub enum AllocationError {
    /// The host lacks the memory.
    #[error(
        "not enough memory on this node ({needed_mib} MiB needed, {available_mib} available): free some"
    )]
    Host {
        /// The required memory.
        needed_mib: u64,
        /// The memory that this instance could have had.
        available_mib: u64,
    },
    /// The limit of a cgroup is too low.
    #[error(
        "not enough memory ({needed_mib} MiB needed, {available_mib} available): raise the limit of cgroup {cgroup}"
    )]
    Cgroup {
        /// The required memory.
        needed_mib: u64,
        /// The memory that this instance could have had.
        available_mib: u64,
        /// The cgroup's path in its hierarchy.
        cgroup: PathBuf,
    },
    /// The kernel refused the allocation.
    #[error("cannot reserve {mib} MiB of memory: free host memory or reduce the guest's memory")]
    Refused {
        /// The size of the allocation.
        mib: usize,
        /// The underlying error.
        #[source]
        source: io::Error,
    },
}

/// Whether an optional buffer can take `bytes` and still leave room for the processes.
pub fn has_spare_memory(bytes: usize) -> bool {
    is_available(bytes as u64 + 2 * PROCESS_BYTES)
}

/// Whether a buffer that replication needs can take `bytes`.
pub fn has_memory(bytes: usize) -> bool {
    is_available(bytes as u64 + RESERVE_BYTES)
}

/// The unused disk buffers only save time, so they give way to any other buffer.
fn is_available(bytes: u64) -> bool {
    let has_room = || available::read(Path::new("/"), 0).is_none_or(|found| found.bytes >= bytes);
    has_room() || (crate::disk::free_unused_buffers() && has_room())
}

/// Creates a memory file and allocates all its pages, on the NUMA nodes that `spec` names.
pub(super) fn allocate(
    name: &str,
    bytes: usize,
    purpose: Use,
    spec: &Spec,
) -> Result<MemoryFile, AllocationError> {
    let _victim = matches!(purpose, Use::Replica | Use::ColdStart).then(OomVictim::volunteer);
    let spare = spare_bytes(bytes as u64, purpose);
    let root = Path::new("/");
    if purpose == Use::Replica {
        let claim = claimed_bytes(bytes as u64);
        if let Err(error) = claims::record(&spec.runtime_dir, process::id(), claim) {
            tracing::warn!(%error, "failed to record the size of the buffers; a later start can take their memory");
        }
    }
    let claimed = || claims::unused(root, spec.shared_dir(), process::id());
    let available = || (purpose != Use::ColdStart).then(|| available::read(root, claimed()))?;
    let numa = spec.machine.host_tuning.numa.as_ref();
    allocate_within(name, bytes, spare, numa, spec.shared_dir(), available)
}

/// The private memory of a busy engine with `bytes` of guest RAM.
fn claimed_bytes(bytes: u64) -> u64 {
    ENGINE_BYTES + (bytes / OVERHEAD_SHARE).min(CACHES_MAX_BYTES)
}

/// The memory that must remain available beside `bytes` of guest RAM.
fn spare_bytes(bytes: u64, purpose: Use) -> u64 {
    match purpose {
        Use::Replica | Use::Follower => {
            PROCESS_BYTES
                + (bytes / OVERHEAD_SHARE).min(CACHES_MAX_BYTES + bytes / PAGE_TABLE_SHARE)
        }
        Use::ColdStart | Use::Standby => 0,
    }
}

/// Fails as soon as the unallocated rest and `spare` exceed the `available` memory.
fn allocate_within(
    name: &str,
    bytes: usize,
    spare: u64,
    numa: Option<&NumaTuning>,
    shared_dir: &Path,
    mut available: impl FnMut() -> Option<Available>,
) -> Result<MemoryFile, AllocationError> {
    let mib = bytes >> 20;
    let refused = |source| AllocationError::Refused { mib, source };
    let file = MemoryFile::create(name, bytes).map_err(refused)?;
    numa::prevent_balancing(&file);
    let mut placement = numa.map(|numa| Placement::apply(&file, numa));
    for done in (0..bytes).step_by(STEP_BYTES) {
        let needed = (bytes - done) as u64 + spare;
        let mut shortage = || available().filter(|found| found.bytes < needed);
        if shortage().is_some() {
            // Concurrent starts give up one at a time, so that the memory of one can serve the others.
            let _turn = File::open(shared_dir).and_then(|lock| lock.lock().map(|()| lock));
            if let Some(found) = lasting(shortage) {
                drop(file);
                return Err(shortage_error(found, needed, done as u64));
            }
        }
        if let Some(placement) = &mut placement {
            placement.check(|nodes| available::on_nodes(Path::new("/"), nodes));
        }
        let step = STEP_BYTES.min(bytes - done);
        file.reserve_range(done, step).map_err(refused)?;
    }
    Ok(file)
}

/// Waits while the available memory grows. Returns the shortage if it remains.
fn lasting(mut shortage: impl FnMut() -> Option<Available>) -> Option<Available> {
    let mut before = shortage()?;
    loop {
        thread::sleep(RELEASE_WAIT);
        let now = shortage()?;
        if now.bytes < before.bytes + STEP_BYTES as u64 {
            return Some(now);
        }
        before = now;
    }
}

fn shortage_error(found: Available, needed: u64, allocated: u64) -> AllocationError {
    let needed_mib = (needed + allocated).div_ceil(1 << 20);
    let available_mib = (found.bytes + allocated) >> 20;
    match found.cgroup {
        None => AllocationError::Host {
            needed_mib,
            available_mib,
        },
        Some(cgroup) => AllocationError::Cgroup {
            needed_mib,
            available_mib,
            cgroup,
        },
    }
}

/// Makes this process the OOM killer's first choice until it is dropped. A child process would inherit that score.
struct OomVictim {
    previous: Option<String>,
}

impl OomVictim {
    fn volunteer() -> Self {
        let previous = fs::read_to_string(OOM_SCORE).ok();
        Self {
            previous: previous.filter(|_| fs::write(OOM_SCORE, "1000").is_ok()),
        }
    }
}

impl Drop for OomVictim {
    fn drop(&mut self) {
        if let Some(previous) = &self.previous
            && let Err(error) = fs::write(OOM_SCORE, previous)
        {
            tracing::warn!(%error, "failed to restore oom_score_adj; the OOM killer will prefer this VM");
        }
    }
}
