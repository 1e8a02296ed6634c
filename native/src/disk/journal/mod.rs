//! The failover journal lets a guest with shared disks resume before its old primary is fenced.
//!
//! The old primary may still write the last epoch to the shared disks, so this host only reads them. It keeps that epoch and
//! all new writes in a local file, and merges them after the fencing.
//!
//! ```text
//! Waiting ──(fenced)──► Opening ──► Merging ──(caught up)──► Finishing ──(file deleted)──► Merged
//! ```
//! The merge keeps the order of the guest's flushes. A shared disk is therefore always in a state that a power failure could
//! have left.
//!
//! The journal takes all writes. Writing only outside the old primary's last epoch would not help a database, whose next commit
//! goes to the same block. Two writers would also destroy a qcow2 image, even in different ranges. The journal is local, because
//! a LUN or an RBD image has no place beside it.

mod backing;
mod error;
mod file;
mod handle;
mod log;
mod merge;
mod origin;
mod record;
mod state;
mod unsettled;

pub(super) use backing::JournaledDisk;
pub use error::JournalError;
pub use handle::{JournalHandle, JournalStatus};
pub(super) use merge::merge;
pub(super) use state::Journal;
pub use state::JournalSettings;

#[cfg(test)]
mod tests;
