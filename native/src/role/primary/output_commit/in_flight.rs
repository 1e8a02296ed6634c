//! The progress of a transaction on the link.

use std::sync::Arc;
use std::time::Instant;

use crate::disk::Writes;
use crate::release::{Awaited, Solo};

/// A transaction that awaits its ack.
#[derive(Debug)]
pub struct InFlight {
    pub(super) awaited: Awaited,
    /// The epoch's disk writes.
    pub(super) writes: Arc<Writes>,
    /// Set for the first checkpoint of a solo primary. It returns to solo mode if the commit frame is never sent.
    pub(super) fallback: Option<Solo>,
    /// This is the final checkpoint of a halted guest.
    pub(super) last: bool,
    /// Offset of the transaction in the link's byte stream.
    pub(super) begins_at: u64,
    /// Offset of the end of the commit frame, once that is encoded.
    pub(super) commit_ends_at: Option<u64>,
    /// When sending started. `None` if part of the transaction was sent during the pause.
    pub(super) burst_from: Option<Instant>,
    /// When sending finished. The ack timeout runs from here.
    pub(super) written_at: Option<Instant>,
}

impl InFlight {
    pub fn writes(&self) -> &Arc<Writes> {
        &self.writes
    }

    /// Whether the primary was solo at the capture. The guest does not count as protected until the ack.
    pub fn may_fall_back(&self) -> bool {
        self.fallback.is_some()
    }

    /// Size and send time of the transaction, if it was sent in one burst.
    pub fn whole_burst(&self) -> Option<(u64, Instant)> {
        let bytes = self.commit_ends_at? - self.begins_at;
        self.burst_from.map(|at| (bytes, at))
    }

    /// Whether the secondary may have the whole transaction.
    pub(super) fn may_be_delivered(&self, sent: u64) -> bool {
        self.commit_ends_at.is_some_and(|end| sent >= end)
    }
}
