//! Monitors the storage backends of the guest's disks for errors and stalls.

use std::time::Instant;

use super::{Engine, Mode, Ports, Primary};
use crate::disk::Storage;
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

    pub(super) fn is_probing(&self) -> bool {
        self.is_probing
    }

    /// Records a failed write-back. Returns false if the failure is already known.
    pub(super) fn record_failure(&mut self) -> bool {
        !std::mem::replace(&mut self.has_failed, true)
    }
}

impl<P: Ports> Primary<P> {
    /// Probes the backends when the peer stops responding. A local network failure may also have cut off the storage,
    /// in which case the guest should fail over.
    pub(super) fn probe_disks(&mut self) {
        if matches!(self.output.mode(), Mode::Replicated)
            && !std::mem::replace(&mut self.disk_health.is_probing, true)
        {
            self.guest.disks().probe();
        }
    }

    /// Probes the backends if a storage daemon has died. The guest then fails over before a read can fail.
    pub(super) fn check_storage_daemons(&mut self) {
        if self.peer.is_confirmed() && self.guest.disks().has_lost_daemon() {
            self.probe_disks();
        }
    }

    /// Publishes how long disk I/O has been stalled. The supervisor decides whether a failover would help.
    pub(super) fn publish_disk_health(&mut self, engine: &Engine<P>) {
        let (disks, now) = (self.guest.disks(), engine.now());
        let done = disks.completed_operations();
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
        if let Some(refused) = self.guest.disks().take_guest_error() {
            engine.report_error(report::chain(&refused));
        }
    }
}
