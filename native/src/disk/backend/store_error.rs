//! Storage backend errors.

use std::io;

use super::lock::LockHolder;
use crate::spec::SIZE_UNIT_BYTES;

/// A failure to find, validate or open a backend.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The store cannot be a flash chip.
    #[error(
        "the NVRAM file {store} has {bytes} bytes, more than a flash chip holds: correct the path in <nvram>"
    )]
    FlashSize {
        /// The backend name.
        store: String,
        /// The size in bytes.
        bytes: u64,
    },
    /// The TPM state file has the wrong size.
    #[error(
        "the TPM state file {store} is damaged ({bytes} bytes): restore it from a backup or the other node"
    )]
    TpmSize {
        /// The backend name.
        store: String,
        /// The size in bytes.
        bytes: u64,
    },
    /// The backend is missing or cannot be inspected.
    #[error("cannot find the disk {store}")]
    Find {
        /// The backend name.
        store: String,
        /// The underlying error.
        #[source]
        source: io::Error,
    },
    /// The backend cannot be opened.
    #[error("cannot open the disk {store}")]
    Open {
        /// The backend name.
        store: String,
        /// The underlying error.
        #[source]
        source: io::Error,
    },
    /// Another process holds a conflicting lock.
    #[error("the disk {store} is in use {user}")]
    InUse {
        /// The backend name.
        store: String,
        /// The lock holder.
        user: LockHolder,
    },
    /// The path is neither a file nor a block device.
    #[error("{store} is neither a raw image nor a block device")]
    NoDisk {
        /// The backend name.
        store: String,
    },
    /// The backend has shrunk since the engine started.
    #[error("{store} shrank from {was} to {bytes} bytes: restore its size")]
    Changed {
        /// The backend name.
        store: String,
        /// The original size in bytes.
        was: u64,
        /// The size in bytes.
        bytes: u64,
    },
    /// The guest's disk is larger than a backend that the engine cannot grow.
    #[error(
        "{store} has {bytes} bytes, but the disk needs {wanted}: extend or rescan it on all nodes"
    )]
    TooSmall {
        /// The backend name.
        store: String,
        /// The size in bytes.
        bytes: u64,
        /// The size of the guest's disk in bytes.
        wanted: u64,
    },
    /// Changing the size failed.
    #[error("failed to resize {store}")]
    Resize {
        /// The backend name.
        store: String,
        /// The underlying error.
        #[source]
        source: io::Error,
    },
    /// The path now refers to a different backend, which lacks the replicated writes.
    #[error("{store} was replaced: restart the VM on this node (pcs node standby, unstandby)")]
    Replaced {
        /// The backend name.
        store: String,
    },
    /// The replica is partly resynced, or is a blank replacement for a used disk.
    #[error(
        "{store} is inconsistent: start the resource on a node with a complete copy, or use kemari restore"
    )]
    Inconsistent {
        /// The backend name.
        store: String,
    },
    /// The backend has no unique identity. The peer could resume the guest on a different disk with the same path.
    #[error(
        "cannot verify that {store} is shared: set disk_mode to shared or replicated (one copy per node)"
    )]
    SharingUnverified {
        /// The backend name.
        store: String,
    },
    /// The size is zero or not a multiple of the block size. All copies must have one size, which must suit every host.
    #[error(
        "{store} must be extended to a multiple of {block_bytes} bytes (the disk has {bytes}): stop the VM, and run on all nodes: truncate -s %{SIZE_UNIT_BYTES} {store}"
    )]
    UnalignedSize {
        /// The backend name.
        store: String,
        /// The size in bytes.
        bytes: u64,
        /// The block size in bytes.
        block_bytes: u32,
    },
}
