//! Reports the read errors of the disk replicas, and decides when a resync rewrites the unreadable ranges.

use std::time::Instant;

use super::{Engine, Ports};
use crate::control::messages::Subsystem;
use crate::disk::DiskReplicas;
use crate::limits::DISK_REPAIR_INTERVAL;

/// The pace of the repairs.
#[derive(Debug, Default)]
pub struct DiskRepair {
    rests_until: Option<Instant>,
}

impl DiskRepair {
    /// Logs, counts and publishes the new errors. Returns true if the caller must request a resync, which needs `may_resync`.
    pub fn check<P: Ports>(
        &mut self,
        engine: &Engine<P>,
        disks: &impl DiskReplicas,
        may_resync: bool,
    ) -> bool {
        let failures = disks.take_read_failures();
        if let Some(message) = failures.message {
            let message = format!("{message}; check that disk on {}", engine.spec.node);
            engine.report(Subsystem::Disks, message, None);
            (engine.shared_status).update(|status| status.replica_read_errors += failures.count);
        }
        let is_due = failures.needs_resync
            && may_resync
            && self.rests_until.is_none_or(|until| engine.now() >= until);
        if is_due {
            self.rests_until = Some(engine.now() + DISK_REPAIR_INTERVAL);
        }
        is_due
    }
}
