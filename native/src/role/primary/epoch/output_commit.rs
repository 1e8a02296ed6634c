//! What may go goes in its order: first to the guest's disks, and when their stores have it for good, to the network.
//!
//! ```text
//!  Ack ───────► storing ──┐ the stores have it ─► packets leave (`flush` = memory: at the ack), and the next checkpoint may be made
//!  enter-solo ► Settling ─┘                       …, and the primary is solo
//! ```

use std::sync::Arc;
use std::time::Instant;

use crate::checkpoint::Flush;
use crate::disk::{Copies, Storage, Writes};
use crate::fault::{Fault, makes};
use crate::guest::Vm;
use crate::release::{Acked, Solo};
use crate::report;
use crate::role::primary::{Engine, Fatal, Mode, Ports, Primary};

/// An acknowledged epoch whose disk writes are not yet durable.
#[derive(Debug)]
pub struct Storing {
    permit: Acked,
    /// This is the final checkpoint of a halted guest.
    last: bool,
    /// The epoch's packets have already been released (`flush=memory`).
    is_released: bool,
}

/// State of the secondary's disk replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Theirs {
    /// Waiting for confirmation that this epoch, the latest with disk data, is durable. For the first epoch, the
    /// confirmation also covers the resync. This state survives a disconnection.
    Awaited(u64),
    /// All acknowledged writes are durable.
    HaveAll,
    /// No secondary reports on them. They may differ from the local disks.
    Unknown,
}

/// Observed progress and errors of the storage backends.
#[derive(Debug)]
pub struct StoresSeen {
    /// The backends' completion counter when they last made progress or were idle.
    done: u64,
    at: Instant,
    /// A probe is in progress.
    in_doubt: bool,
    /// A write-back failed and has not succeeded since.
    has_refused: bool,
}

impl StoresSeen {
    pub fn new(now: Instant) -> Self {
        Self {
            done: 0,
            at: now,
            in_doubt: false,
            has_refused: false,
        }
    }
}

impl<P: Ports> Primary<P> {
    /// Ends the paused guest's epoch and returns its disk writes. The `first` checkpoint also enables write buffering.
    pub(super) fn seal(&mut self, epoch: u64, first: bool) -> Arc<Writes> {
        self.hold.seal(epoch);
        let disks = self.guest.disks();
        if first {
            disks.hold();
        }
        let writes = disks.seal(epoch);
        let has_news = disks.lacking().is_some() || !writes.is_empty();
        if disks.copies() > 0 && has_news {
            self.theirs = Theirs::Awaited(epoch);
        }
        writes
    }

    /// Starts writing back an acknowledged epoch.
    pub(super) fn store(&mut self, engine: &mut Engine<P>, permit: Acked, last: bool) {
        self.guest.disks().settle(&permit);
        let is_released = engine.tuning.flush == Flush::Memory;
        if is_released {
            self.release_acked(engine, &permit);
        }
        self.storing = Some(Storing {
            permit,
            last,
            is_released,
        });
        self.release_stored(engine);
    }

    /// Handles the secondary's confirmation that `epoch` is durable on its disks.
    pub(in crate::role::primary) fn take_stored(&mut self, engine: &mut Engine<P>, epoch: u64) {
        if matches!(self.theirs, Theirs::Awaited(awaited) if awaited <= epoch) {
            self.theirs = Theirs::HaveAll;
        }
        self.release_stored(engine);
    }

    /// Nobody is there any more who would say that the copies have it, and more than that may be written from here on.
    pub(in crate::role::primary) fn await_no_copies(&mut self) {
        self.theirs = Theirs::Unknown;
    }

    fn release_acked(&mut self, engine: &mut Engine<P>, permit: &Acked) {
        engine.outlet.release_epoch(permit, &mut self.hold);
        self.policy.released();
    }

    /// Changes to solo mode. Buffered packets are released once the buffered disk writes are durable.
    pub(in crate::role::primary) fn go_solo(&mut self, engine: &mut Engine<P>, permit: Solo) {
        self.guest.disks().let_through(&permit);
        self.await_no_copies();
        self.mode = Mode::Settling(permit);
        self.release_stored(engine);
    }

    /// Checks the write-back and releases the output that was waiting for it.
    ///
    /// # Errors
    /// If a write-back fails while a promotable replica exists, which causes a failover. Without a replica, the guest
    /// waits while the write is retried.
    pub(in crate::role::primary) fn look_at_stores(
        &mut self,
        engine: &mut Engine<P>,
    ) -> Result<(), Fatal> {
        let is_settling = matches!(self.mode, Mode::Settling(_));
        if self.storing.is_some() || is_settling || self.stores_seen.in_doubt {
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
    pub(in crate::role::primary) fn doubt_stores(&mut self) {
        if matches!(self.mode, Mode::Guarded)
            && !std::mem::replace(&mut self.stores_seen.in_doubt, true)
        {
            self.guest.disks().probe();
        }
    }

    /// Whether a responsive secondary could take over now.
    fn has_heir(&self) -> bool {
        let is_there = self.link.is_some() && !self.is_peer_silent();
        matches!(self.mode, Mode::Guarded) && self.baseline.is_none() && is_there
    }

    /// Publishes how long disk I/O has been stalled. The supervisor decides whether a failover would help.
    pub(in crate::role::primary) fn show_stores(&mut self, engine: &Engine<P>) {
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
    pub(in crate::role::primary) fn note_refused(&self, engine: &Engine<P>) {
        if let Some(refused) = self.guest.disks().refused() {
            engine.complain(report::chain(&refused));
        }
    }

    /// Releases the output whose disk writes have become durable.
    fn release_stored(&mut self, engine: &mut Engine<P>) {
        if !self.guest.disks().is_settled() && !makes(Fault::ReleaseBeforeStored) {
            return;
        }
        let is_stored = !matches!(self.theirs, Theirs::Awaited(_));
        if let Some(stored) = self.storing.take_if(|_| is_stored) {
            if self.theirs == Theirs::HaveAll || makes(Fault::AgreeWithNobody) {
                self.guest.disks().agree();
            }
            if !stored.is_released {
                self.release_acked(engine, &stored.permit);
            }
            // A replica that is still being built does not have this checkpoint.
            self.last_acked = stored.last && self.baseline.is_none();
        }
        if let Mode::Settling(permit) = &self.mode {
            engine.outlet.release_all(permit, &mut self.hold);
            let settled = std::mem::replace(&mut self.mode, Mode::Guarded);
            if let Mode::Settling(permit) = settled {
                self.mode = Mode::Solo(permit);
            }
            self.solo_again(engine);
        }
    }
}
