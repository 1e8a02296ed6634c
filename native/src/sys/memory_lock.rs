//! Keeps a [`MemoryFile`] out of swap; see `mlock(2)`.

use std::convert::Infallible;
use std::ffi::c_void;
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};
use std::{fs, io, ptr, thread};

use super::memory::{MemoryFile, SharedMapping};

/// `mlock` blocks other threads' `mmap` calls while it maps pages, so each call covers only this much.
const STEP_BYTES: usize = 2 << 20;

/// Whether the host has an active swap area.
pub fn has_swap() -> bool {
    // The first line is a header. A kernel without swap support has no such file.
    fs::read_to_string("/proc/swaps").is_ok_and(|swaps| swaps.lines().count() > 1)
}

/// The pages stay locked until this is dropped.
#[derive(Debug)]
pub struct MemoryLock {
    _release: Sender<Infallible>,
}

impl MemoryLock {
    /// Locks `file` in a background thread, because that touches every page. The thread calls `report` when it has
    /// finished. It uses its own mapping, because `MADV_DONTNEED` fails on a locked one.
    ///
    /// # Errors
    /// Fails if the file cannot be mapped or the thread cannot start.
    pub fn start(
        file: &MemoryFile,
        report: impl FnOnce(io::Result<()>) + Send + 'static,
    ) -> io::Result<Self> {
        let mapping = SharedMapping::new(file)?;
        let (release, released) = channel();
        thread::Builder::new()
            .name("mlock".to_owned())
            .spawn(move || {
                report(lock(&mapping, &released));
                let _ = released.recv();
            })?;
        Ok(Self { _release: release })
    }
}

fn lock(mapping: &SharedMapping, released: &Receiver<Infallible>) -> io::Result<()> {
    let start = usize::try_from(mapping.address()).map_err(io::Error::other)?;
    for offset in (0..mapping.bytes()).step_by(STEP_BYTES) {
        if released.try_recv() == Err(TryRecvError::Disconnected) {
            break;
        }
        let address = ptr::with_exposed_provenance_mut::<c_void>(start + offset);
        // SAFETY: the range lies within `mapping`, and locking does not change its contents.
        unsafe { rustix::mm::mlock(address, STEP_BYTES.min(mapping.bytes() - offset)) }?;
    }
    Ok(())
}
