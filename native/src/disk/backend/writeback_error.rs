//! The backend failures after which a guest must not continue on this host.

use std::io;
use std::time::Duration;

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
    /// A resync would overwrite data that may exist nowhere else. Nothing was written.
    #[error("unknown data on {disks}, which is not a copy of the guest's disk")]
    Foreign {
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
