//! Keeps the change record from one boot of the guest to the next.

use std::sync::{MutexGuard, PoisonError};

use super::Disks;
use crate::disk::changes::file;
use crate::disk::changes::stamp::Stamp;

impl Disks {
    fn closed_stamps(&self) -> MutexGuard<'_, Vec<Option<Stamp>>> {
        (self.closed_stamps.lock()).unwrap_or_else(PoisonError::into_inner)
    }

    /// Closes the backends, and notes the stamp of each one that has a change record.
    pub(super) fn close_stores(&self) {
        self.close_journal(false);
        for (disk, store) in self.shared.stores.iter().enumerate() {
            let was_open = store.is_open();
            store.close();
            if was_open {
                let is_tracked = self.shared.lock().changes.tracks(disk);
                let stamp = is_tracked.then(|| Stamp::of(store)).flatten();
                self.closed_stamps()[disk] = stamp;
            }
        }
    }

    /// Closes the backends and moves the change record to its files. All received writes must have been stored.
    pub(super) fn save_changes(&self) {
        self.close_stores();
        for (disk, store) in self.shared.stores.iter().enumerate() {
            let state = self.shared.lock();
            // A write-through request joins the record only after it has reached the backend.
            let record = state.changes.save(disk).filter(|_| state.through == 0);
            drop(state);
            let stamp = self.closed_stamps()[disk].take();
            if let Some((record, stamp)) = record.zip(stamp)
                && let Err(error) = file::save(store, stamp, &record)
            {
                tracing::warn!(
                    disk = store.name(),
                    %error,
                    "failed to save the change record beside the image; the next backup copies the whole disk"
                );
            }
        }
        self.shared.lock().changes.clear();
    }

    /// Loads the change record from its files. The backends must be open, so that their locks exclude other writers.
    pub(super) fn load_changes(&self) {
        for (disk, store) in self.shared.stores.iter().enumerate() {
            if let Some(record) = file::take(store) {
                self.shared.lock().changes.load(disk, &record);
            }
        }
    }
}
