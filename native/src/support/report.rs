//! Describes an error: as one line for people, and as a reason code for programs.

use std::error::Error;
use std::io;

use serde::{Deserialize, Serialize};

/// The errors that have their own remedy in `kemari status`. The names are a stable interface.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ReasonCode {
    /// The storage of a disk is full.
    NoSpace,
    /// A resync would overwrite a disk that is not a copy of the guest's.
    ForeignDisk,
    /// A resync would overwrite writes that the primary's disk lacks.
    NewerDisk,
    /// A shared disk is not the same storage on both nodes.
    StorageDiffers,
    /// The Ceph user may not blocklist the holder of a lock.
    CephBlocklist,
    /// No TCP connection to the sync port of the peer is possible.
    PeerUnreachable,
    /// The primary lacks its sync address, or a route to the peer.
    NoRoute,
    /// An open connection was closed, or fell silent.
    LinkLost,
    /// Something other than the expected engine answers at the peer's address.
    WrongPeer,
    /// The sync keys differ, or one of them is unusable.
    SyncKey,
    /// Only one node uses TLS.
    TransportDiffers,
    /// The engines have no protocol version in common.
    ReleaseDiffers,
    /// The peer cannot provide the guest's CPU.
    CpuDiffers,
    /// The peer has another image in a CD-ROM drive.
    MediumDiffers,
    /// The peer's machine differs in another way.
    MachineDiffers,
    /// The peer holds a guest, a replica or disks that this primary may not replace.
    PeerKeepsState,
    /// A checkpoint does not fit in the peer's memory.
    PeerMemory,
    /// The peer's hypervisor cannot load the guest's device state.
    RestoreFailed,
    /// The guest writes faster than the initial sync copies.
    SyncTooSlow,
    /// The guest writes faster than `resync_rate` allows the initial sync to copy.
    ResyncLimited,
    /// The storage of a disk fails or is unusable.
    DiskFailing,
    /// A code that this version does not know.
    #[serde(other)]
    Other,
}

/// A reason code and the node on which the error arose.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cause {
    /// What is wrong.
    pub code: ReasonCode,
    /// The node's name.
    pub node: String,
}

impl ReasonCode {
    /// Returns [`Self::NoSpace`] if `error` or one of its sources is `ENOSPC` or `EDQUOT`.
    pub fn of(error: &(dyn Error + 'static)) -> Option<Self> {
        std::iter::successors(Some(error), |&error| error.source())
            .any(|error| error.downcast_ref().is_some_and(is_full))
            .then_some(Self::NoSpace)
    }

    /// Attributes the error to `node`.
    pub fn on(self, node: &str) -> Cause {
        let node = node.to_owned();
        Cause { code: self, node }
    }
}

/// Whether the error is `ENOSPC` or `EDQUOT`.
pub fn is_full(error: &io::Error) -> bool {
    use io::ErrorKind::{QuotaExceeded, StorageFull};
    matches!(error.kind(), StorageFull | QuotaExceeded)
}

/// `outer: cause: cause of the cause`.
pub fn chain(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        let cause_text = cause.to_string();
        // thiserror's transparent variants repeat their source's text.
        if !text.ends_with(&cause_text) {
            text.push_str(": ");
            text.push_str(&cause_text);
        }
        source = cause.source();
    }
    text
}
