//! Gets a resync without giving up a replica that may be the only copy of the guest.
//!
//! The secondary closes the link, keeps its replica, and refuses that generation for a while. For the cluster, this is a link
//! failure: a failover is still possible, and the primary enters solo mode in the usual way. The resync that follows sends the
//! changed pages and the dirty chunks.
//!
//! If the primary has not entered solo mode by then, the secondary gives up the replica and accepts an initial sync.

use std::time::Instant;

use crate::limits::RESYNC_REFUSAL_TIME;
use crate::role::admission::Admission;
use crate::wire::RefuseCode;

/// Why the secondary needs a resync.
#[derive(Debug, Clone, Copy)]
pub enum ResyncReason {
    /// A transaction did not fit, and the primary would send the same pages again. A resync needs no buffer.
    Memory,
    /// A range of a disk replica is unreadable. A resync rewrites it.
    UnreadableDisk,
}

/// The request that has closed the last link.
#[derive(Debug, Clone, Copy)]
pub struct ResyncRequest {
    reason: ResyncReason,
    generation: u64,
    refuses_until: Instant,
}

impl ResyncRequest {
    /// The caller must close the link to the primary of `generation`.
    pub fn new(reason: ResyncReason, generation: u64, now: Instant) -> Self {
        Self {
            reason,
            generation,
            refuses_until: now + RESYNC_REFUSAL_TIME,
        }
    }

    /// Revises the `admission` of a primary of `generation`.
    pub fn admit(
        self,
        admission: Admission,
        generation: u64,
        now: Instant,
    ) -> Result<Admission, (RefuseCode, String)> {
        if generation != self.generation {
            Ok(admission)
        } else if now < self.refuses_until {
            let (code, message) = self.refusal();
            Err((code, message.to_owned()))
        } else if admission == Admission::Continue {
            Ok(Admission::Discard)
        } else {
            Ok(admission)
        }
    }

    fn refusal(self) -> (RefuseCode, &'static str) {
        match self.reason {
            ResyncReason::Memory => (
                RefuseCode::Memory,
                "the secondary has too little memory for the checkpoint: free memory there, or lower epoch_mib",
            ),
            ResyncReason::UnreadableDisk => (
                RefuseCode::UnreadableDisk,
                "the secondary needs a resync, because it failed to read a disk: check the disks there",
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_code_of_the_refusal_names_the_reason_for_the_resync() {
        let now = Instant::now();
        for (reason, expected) in [
            (ResyncReason::Memory, RefuseCode::Memory),
            (ResyncReason::UnreadableDisk, RefuseCode::UnreadableDisk),
        ] {
            let admitted = ResyncRequest::new(reason, 5, now).admit(Admission::Continue, 5, now);
            assert_eq!(admitted.map_err(|(code, _)| code), Err(expected));
        }
    }
}
