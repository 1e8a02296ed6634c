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
