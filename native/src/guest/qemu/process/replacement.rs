//! Changes a drive of a waiting QEMU by starting another one on the same RAM and the same disks.
//!
//! QMP cannot do that. A SCSI or IDE drive caches its capacity when QEMU starts, and the device state does not carry it.

use std::mem;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::thread;

use super::drives::{Work, check};
use super::{Guest, StandbyQemu};
use crate::guest::allocation::Use;
use crate::guest::dirty::Tracker;
use crate::guest::error::{GuestError, call};
use crate::guest::qemu::machine::executable;
use crate::guest::{Standby, Vm};
use crate::spec::{DriveAction, DriveChange, Spec};
use crate::wire::Fingerprint;

impl Guest {
    /// Starts the QEMU that has the changed drive, and prepares a disk replica for its new size.
    pub(super) fn start_next(
        &self,
        spec: &Spec,
        change: &DriveChange,
        wanted: &Fingerprint,
        cancelled: Arc<AtomicBool>,
    ) -> Result<StandbyQemu<()>, GuestError> {
        // No test restore has covered the new executable.
        if executable::is_replaced(self.pid()) {
            let node = &spec.node;
            return Err(GuestError::Drive(format!(
                "QEMU was updated: run pcs node standby {node} --wait, then pcs node unstandby {node}"
            )));
        }
        let spec = Spec {
            machine: self.drives.machine_after(change),
            ..spec.clone()
        };
        let replica_bytes = match change.action {
            DriveAction::Resize { bytes } if spec.machine.disks[change.index].marks.is_some() => {
                self.disks.open_replicas();
                Some(bytes)
            }
            _ => None,
        };
        let ram = self.ram_file.share().map_err(call("dup"))?;
        let disks = self.disks.view(spec.machine.disk_bytes.clone());
        let (log, platform) = (self.other_log(), self.drives.platform.clone());
        let (change, wanted, wake) = (change.clone(), wanted.clone(), self.drives.wake.clone());
        StandbyQemu::start(wake.clone(), move || {
            check(&spec.machine, &disks, &change)?;
            let disks = Some(disks);
            let next = Self::start_on(ram, log, &spec, &platform, Use::Standby, disks, wake)?;
            let found = next.fingerprint(&spec)?;
            if let Some(difference) = found.incompatibility(&spec.node, &wanted, "the primary") {
                return Err(GuestError::Drive(format!(
                    "the images differ: copy the primary's image to this node ({difference})"
                )));
            }
            if !found.is_same_build(&wanted) {
                return Err(GuestError::Replaced(found.changes_from(&wanted)));
            }
            if let Some(bytes) = replica_bytes {
                next.disks.reserve(change.index, bytes, &cancelled)?;
            }
            Ok((next, ()))
        })
    }

    /// Becomes the QEMU from [`Guest::start_next`].
    pub(super) fn switch_to_next(&mut self, change: &DriveChange) -> Result<(), GuestError> {
        let mut job = self.drives.job.take();
        let next = match job.as_mut().map(|job| &mut job.work) {
            Some(Work::Replacement(_, next)) => next.take(),
            _ => None,
        };
        let (mut next, ()) = next.expect("the replacement has started").into_parts();
        if let DriveAction::Resize { bytes } = change.action {
            self.disks.set_size(change.index, bytes)?;
        }
        mem::swap(&mut self.disks, &mut next.disks);
        // The present mapping has its page tables.
        mem::swap(&mut self.ram, &mut next.ram);
        if matches!(self.tracker, Some(Tracker::Compare(_))) {
            next.tracker = self.tracker.take();
        }
        let previous = mem::replace(self, next);
        // The primary is waiting for an ack. Without a thread, the drop happens here.
        let _ = thread::Builder::new().spawn(move || drop(previous));
        Ok(())
    }
}
