//! Breaks the lock that a storage server keeps for a failed host.

use super::Store;
use crate::disk::backend::writeback_error::WritebackError;

impl Store {
    /// A failure leaves the store [locked](Store::is_locked).
    pub(super) fn break_lock(&self) {
        if let Some(source) = self.place.rbd() {
            self.stale_lock.find_and_break(source, &self.name());
        }
    }

    /// Whether a failed host still holds the lock. Reads work, but writes must wait for [`Store::unlock`].
    pub fn is_locked(&self) -> bool {
        self.stale_lock.is_held()
    }

    /// Tries again to break the lock, if the store is locked.
    ///
    /// # Errors
    /// [`WritebackError::Locked`].
    pub fn unlock(&self) -> Result<(), WritebackError> {
        let Some(image) = self.place.rbd() else {
            return Ok(());
        };
        let store = self.name();
        let broken = self.stale_lock.retry(image, &store);
        broken.map_err(|source| WritebackError::Locked { store, source })
    }
}
