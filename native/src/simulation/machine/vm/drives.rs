//! The simulated CD-ROM drive. A resize uses the same protocol.

use super::{SimulatedVm, verdict};
use crate::guest::{Applied, Drives, GuestError};
use crate::spec::{Drive, DriveChange, Spec};
use crate::wire::Fingerprint;

const KEY: &str = "medium";

/// The fingerprint of a machine with `medium`. An empty drive has an empty name.
pub(super) fn fingerprint_of(medium: &str) -> Fingerprint {
    let mut fingerprint = Fingerprint::default();
    fingerprint.values.insert(KEY.to_owned(), medium.to_owned());
    fingerprint
}

/// The medium that `fingerprint` names.
pub(in crate::simulation) fn medium_in(fingerprint: &Fingerprint) -> String {
    fingerprint.values.get(KEY).cloned().unwrap_or_default()
}

/// The medium after `change`.
pub(in crate::simulation) fn medium_after(change: &DriveChange) -> String {
    let path = change.action.medium();
    path.map_or_else(String::new, |path| path.display().to_string())
}

impl Drives for SimulatedVm {
    fn drives(&self) -> Vec<Drive> {
        let medium = self.ram.0.borrow().medium.clone();
        vec![Drive::Cdrom {
            name: "sda".to_owned(),
            medium: (!medium.is_empty()).then(|| medium.into()),
        }]
    }

    fn fingerprint_after(&self, _: &Spec, _: &Fingerprint, change: &DriveChange) -> Fingerprint {
        fingerprint_of(&medium_after(change))
    }

    fn start_check(&mut self, change: &DriveChange) {
        self.change = Some(change.clone());
    }

    fn start_reserve(&mut self, change: &DriveChange) {
        self.start_check(change);
    }

    fn start_replacement(&mut self, _: &Spec, change: &DriveChange, _: &Fingerprint) {
        self.start_check(change);
    }

    fn poll_change(&mut self) -> Option<Result<DriveChange, String>> {
        let change = self.change.clone()?;
        Some(verdict(&self.world, true)?.map(|()| change))
    }

    fn cancel_change(&mut self) {
        self.change = None;
    }

    fn apply_change(&mut self, change: &DriveChange, _: bool) -> Result<Applied, GuestError> {
        if self.world.one_in(16) {
            return Ok(Applied::Locked);
        }
        self.ram.0.borrow_mut().medium = medium_after(change);
        Ok(Applied::Done)
    }

    /// The new QEMU has no dirty tracking.
    fn replace(&mut self, change: &DriveChange) -> Result<(), String> {
        assert_eq!(self.change.take().as_ref(), Some(change), "not prepared");
        if !self.world.fault_free.get() && self.world.one_in(30) {
            return Err("injected failure".to_owned());
        }
        let machine = &mut *self.ram.0.borrow_mut();
        (machine.medium, machine.untracked) = (medium_after(change), true);
        self.world.oracle.borrow_mut().tally.drive_changes += 1;
        Ok(())
    }
}
