//! Changes a drive of a guest. At most one change is in progress. The `start_` methods return at once, and signal the role when
//! [`Drives::poll_change`] has the result.
//!
//! ```text
//!  running guest:  start_check ─► start_reserve ─► apply_change
//!  waiting guest:  start_replacement ─► replace
//! ```

use crate::guest::error::GuestError;
use crate::spec::{Drive, DriveChange, Spec};
use crate::wire::Fingerprint;

/// The outcome of [`Drives::apply_change`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Applied {
    /// The guest has the changed drive.
    Done,
    /// The guest has locked the tray, and was asked to open it. Nothing has changed.
    Locked,
    /// Nothing has changed, for this reason.
    Refused(String),
    /// The drive has changed, but the guest was not notified, for this reason.
    Unnoticed(String),
}

/// The drives of a guest. The default methods suit a guest without any. Every change must have passed
/// [`DriveChange::check`].
pub trait Drives {
    /// The disks, then the CD-ROM drives.
    fn drives(&self) -> Vec<Drive> {
        Vec::new()
    }

    /// Returns the `current` fingerprint as it is after `change`. Performs no I/O.
    fn fingerprint_after(&self, _: &Spec, current: &Fingerprint, _: &DriveChange) -> Fingerprint {
        current.clone()
    }

    /// Checks that this host can make the change, and completes the digest of an image.
    fn start_check(&mut self, _change: &DriveChange) {}

    /// Prepares this host's storage for the change.
    fn start_reserve(&mut self, _change: &DriveChange) {}

    /// Prepares this host's storage, and starts a waiting VM with the changed drive on the same RAM. Its fingerprint must be
    /// `wanted`.
    fn start_replacement(&mut self, _: &Spec, _change: &DriveChange, _wanted: &Fingerprint) {}

    /// Returns the result of the last `start_` method once, or `None` while it is in progress.
    fn poll_change(&mut self) -> Option<Result<DriveChange, String>> {
        None
    }

    /// Stops the work for a change and releases what it has prepared. Storage that has grown keeps its size.
    fn cancel_change(&mut self) {}

    /// Changes the drive of the running guest. With `force`, a locked tray opens.
    ///
    /// # Errors
    /// If the hypervisor no longer responds.
    fn apply_change(&mut self, _change: &DriveChange, _force: bool) -> Result<Applied, GuestError> {
        Ok(Applied::Done)
    }

    /// Replaces this waiting VM with the prepared one. The RAM and the disks stay.
    ///
    /// # Errors
    /// The reason why nothing has changed.
    fn replace(&mut self, _change: &DriveChange) -> Result<(), String> {
        Ok(())
    }
}
