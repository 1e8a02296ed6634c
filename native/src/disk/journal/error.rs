//! The reasons why a failover journal cannot be created or merged.

use std::io;
use std::path::PathBuf;

use crate::disk::backend::store_error::StoreError;
use crate::disk::backend::writeback_error::WritebackError;

/// A failure to create, load or merge a failover journal.
#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    /// The file system of the journal has failed or is full.
    #[error("cannot use the failover journal {path}: free space or repair the file system")]
    Io {
        /// The journal.
        path: PathBuf,
        /// The underlying error.
        #[source]
        source: io::Error,
    },
    /// Another process has loaded the journal.
    #[error(
        "another process is merging the failover journal {path}: wait for it, or check the shared storage"
    )]
    Busy {
        /// The journal.
        path: PathBuf,
    },
    /// The file is not a journal of this version.
    #[error(
        "the failover journal {path} is damaged or from a newer Kemari: install that version; deleting the journal instead loses its confirmed writes"
    )]
    Unreadable {
        /// The journal.
        path: PathBuf,
    },
    /// The guest no longer has a disk of the journal.
    #[error(
        "the failover journal has writes for {store}, which is missing or smaller: restore it in the domain XML; deleting {path} instead loses these confirmed writes"
    )]
    DiskMissing {
        /// The backend name.
        store: String,
        /// The journal.
        path: PathBuf,
    },
    /// Something has changed an image since the journal was created.
    #[error(
        "{store} was modified after the failover: if only the old primary can have written to it, run: touch {path}.apply; otherwise see the manual on the failover journal"
    )]
    DiskModified {
        /// The backend name.
        store: String,
        /// The journal.
        path: PathBuf,
    },
    /// The disk cannot be read beside another writer, or its data must not be stored locally.
    #[error("{store} cannot use a failover journal: {why}")]
    Unsupported {
        /// The backend name.
        store: String,
        /// The reason.
        why: String,
    },
    /// The thread for the merge cannot be started.
    #[error("cannot start a thread for the failover journal: raise the task limit")]
    Thread(#[source] io::Error),
    /// A backend cannot be opened.
    #[error(transparent)]
    Open(#[from] StoreError),
    /// A backend has refused a write.
    #[error(transparent)]
    Write(#[from] WritebackError),
}
