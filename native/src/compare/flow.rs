//! What the follower has sent on one TCP connection since its last rollback.

use std::collections::VecDeque;

use crate::output_buffer::segment::Segment;
use crate::support::fault::{Fault, is_injected};

/// Matched bytes that stay available for a retransmission.
const RETAINED_BYTES: usize = 16 << 10;
/// How far the follower's TCP timestamp may be behind the primary's. A client drops segments with an older timestamp than it has
/// seen (RFC 7323, section 5). Common guests tick once per millisecond, so they pass this lead before any failover ends.
const TIMESTAMP_LEAD_MAX: u32 = 100;

/// How a segment of the primary's guest relates to the follower's output.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Coverage {
    /// The follower has sent and acknowledged everything that the segment does.
    Covered,
    /// The follower may still do so.
    Pending,
    /// It will not.
    Contradicted,
}

/// A contiguous part of the follower's byte stream, and its latest acknowledgement.
#[derive(Debug)]
pub(super) struct Flow {
    /// The sequence number of the first of `bytes`.
    start: u32,
    bytes: VecDeque<u8>,
    /// The stream ends after `bytes`.
    has_fin: bool,
    ack: u32,
    timestamp: Option<u32>,
    /// The follower has reset or reopened the connection, so its sequence numbers are unrelated to the primary's.
    is_closed: bool,
}

/// Compares in sequence number space, which wraps.
fn is_after(number: u32, other: u32) -> bool {
    number.wrapping_sub(other).cast_signed() > 0
}

impl Flow {
    /// Starts an empty flow at `first`.
    pub(super) fn new(first: &Segment<'_>) -> Self {
        Self {
            start: first.sequence,
            bytes: VecDeque::new(),
            has_fin: false,
            ack: first.ack,
            timestamp: first.timestamp,
            is_closed: false,
        }
    }

    pub(super) fn allocated_bytes(&self) -> usize {
        self.bytes.capacity()
    }

    /// The position of `sequence` in `bytes`, or `None` if it precedes them.
    fn offset_of(&self, sequence: u32) -> Option<usize> {
        usize::try_from(sequence.wrapping_sub(self.start).cast_signed()).ok()
    }

    /// A FIN occupies one sequence number.
    fn end(&self) -> usize {
        self.bytes.len() + usize::from(self.has_fin)
    }

    /// Adds a segment of the follower.
    pub(super) fn record(&mut self, segment: &Segment<'_>) {
        self.is_closed |= segment.is_syn_or_reset;
        if self.is_closed {
            return;
        }
        if is_after(segment.ack, self.ack) {
            self.ack = segment.ack;
        }
        self.timestamp = segment.timestamp;
        let Some(mut offset) = self.offset_of(segment.sequence) else {
            return;
        };
        if offset > self.end() {
            // The flow began with a retransmission, and the follower sent the bytes in between before the checkpoint.
            (self.start, self.has_fin, offset) = (segment.sequence, false, 0);
            self.bytes.clear();
        }
        if !self.has_fin
            && let Some(new) = segment.payload.get(self.bytes.len() - offset..)
        {
            self.bytes.extend(new);
            self.has_fin = segment.has_fin;
        }
    }

    /// Checks a segment of the primary's guest. Segmentation and the window do not matter.
    pub(super) fn check(&self, segment: &Segment<'_>) -> Coverage {
        let is_ack_ahead = is_after(segment.ack, self.ack);
        let is_clock_ahead = (segment.timestamp.zip(self.timestamp))
            .is_some_and(|(theirs, own)| is_after(theirs, own.wrapping_add(TIMESTAMP_LEAD_MAX)));
        match self.check_stream(segment) {
            _ if self.is_closed => Coverage::Contradicted,
            Coverage::Covered if is_ack_ahead || is_clock_ahead => Coverage::Pending,
            coverage => coverage,
        }
    }

    fn check_stream(&self, segment: &Segment<'_>) -> Coverage {
        let offset = self.offset_of(segment.sequence);
        if segment.payload.is_empty() && !segment.has_fin {
            let is_ahead = offset.is_some_and(|offset| offset > self.end());
            return if is_ahead {
                Coverage::Pending
            } else {
                Coverage::Covered
            };
        }
        let Some(offset) = offset else {
            return Coverage::Contradicted;
        };
        let (end, known) = (offset + segment.payload.len(), self.bytes.len());
        let common = self.bytes.range(offset.min(known)..end.min(known));
        let differs = (common.zip(segment.payload)).any(|(own, theirs)| own != theirs);
        if (differs && !is_injected(Fault::MatchDifferentBytes))
            || (end > known && self.has_fin)
            || (end < known && segment.has_fin)
        {
            Coverage::Contradicted
        } else if end > known || (segment.has_fin && !self.has_fin) {
            Coverage::Pending
        } else {
            Coverage::Covered
        }
    }

    /// Forgets the bytes well before a covered `segment`.
    pub(super) fn trim(&mut self, segment: &Segment<'_>) {
        let offset = self.offset_of(segment.sequence).unwrap_or(0);
        let count = offset.saturating_sub(RETAINED_BYTES);
        self.bytes.drain(..count);
        self.start = (self.start).wrapping_add(u32::try_from(count).expect("a sequence offset"));
    }
}
