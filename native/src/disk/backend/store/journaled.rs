//! Puts a failover journal between a store and its backend, and takes it out again.

use std::sync::{Arc, Mutex, PoisonError, RwLock};

use super::{Opened, Store};
use crate::disk::backend::backing::Backing;
use crate::disk::backend::blocks::Blocks;
use crate::disk::backend::lock::OtherHolders;
use crate::disk::backend::rbd_lock::StaleLock;
use crate::disk::backend::read_errors::ReadErrors;
use crate::disk::backend::store_error::StoreError;

impl Store {
    /// Whether the guest writes to this disk, and the other hosts use the same storage.
    pub fn is_shared(&self) -> bool {
        !self.read_only && self.marks.is_none()
    }

    /// Opens the backend of a shared disk as a second store, which the journal owns.
    ///
    /// # Errors
    /// See [`Store::open`].
    pub fn open_twin(&self, read_only: bool, others: OtherHolders) -> Result<Self, StoreError> {
        let twin = Self {
            place: self.place.clone(),
            bytes: self.bytes().into(),
            resizing: Mutex::default(),
            read_only,
            marks: None,
            throttle: None,
            opened: RwLock::default(),
            activity: Arc::clone(&self.activity),
            stale_lock: StaleLock::default(),
            read_errors: ReadErrors::default(),
            ..*self
        };
        twin.open(others).map(|()| twin)
    }

    /// Opens the store on `backing` instead of its backend.
    pub fn open_on(&self, backing: Box<dyn Backing>) {
        *self.opened.write().unwrap_or_else(PoisonError::into_inner) = Some(Opened {
            blocks: Blocks::new(backing, self.block_bytes, self.activity.clone()).into(),
            bytes: self.bytes(),
            lock: None,
        });
    }

    /// Closes `twin`. If this store is open, it continues on the backend of `twin`.
    pub fn take_backend_of(&self, twin: &Self) {
        let mut ours = self.opened.write().unwrap_or_else(PoisonError::into_inner);
        let theirs = (twin.opened.write().unwrap_or_else(PoisonError::into_inner)).take();
        if ours.is_some() {
            *ours = theirs;
        }
    }
}
