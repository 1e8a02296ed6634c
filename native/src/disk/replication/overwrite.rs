//! Decides whether a resync may overwrite a disk. The disk must be a copy of the source, be blank, or have a permit.

use std::{fs, io};

use uuid::Uuid;

use super::bitmap::Bitmap;
use super::lineage::are_related;
use super::permit::{label_of, permit_of, refusal_of};
use crate::disk::backend::store::Store;

/// Whether the replica with ID `source` may overwrite `store`. Records a refusal. May close the store.
///
/// # Errors
/// If the disk cannot be read.
pub(super) fn admit(store: &Store, marks: &Bitmap, source: Uuid) -> io::Result<bool> {
    if store.is_expendable() || are_related(marks.copy().id, source) {
        return Ok(true);
    }
    let label = label_of(&store.name(), marks.store());
    if fs::read(permit_of(marks.path())).is_ok_and(|permit| permit == label.as_bytes()) {
        return Ok(true);
    }
    // The check opens the backend, and an image must have only one storage daemon.
    store.close();
    if store.read_is_blank()? {
        return Ok(true);
    }
    if let Err(error) = fs::write(refusal_of(marks.path()), label) {
        tracing::warn!(disk = store.name(), %error, "failed to record the refused resync");
    }
    Ok(false)
}
