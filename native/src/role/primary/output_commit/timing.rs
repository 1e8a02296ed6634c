//! Measures how long output waits, and how far the transaction in flight has progressed.

use std::time::{Duration, Instant};

use super::OutputCommit;
use crate::role::primary::{Engine, Ports};
use crate::support::clock::Clock;

impl OutputCommit {
    /// Records that packets were buffered at `now`.
    pub(super) fn note_buffered(&mut self, now: Instant) {
        self.open_since.get_or_insert(now);
    }

    /// Adds the running epoch's packets to those whose delay the next release reports.
    pub(super) fn seal_arrivals(&mut self) {
        self.sealed_since = self.sealed_since.or(self.open_since.take());
    }

    /// Records the start time of a transaction that is sent in one burst.
    pub fn record_burst(&mut self, began: Instant) {
        if let Some(in_flight) = &mut self.in_flight {
            in_flight.burst_from = Some(began);
        }
    }

    /// Records the stream offset at which the commit frame ends. Returns the size of the transaction.
    pub fn record_commit(&mut self, end: u64) -> Option<u64> {
        let in_flight = self.in_flight.as_mut()?;
        in_flight.commit_ends_at = Some(end);
        Some(end - in_flight.begins_at)
    }

    /// How long the ack has been outstanding, and the current time. The timer starts once the `sent` bytes
    /// include the commit frame.
    pub fn ack_wait(&mut self, sent: u64, clock: &impl Clock) -> Option<(Duration, Instant)> {
        let in_flight = self.in_flight.as_mut()?;
        if !in_flight.may_be_delivered(sent) {
            return None;
        }
        let now = clock.now();
        let written_at = *in_flight.written_at.get_or_insert(now);
        Some((now.saturating_duration_since(written_at), now))
    }
}

/// Records the delay of released output whose oldest packet arrived at `since`.
pub(super) fn record_output_delay<P: Ports>(engine: &mut Engine<P>, since: Option<Instant>) {
    if let Some(since) = since {
        let delay = engine.now().saturating_duration_since(since);
        engine.statistics.record_output_delay(delay);
    }
}
