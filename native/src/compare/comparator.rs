//! Matches the primary's packets, the *candidates*, against the follower's output.
//!
//! A candidate matches if the follower has sent the same bytes at the same sequence numbers, and has acknowledged at least as
//! much. A client that receives it can then continue its connection with the follower. Candidates match in order.
//!
//! Each new connection forces a checkpoint, because the two guests choose different initial sequence numbers. QEMU's COLO
//! rewrites them, but that rewriting would have to continue after a failover for as long as the connection lasts.

use std::collections::{HashMap, VecDeque};

use super::flow::{Coverage, Flow};
use super::reason::Reason;
use crate::output_buffer::segment::{FlowKey, Segment};

/// Connections on which the follower may send in one epoch.
const FLOWS_MAX: usize = 4096;
/// Memory for the follower's streams. The growth of one stream can double it before the limit applies.
const STREAM_BYTES_MAX: usize = 16 << 20;
/// Memory for waiting candidates.
const CANDIDATE_BYTES_MAX: usize = 8 << 20;
/// Bookkeeping overhead charged for each candidate.
const CANDIDATE_ENTRY_BYTES: usize = 64;

/// The result of [`Comparator::advance`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Verdict {
    /// The number of further candidates that match.
    pub matched: usize,
    /// Why the candidate after those can never match.
    pub unmatched: Option<Reason>,
}

/// The comparison of one epoch. Its memory is bounded by [`Comparator::BYTES_MAX`].
#[derive(Debug, Default)]
pub struct Comparator {
    flows: HashMap<FlowKey, Flow>,
    stream_bytes: usize,
    candidates: VecDeque<Vec<u8>>,
    candidate_bytes: usize,
    /// A packet was dropped for lack of space. All later ones are dropped too.
    has_overflowed: bool,
}

impl Comparator {
    /// The upper bound of [`Comparator::buffered_bytes`].
    pub const BYTES_MAX: usize = 2 * STREAM_BYTES_MAX + CANDIDATE_BYTES_MAX;

    /// The memory that holds packet data.
    pub fn buffered_bytes(&self) -> usize {
        self.stream_bytes + self.candidate_bytes
    }

    /// Adds a packet of the primary's guest.
    pub fn offer(&mut self, packet: &[u8]) {
        let charge = packet.len() + CANDIDATE_ENTRY_BYTES;
        self.has_overflowed |= self.candidate_bytes + charge > CANDIDATE_BYTES_MAX;
        if !self.has_overflowed {
            self.candidate_bytes += charge;
            self.candidates.push_back(packet.to_vec());
        }
    }

    /// Adds a packet of the follower. Anything but TCP is ignored.
    pub fn record(&mut self, packet: &[u8]) {
        let Some(segment) = Segment::parse(packet) else {
            return;
        };
        let is_new = !self.flows.contains_key(&segment.key);
        self.has_overflowed |= (is_new && self.flows.len() == FLOWS_MAX)
            || self.stream_bytes + segment.payload.len() > STREAM_BYTES_MAX;
        if self.has_overflowed {
            return;
        }
        let flow = (self.flows.entry(segment.key)).or_insert_with(|| Flow::new(&segment));
        let before = flow.allocated_bytes();
        flow.record(&segment);
        self.stream_bytes += flow.allocated_bytes() - before;
    }

    /// Removes the candidates that match.
    pub fn advance(&mut self) -> Verdict {
        let mut matched = 0;
        let unmatched = loop {
            match self.match_first() {
                Ok(true) => matched += 1,
                Ok(false) => break self.has_overflowed.then_some(Reason::Overflow),
                Err(reason) => break Some(reason),
            }
        };
        Verdict { matched, unmatched }
    }

    /// Removes the first candidate if it matches. Returns false if it must wait.
    fn match_first(&mut self) -> Result<bool, Reason> {
        let Some(packet) = self.candidates.front() else {
            return Ok(false);
        };
        let segment = Segment::parse(packet).ok_or(Reason::NotTcp)?;
        if segment.is_syn_or_reset {
            // The two guests choose different initial sequence numbers.
            return Err(Reason::Connection);
        }
        let Some(flow) = self.flows.get_mut(&segment.key) else {
            return Ok(false);
        };
        match flow.check(&segment) {
            Coverage::Covered => flow.trim(&segment),
            Coverage::Pending => return Ok(false),
            Coverage::Contradicted => return Err(Reason::Different),
        }
        self.candidate_bytes -= packet.len() + CANDIDATE_ENTRY_BYTES;
        self.candidates.pop_front();
        Ok(true)
    }
}

#[cfg(test)]
mod tests;
