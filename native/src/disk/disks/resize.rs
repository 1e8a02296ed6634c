//! Grows a disk while the guest runs. See `backend/store/resize.rs` for the steps.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::Disks;
use crate::disk::backend::store::Store;
use crate::disk::backend::store_error::StoreError;
use crate::disk::shared::State;
use crate::limits::DISK_IO_TIMEOUT;

const OPEN_POLL_INTERVAL: Duration = Duration::from_millis(20);

impl Disks {
    /// Returns a handle for another thread or another QEMU. It exports the disks with `sizes`. Dropping it closes nothing.
    #[must_use]
    pub fn view(&self, sizes: Vec<u64>) -> Self {
        Self {
            shared: Arc::clone(&self.shared),
            writeback_thread: None,
            replication: Mutex::default(),
            journaling: Mutex::default(),
            closed_stamps: Mutex::default(),
            view_sizes: Some(sizes),
            overlay: None,
        }
    }

    /// Checks that disk `number` can have `bytes`. Blocks.
    ///
    /// # Errors
    /// A [`StoreError`] that names the backend.
    pub fn check_size(&self, number: usize, bytes: u64) -> Result<(), StoreError> {
        let store = &self.shared.stores[number];
        refuse_during_backup(store, &self.shared.lock())?;
        store.check_size(bytes)
    }

    /// See [`Store::reserve`]. Waits for a disk replica that is being opened.
    ///
    /// # Errors
    /// A [`StoreError`] that names the backend.
    pub fn reserve(
        &self,
        number: usize,
        bytes: u64,
        cancelled: &AtomicBool,
    ) -> Result<(), StoreError> {
        let store = &self.shared.stores[number];
        let deadline = Instant::now() + DISK_IO_TIMEOUT;
        while !store.is_open() && Instant::now() < deadline && !cancelled.load(Ordering::Relaxed) {
            std::thread::sleep(OPEN_POLL_INTERVAL);
        }
        store.reserve(bytes, cancelled)
    }

    /// See [`Store::set_size`].
    ///
    /// # Errors
    /// A [`StoreError`] that names the backend. Nothing has changed then.
    pub fn set_size(&self, number: usize, bytes: u64) -> Result<(), StoreError> {
        let store = &self.shared.stores[number];
        // The lock keeps a backup from starting with the old size.
        let state = self.shared.lock();
        refuse_during_backup(store, &state)?;
        store.set_size(bytes)
    }
}

/// The images of a backup have a fixed size.
fn refuse_during_backup(store: &Store, state: &State) -> Result<(), StoreError> {
    if state.mirror.is_some() {
        let message = "a backup is running: wait until it has finished";
        return Err(store.resize_error(io::Error::other(message)));
    }
    Ok(())
}
