//! Why a store cannot be used.

use std::io;
use std::path::PathBuf;

use super::lock::User;

/// Why a store cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The store cannot be a flash chip.
    #[error(
        "the NVRAM file {store} has {bytes} bytes, more than a flash chip holds: correct the path in <nvram>"
    )]
    FlashSize {
        /// Its name.
        store: String,
        /// Its size.
        bytes: u64,
    },
    /// It is not there, or cannot be looked at.
    #[error("cannot find the disk {store}")]
    Find {
        /// The store.
        store: String,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// It cannot be opened.
    #[error("cannot open the disk {store}")]
    Open {
        /// The store.
        store: String,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// Somebody else writes to it, or wants nobody else to.
    #[error("the disk {store} is in use {user}")]
    InUse {
        /// The store.
        store: String,
        /// Who.
        user: User,
    },
    /// It is neither a file nor a block device.
    #[error("{store} is neither a raw image nor a block device")]
    NoDisk {
        /// The store.
        store: String,
    },
    /// Its size is not what it was when this host was made ready.
    #[error("{store} had {was} bytes, and has {bytes} now")]
    Changed {
        /// The store.
        store: String,
        /// Its size then.
        was: u64,
        /// Its size.
        bytes: u64,
    },
    /// What was written to the one that was there before is not on it.
    #[error(
        "{store} is another disk than when this host was made ready: stop the VM here, and start it again (pcs node standby, unstandby)"
    )]
    Replaced {
        /// The store.
        store: String,
    },
    /// It is a mixture of two, or was put in the place of a disk and is empty.
    #[error(
        "{store} is no whole copy: the other host has what is missing. Start the guest there, or copy the disk by hand and remove \
         {bitmap}"
    )]
    Half {
        /// The store.
        store: String,
        /// What says so.
        bitmap: PathBuf,
    },
    /// The other host may have another one under the same name: it would go on with the guest above a disk that it has never seen.
    #[error(
        "nothing tells whether {store} is the same disk on both nodes: set disk_mode to shared if it is, or to replicated if each has \
         its own"
    )]
    Unproven {
        /// The store.
        store: String,
    },
    /// It ends within a block.
    #[error(
        "{store} has {bytes} bytes, and its last block of {block_bytes} is not whole: make it larger (truncate -s %{block_bytes} {store})"
    )]
    Torn {
        /// The store.
        store: String,
        /// Its size.
        bytes: u64,
        /// What it is read and written in.
        block_bytes: u32,
    },
}
