//! Two files next to the bitmap contain a disk's [label](label_of). The agent writes `DISK.overwrite`, the permit. The
//! engine writes `DISK.foreign` when it refuses a resync, so that `kemari invalidate` can permit exactly that disk.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use crate::sys::durable_file;

/// Names a disk by its path or URL and its storage identity. `src/state/overwrite-permit.ts` writes the same text.
pub fn label_of(name: &str, identity: &str) -> String {
    format!("{name}\n{identity}\n")
}

pub(super) fn permit_of(bitmap: &Path) -> PathBuf {
    bitmap.with_extension("overwrite")
}

pub(super) fn refusal_of(bitmap: &Path) -> PathBuf {
    bitmap.with_extension("foreign")
}

/// Permits the disk with `label`, unless a permit exists. The `kemari invalidate` of release 0.2.0 writes none.
pub(super) fn permit_if_absent(bitmap: &Path, label: &str) -> io::Result<()> {
    match File::create_new(permit_of(bitmap)) {
        Ok(mut file) => file
            .write_all(label.as_bytes())
            .and_then(|()| file.sync_all()),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        Err(error) => Err(error),
    }
}

/// Ends the permit, because a resync has used it or the guest now writes to the disk.
pub fn revoke_permit(bitmap: &Path) {
    // The file rarely exists. If the directory is not writable, the next bitmap update reports that.
    let _ = durable_file::remove(&permit_of(bitmap));
}

/// Removes the record of a refusal.
pub(super) fn forget_refusal(bitmap: &Path) {
    let _ = fs::remove_file(refusal_of(bitmap));
}
