//! Monitors the storage backends of the guest's disks for errors and stalls.

use std::time::Instant;

use super::{Engine, Fatal, Mode, Ports, Primary};
use crate::disk::Storage;
use crate::fault::{Fault, is_injected};
use crate::guest::Devices;
use crate::report;

/// Observed progress and errors of the storage backends.
#[derive(Debug)]
pub(super) struct DiskHealth {
    /// The backends' completion counter when they last made progress or were idle.
    done: u64,
    at: Instant,
    /// A probe is in progress.
    is_probing: bool,
    /// A write-back failed and has not succeeded since.
    has_failed: bool,
}

impl DiskHealth {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            done: 0,
            at: now,
            is_probing: false,
            has_failed: false,
        }
    }
}

impl<P: Ports> Primary<P> {
    /// Checks the write-back and releases the output that was waiting for it.
    ///
    /// # Errors
    /// If a write-back fails while a promotable replica exists, which causes a failover. Without a replica, the guest
    /// waits while the write is retried.
    pub(super) fn poll_write_back(&mut self, engine: &mut Engine<P>) -> Result<(), Fatal> {
        let is_settling = matches!(self.output.mode(), Mode::EnteringSolo(_));
        if self.output.is_writing_back() || is_settling || self.disk_health.is_probing {
            if let Some(lost) = self.guest.disks().lost() {
                if self.has_promotable_replica() || is_injected(Fault::KillOnDiskError) {
                    return Err(lost.into());
                }
                if !std::mem::replace(&mut self.disk_health.has_failed, true) {
                    let why = report::chain(&lost);
                    engine.report_error(format!("{why}; retrying until the write succeeds"));
                }
            }
            self.release_if_durable(engine);
        }
        Ok(())
    }

    /// Probes the backends when the peer stops responding. A local network failure may also have cut off the storage,
    /// in which case the guest should fail over.
    pub(super) fn probe_disks(&mut self) {
        if matches!(self.output.mode(), Mode::Replicated)
            && !std::mem::replace(&mut self.disk_health.is_probing, true)
        {
            self.guest.disks().probe();
        }
    }

    /// Whether a responsive secondary could take over now.
    fn has_promotable_replica(&self) -> bool {
        let is_responsive = self.peer.link().is_some() && !self.is_peer_silent();
        matches!(self.output.mode(), Mode::Replicated)
            && self.initial_sync.is_none()
            && is_responsive
    }

    /// Publishes how long disk I/O has been stalled. The supervisor decides whether a failover would help.
    pub(super) fn publish_disk_health(&mut self, engine: &Engine<P>) {
        let (disks, now) = (self.guest.disks(), engine.now());
        let done = disks.done();
        let is_settled = disks.is_settled();
        self.disk_health.has_failed &= !is_settled;
        self.disk_health.is_probing &= !is_settled;
        // A retry does not count as progress.
        if (is_settled && !disks.are_busy())
            || (done != self.disk_health.done && !self.disk_health.has_failed)
        {
            (self.disk_health.done, self.disk_health.at) = (done, now);
        }
        // A hung disk takes precedence over a failing one, because its writes may still arrive after a failover.
        let hung = disks.hung_for();
        let waited = now.saturating_duration_since(self.disk_health.at);
        let waited = waited.max(hung.unwrap_or_default());
        engine.shared_status.update(|status| {
            let are_failing = disks.are_failing();
            if status.disks_refuse && !are_failing {
                status.last_error = None;
            }
            status.disks_refuse = are_failing && hung.is_none();
            status.disks_wait_ms = u64::try_from(waited.as_millis()).unwrap_or(u64::MAX);
        });
    }

    /// Whether a disk is full, failing or hung, so that QEMU could not complete its requests.
    pub(super) fn are_disks_stalled(&self) -> bool {
        let disks = self.guest.disks();
        disks.are_failing() || disks.hung_for().is_some()
    }

    /// Reports to the operator an I/O error that was returned to the guest.
    pub(super) fn report_disk_error(&self, engine: &Engine<P>) {
        if let Some(refused) = self.guest.disks().refused() {
            engine.report_error(report::chain(&refused));
        }
    }
}
