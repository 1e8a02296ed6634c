//! Monitors the storage backends of the guest's disks for errors and stalls.

use std::time::Instant;

use super::{Engine, Fatal, Ports};
use crate::control::messages::Subsystem;
use crate::disk::Storage;
use crate::support::fault::{Fault, is_injected};
use crate::support::report::{self, ReasonCode};

/// Observed progress and errors of the storage backends.
#[derive(Debug)]
pub struct DiskHealth {
    /// The backends' completion counter when they last made progress or were idle.
    done: u64,
    at: Instant,
    /// A probe is in progress.
    is_probing: bool,
    /// A write-back failed and has not succeeded since.
    has_failed: bool,
    /// The backends returned errors when the status was last published.
    were_failing: bool,
}

impl DiskHealth {
    pub fn new(now: Instant) -> Self {
        Self {
            done: 0,
            at: now,
            is_probing: false,
            has_failed: false,
            were_failing: false,
        }
    }

    pub fn is_probing(&self) -> bool {
        self.is_probing
    }

    /// Handles a failed write-back. It is fatal if the secondary `can_take_over`, which causes a failover. Otherwise the guest
    /// waits while the write is retried.
    pub fn check_write_back<P: Ports>(
        &mut self,
        engine: &Engine<P>,
        disks: &impl Storage,
        can_take_over: bool,
    ) -> Result<(), Fatal> {
        if let Some(lost) = disks.take_writeback_error() {
            if can_take_over || is_injected(Fault::KillOnDiskError) {
                return Err(lost.into());
            }
            if !std::mem::replace(&mut self.has_failed, true) {
                let why = report::chain(&lost);
                let cause = lost.code().map(|code| code.on(&engine.spec.node));
                engine.report(
                    Subsystem::Disks,
                    format!("{why}; retrying until the write succeeds"),
                    cause,
                );
            }
        }
        Ok(())
    }

    /// Probes the backends, unless a probe is in progress. A local network failure that cuts off the peer may also have cut
    /// off the storage, in which case the guest should fail over.
    pub fn probe(&mut self, disks: &impl Storage) {
        if !std::mem::replace(&mut self.is_probing, true) {
            disks.probe();
        }
    }

    /// Reports an I/O error that was returned to the guest, and publishes how long disk I/O has been stalled. The supervisor
    /// decides whether a failover would help.
    pub fn publish<P: Ports>(&mut self, engine: &Engine<P>, disks: &impl Storage) {
        if let Some(refused) = disks.take_guest_error() {
            let cause = ReasonCode::of(&refused).map(|code| code.on(&engine.spec.node));
            engine.report(Subsystem::Disks, report::chain(&refused), cause);
        }
        let now = engine.now();
        let done = disks.completed_operations();
        let is_settled = disks.is_settled();
        self.has_failed &= !is_settled;
        self.is_probing &= !is_settled;
        // A retry does not count as progress.
        if (is_settled && !disks.are_busy()) || (done != self.done && !self.has_failed) {
            (self.done, self.at) = (done, now);
        }
        // A hung disk takes precedence over a failing one, because its writes may still arrive after a failover.
        let hung = disks.hung_for();
        let waited = now.saturating_duration_since(self.at);
        let waited = waited.max(hung.unwrap_or_default());
        engine.shared_status.update(|status| {
            let are_failing = disks.are_failing();
            if std::mem::replace(&mut self.were_failing, are_failing) && !are_failing {
                status.clear_error(Subsystem::Disks);
            }
            status.disks_refuse = are_failing && hung.is_none();
            status.disks_wait_ms = u64::try_from(waited.as_millis()).unwrap_or(u64::MAX);
        });
    }
}
