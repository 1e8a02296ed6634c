//! The backend failures after which a guest must not continue on this host.

use std::io;
use std::time::Duration;

use crate::support::report::ReasonCode;

/// A failure to store a write that has already completed for the guest. The guest must not continue on this host.
#[derive(Debug, thiserror::Error)]
pub enum WritebackError {
    /// The backend returned an error.
    #[error("failed to write buffered guest data to {store}")]
    Io {
        /// The backend name.
        store: String,
        /// The backend error.
        #[source]
        source: io::Error,
    },
    /// The backend failed a read.
    #[error("failed to read the disk {store}")]
    Unreadable {
        /// The backend name.
        store: String,
        /// The backend error.
        #[source]
        source: io::Error,
    },
    /// The storage server keeps the lock of a failed host. Nothing was written.
    #[error("failed to break the old primary's lock on {store}")]
    Locked {
        /// The backend name.
        store: String,
        /// The reason, or the remedy.
        #[source]
        source: io::Error,
    },
    /// A resync would overwrite data that may exist nowhere else. Nothing was written.
    #[error("unknown data on {disks}, which is not a copy of the guest's disk")]
    Foreign {
        /// The target names and backend names.
        disks: String,
    },
    /// A resync would overwrite writes that its source has lost. Nothing was written.
    #[error(
        "it keeps its disks, because {disks} has writes that the primary lacks, as after the primary's return to a snapshot"
    )]
    Newer {
        /// The target names and backend names.
        disks: String,
    },
    /// The backend hangs, so the outcome of the write is unknown.
    #[error("I/O to the local disk replicas has stalled for {} s", waited.as_secs())]
    Stuck {
        /// The time without progress.
        waited: Duration,
    },
}

impl WritebackError {
    /// The reason code, if the error has its own remedy.
    pub fn code(&self) -> Option<ReasonCode> {
        match self {
            Self::Foreign { .. } => Some(ReasonCode::ForeignDisk),
            Self::Newer { .. } => Some(ReasonCode::NewerDisk),
            Self::Locked { source, .. } if source.kind() == io::ErrorKind::PermissionDenied => {
                Some(ReasonCode::CephBlocklist)
            }
            _ => ReasonCode::of(self),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reason_code_follows_the_kind_of_the_error_and_not_its_text() {
        let code = |source| {
            let store = "vda".to_owned();
            WritebackError::Io { store, source }.code()
        };
        for kind in [io::ErrorKind::StorageFull, io::ErrorKind::QuotaExceeded] {
            assert_eq!(code(io::Error::new(kind, "any")), Some(ReasonCode::NoSpace));
        }
        assert_eq!(code(io::Error::other("No space left on device")), None);
        let disks = "vda".to_owned();
        let foreign = WritebackError::Foreign { disks };
        assert_eq!(foreign.code(), Some(ReasonCode::ForeignDisk));
    }
}
