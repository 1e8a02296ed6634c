//! Monitors the storage backends of the guest's disks for errors and stalls.

use std::time::Instant;

use super::{Engine, Fatal, Mode, Ports, Primary};
use crate::disk::Storage;
use crate::fault::{Fault, makes};
use crate::guest::Vm;
use crate::report;

/// Observed progress and errors of the storage backends.
#[derive(Debug)]
pub(super) struct StoresSeen {
    /// The backends' completion counter when they last made progress or were idle.
    done: u64,
    at: Instant,
    /// A probe is in progress.
    in_doubt: bool,
    /// A write-back failed and has not succeeded since.
    has_refused: bool,
}

impl StoresSeen {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            done: 0,
            at: now,
            in_doubt: false,
            has_refused: false,
        }
    }
}

impl<P: Ports> Primary<P> {
    /// Checks the write-back and releases the output that was waiting for it.
    ///
    /// # Errors
    /// If a write-back fails while a promotable replica exists, which causes a failover. Without a replica, the guest
    /// waits while the write is retried.
    pub(super) fn look_at_stores(&mut self, engine: &mut Engine<P>) -> Result<(), Fatal> {
        let is_settling = matches!(self.output.mode(), Mode::Settling(_));
        if self.output.is_writing_back() || is_settling || self.stores_seen.in_doubt {
            if let Some(lost) = self.guest.disks().lost() {
                if self.has_heir() || makes(Fault::EndWithTheStore) {
                    return Err(lost.into());
                }
                if !std::mem::replace(&mut self.stores_seen.has_refused, true) {
                    let why = report::chain(&lost);
                    engine.complain(format!("{why}; retrying until the write succeeds"));
                }
            }
            self.release_stored(engine);
        }
        Ok(())
    }

    /// Probes the backends when the peer stops responding. A local network failure may also have cut off the storage,
    /// in which case the guest should fail over.
    pub(super) fn doubt_stores(&mut self) {
        if matches!(self.output.mode(), Mode::Guarded)
            && !std::mem::replace(&mut self.stores_seen.in_doubt, true)
        {
            self.guest.disks().probe();
        }
    }

    /// Whether a responsive secondary could take over now.
    fn has_heir(&self) -> bool {
        let is_there = self.peer.link().is_some() && !self.is_peer_silent();
        matches!(self.output.mode(), Mode::Guarded) && self.baseline.is_none() && is_there
    }

    /// Publishes how long disk I/O has been stalled. The supervisor decides whether a failover would help.
    pub(super) fn show_stores(&mut self, engine: &Engine<P>) {
        let (disks, now) = (self.guest.disks(), engine.now());
        let done = disks.done();
        let is_settled = disks.is_settled();
        self.stores_seen.has_refused &= !is_settled;
        self.stores_seen.in_doubt &= !is_settled;
        // A retry does not count as progress.
        if (is_settled && !disks.are_at_work())
            || (done != self.stores_seen.done && !self.stores_seen.has_refused)
        {
            (self.stores_seen.done, self.stores_seen.at) = (done, now);
        }
        let waited = now.saturating_duration_since(self.stores_seen.at);
        engine.board.update(|status| {
            status.disks_refuse = disks.refuse();
            status.disks_wait_ms = u64::try_from(waited.as_millis()).unwrap_or(u64::MAX);
        });
    }

    /// Reports to the operator an I/O error that was returned to the guest.
    pub(super) fn note_refused(&self, engine: &Engine<P>) {
        if let Some(refused) = self.guest.disks().refused() {
            engine.complain(report::chain(&refused));
        }
    }
}
