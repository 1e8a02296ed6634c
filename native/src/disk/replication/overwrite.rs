//! Decides whether a resync may overwrite a disk. Without a permit, the disk must be an unrelated blank one, or a copy of the
//! source that has shared no write which the source lacks.

use std::{fs, io};

use super::bitmap::Bitmap;
use super::copies::Identity;
use super::lineage::are_related;
use super::permit::{label_of, permit_of, refusal_of};
use crate::disk::backend::store::Store;
use crate::disk::backend::writeback_error::WritebackError;

/// Checks that each source may overwrite its target. Records the refusals. May close the stores.
///
/// # Errors
/// The refusal, or the error of a disk that cannot be read.
pub(super) fn admit<'a>(
    targets: impl Iterator<Item = (&'a Store, &'a Bitmap, &'a Identity)>,
) -> Result<(), WritebackError> {
    let mut refused = Vec::new();
    let mut is_any_foreign = false;
    for (store, marks, source) in targets {
        let is_foreign = !are_related(marks.copy().id, source.id);
        let is_newer = marks.copy().is_consistent && source.points.lacks(&marks.points());
        if !is_foreign && !is_newer {
            continue;
        }
        let is_free =
            may_discard(store, marks, is_foreign).map_err(|source| WritebackError::Unreadable {
                store: store.name(),
                source,
            })?;
        if !is_free {
            let target = marks.path().file_stem().unwrap_or_default();
            refused.push(format!("{} ({})", target.display(), store.name()));
            is_any_foreign |= is_foreign;
        }
    }
    let disks = refused.join(", ");
    match (refused.is_empty(), is_any_foreign) {
        (true, _) => Ok(()),
        (false, true) => Err(WritebackError::Foreign { disks }),
        (false, false) => Err(WritebackError::Newer { disks }),
    }
}

/// Whether the data of `store` may be lost. Records a refusal.
fn may_discard(store: &Store, marks: &Bitmap, is_foreign: bool) -> io::Result<bool> {
    let label = label_of(&store.name(), marks.store());
    let is_permitted = || fs::read(permit_of(marks.path())).is_ok_and(|it| it == label.as_bytes());
    if store.is_expendable() || is_permitted() {
        return Ok(true);
    }
    // The check reads only the start of the disk, so it does not apply to a copy that is known to have later writes.
    if is_foreign {
        // It opens the backend, and an image must have only one storage daemon.
        store.close();
        if store.read_is_blank()? {
            return Ok(true);
        }
    }
    if let Err(error) = fs::write(refusal_of(marks.path()), label) {
        tracing::warn!(disk = store.name(), %error, "failed to record the refused resync");
    }
    Ok(false)
}
