//! The messages on `disks.sock`. Each is one line of JSON, in the envelope of the control socket.
//!
//! The reply to [`Command::Next`] is followed by the data of its extents, in their order.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// The name of the socket in the runtime directory.
pub const SOCKET_NAME: &str = "disks.sock";
/// The version in each message.
pub const VERSION: u32 = 1;

/// A client's message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// See [`VERSION`].
    pub v: u32,
    /// Repeated in the reply.
    pub id: u64,
    /// The operation.
    #[serde(flatten)]
    pub command: Command,
}

/// An operation on the disks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "command", rename_all = "kebab-case")]
pub enum Command {
    /// Returns the size of each disk.
    Sizes,
    /// Returns the size and the I/O counters of each disk.
    Usage,
    /// Returns the [`RecordedBackups`].
    Backups,
    /// Returns the next [`Batch`] of a mirror. The first call starts the mirror, and a disconnection ends it.
    Next {
        /// How much to read from the backends. With 0, the batch has only the guest's recent writes.
        read_bytes: u64,
        /// For the first call: the backup that the copy of each disk already equals, if any.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        bases: Vec<Option<Uuid>>,
        /// The backup ends with this batch if it is consistent.
        #[serde(default)]
        is_final: bool,
    },
    /// Returns one digest for each block of a range, as the local backend holds it.
    Digest {
        /// The disk number.
        disk: usize,
        /// The start of the range.
        offset: u64,
        /// The length of the range.
        bytes: u64,
        /// The length of a block. The last block may be shorter.
        block_bytes: u64,
    },
}

/// The server's message.
#[derive(Debug, Serialize, Deserialize)]
pub struct Reply<T> {
    /// See [`VERSION`].
    pub v: u32,
    /// The ID of the request.
    pub id: u64,
    /// The result.
    #[serde(flatten)]
    pub outcome: Outcome<T>,
}

/// The result of a request.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome<T> {
    /// The request succeeded.
    Ok(T),
    /// The request failed, and the server disconnects.
    Error(String),
}

/// Changes to apply to the copy of the disks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Batch {
    /// With this batch applied, the copy equals the disks at one point in time.
    pub is_consistent: bool,
    /// The last acknowledged checkpoint. `None` if the guest runs unprotected.
    pub checkpoint: Option<u64>,
    /// How much was read from the backends for this batch.
    pub read_bytes: u64,
    /// How much remains to be read.
    pub pending_bytes: u64,
    /// The changed ranges. They do not overlap.
    pub extents: Vec<Extent>,
    /// In the batch that ends a backup: the ID of each disk's backup in the change record.
    #[serde(default)]
    pub ids: Vec<Uuid>,
}

/// The backups that can be the base of an incremental backup.
#[derive(Debug, Serialize)]
pub struct RecordedBackups {
    /// The IDs in the change record, for each disk.
    pub ids: Vec<Vec<Uuid>>,
}

/// A changed range of a disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extent {
    /// The disk number.
    pub disk: usize,
    /// The start of the range.
    pub offset: u64,
    /// The length of the range.
    pub bytes: u64,
    /// The range is all zeroes, and no data follows for it.
    pub is_zero: bool,
}
