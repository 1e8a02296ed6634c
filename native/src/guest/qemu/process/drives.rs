//! Changes the drives of a running QEMU. `replacement.rs` does the same for a waiting one.

use std::fs::File;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, TryRecvError, channel};
use std::thread;

use super::{Guest, StandbyQemu};
use crate::definition::open_iso;
use crate::disk::{Disks, Storage};
use crate::guest::error::{GuestError, call};
use crate::guest::qemu::machine::{fingerprint, medium};
use crate::guest::qemu::monitor::drives::{LargerNode, change_medium};
use crate::guest::qemu::qmp::QmpError;
use crate::guest::{Applied, Drives, Platform, Standby, stores};
use crate::spec::{Drive, DriveAction, DriveChange, Machine, Spec};
use crate::support::report;
use crate::support::wake::Wake;
use crate::wire::Fingerprint;

/// The current drives of a QEMU, and the change in progress.
#[derive(Debug)]
pub(super) struct DriveState {
    /// The machine with its current sizes and media.
    pub(super) machine: Machine,
    pub(super) platform: Platform,
    pub(super) wake: Wake,
    pub(super) job: Option<Job>,
    /// The image that the check has opened.
    image: Option<File>,
}

/// Work for a change in another thread. Dropping it cancels the work.
pub(super) struct Job {
    pub(super) work: Work,
    pub(super) cancelled: Arc<AtomicBool>,
}

pub(super) enum Work {
    Storage(Receiver<Result<(DriveChange, Option<File>), GuestError>>),
    Replacement(DriveChange, Option<Box<StandbyQemu<()>>>),
    /// The work could not start, for this reason.
    Failed(String),
}

impl std::fmt::Debug for Job {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Job").finish_non_exhaustive()
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        self.cancelled.store(true, Ordering::Relaxed);
    }
}

impl DriveState {
    pub(super) fn new(machine: &Machine, disks: &Disks, platform: &Platform, wake: Wake) -> Self {
        Self {
            machine: Machine {
                disk_bytes: disks.sizes(),
                ..machine.clone()
            },
            platform: platform.clone(),
            wake,
            job: None,
            image: None,
        }
    }

    /// Returns the machine as it is after `change`.
    pub(super) fn machine_after(&self, change: &DriveChange) -> Machine {
        let mut machine = self.machine.clone();
        if let DriveAction::Resize { bytes } = change.action {
            machine.disk_bytes[change.index] = bytes;
        } else {
            let drive = &mut machine.cdroms[change.index];
            (drive.medium, drive.format) = (change.action.medium().cloned(), None);
            drive.replaces.get_or_insert_default();
        }
        machine
    }
}

/// Checks that this host can make `change` to `machine`. Blocks.
pub(super) fn check(
    machine: &Machine,
    disks: &Disks,
    change: &DriveChange,
) -> Result<(), GuestError> {
    let DriveAction::Resize { bytes } = change.action else {
        return Ok(());
    };
    let disk = &machine.disks[change.index];
    if !stores::is_resizable(disk) {
        return Err(GuestError::Drive(format!(
            "{} is read-only: stop the VM to replace its image",
            disk.name
        )));
    }
    Ok(disks.check_size(change.index, bytes)?)
}

/// Checks the images that `kemari media` has inserted, before QEMU opens them.
pub(super) fn check_inserted(machine: &Machine) -> Result<(), GuestError> {
    let changed = machine
        .cdroms
        .iter()
        .filter(|drive| drive.replaces.is_some());
    for path in changed.filter_map(|drive| drive.medium.as_ref()) {
        open_iso(path).map_err(refusal)?;
    }
    Ok(())
}

fn refusal(error: impl std::error::Error) -> GuestError {
    GuestError::Drive(error.to_string())
}

impl Drives for Guest {
    fn drives(&self) -> Vec<Drive> {
        self.drives.machine.drives()
    }

    fn fingerprint_after(
        &self,
        spec: &Spec,
        current: &Fingerprint,
        change: &DriveChange,
    ) -> Fingerprint {
        let machine = self.drives.machine_after(change);
        fingerprint::after(current, change, &machine, &spec.resource, self.accel)
    }

    fn start_check(&mut self, change: &DriveChange) {
        let (machine, mut change) = (self.drives.machine.clone(), change.clone());
        self.start_storage_job(move |disks, _| {
            check(&machine, disks, &change)?;
            let mut image = None;
            if let DriveAction::Insert { path, digest } = &mut change.action {
                image = Some(open_iso(path).map_err(refusal)?);
                *digest = medium::describe(path).map_err(refusal)?;
            }
            Ok((change, image))
        });
    }

    fn start_reserve(&mut self, change: &DriveChange) {
        let (change, image) = (change.clone(), self.drives.image.take());
        self.start_storage_job(move |disks, cancelled| {
            if let DriveAction::Resize { bytes } = change.action {
                disks.reserve(change.index, bytes, cancelled)?;
            }
            Ok((change, image))
        });
    }

    fn start_replacement(&mut self, spec: &Spec, change: &DriveChange, wanted: &Fingerprint) {
        let cancelled = Arc::default();
        let work = match self.start_next(spec, change, wanted, Arc::clone(&cancelled)) {
            Ok(next) => Work::Replacement(change.clone(), Some(Box::new(next))),
            Err(error) => Work::Failed(report::chain(&error)),
        };
        self.drives.job = Some(Job { work, cancelled });
    }

    fn poll_change(&mut self) -> Option<Result<DriveChange, String>> {
        match &mut self.drives.job.as_mut()?.work {
            Work::Storage(outcome) => match outcome.try_recv() {
                Ok(Ok((change, image))) => {
                    (self.drives.job, self.drives.image) = (None, image);
                    Some(Ok(change))
                }
                Ok(Err(error)) => Some(Err(report::chain(&error))),
                Err(TryRecvError::Empty) => None,
                Err(TryRecvError::Disconnected) => Some(Err("its thread has ended".to_owned())),
            },
            Work::Replacement(change, next) => {
                Some(next.as_mut()?.outcome()?.map(|()| change.clone()))
            }
            Work::Failed(reason) => Some(Err(reason.clone())),
        }
    }

    fn cancel_change(&mut self) {
        (self.drives.job, self.drives.image) = (None, None);
    }

    fn apply_change(&mut self, change: &DriveChange, force: bool) -> Result<Applied, GuestError> {
        // QEMU drains the guest's I/O, which must not wait for a checkpoint.
        self.disks.drain(true);
        let applied = match change.action {
            DriveAction::Resize { bytes } => self.resize(change.index, bytes),
            DriveAction::Insert { .. } | DriveAction::Eject | DriveAction::Withdraw => {
                let image = self.drives.image.as_ref();
                change_medium(&mut self.monitor, change.index, image, force).map(|is_done| {
                    if is_done {
                        Applied::Done
                    } else {
                        Applied::Locked
                    }
                })
            }
        };
        self.disks.drain(false);
        let applied = match applied {
            Err(refused @ QmpError::Refused { .. }) => Applied::Refused(refused.to_string()),
            applied => applied?,
        };
        if matches!(applied, Applied::Done | Applied::Unnoticed(_)) {
            self.drives.machine = self.drives.machine_after(change);
            self.cancel_change();
        }
        Ok(applied)
    }

    fn replace(&mut self, change: &DriveChange) -> Result<(), String> {
        (self.switch_to_next(change)).map_err(|error| report::chain(&error))
    }
}

impl Guest {
    /// Returns `spec` with the current sizes and media of this guest.
    pub(super) fn current_spec(&self, spec: &Spec) -> Spec {
        Spec {
            machine: self.drives.machine.clone(),
            ..spec.clone()
        }
    }

    fn start_storage_job(
        &mut self,
        job: impl FnOnce(&Disks, &AtomicBool) -> Result<(DriveChange, Option<File>), GuestError>
        + Send
        + 'static,
    ) {
        let (disks, wake) = (
            self.disks.view(self.disks.sizes()),
            self.drives.wake.clone(),
        );
        let ((sender, outcome), cancelled) = (channel(), Arc::<AtomicBool>::default());
        let flag = Arc::clone(&cancelled);
        let thread = thread::Builder::new().name("drive-change".to_owned());
        let started = thread.spawn(move || {
            // The change may have been cancelled.
            let _ = sender.send(job(&disks, &flag));
            wake.signal();
        });
        let work = match started {
            Ok(_) => Work::Storage(outcome),
            Err(error) => Work::Failed(report::chain(&call("starting a thread")(error))),
        };
        self.drives.job = Some(Job { work, cancelled });
    }

    fn resize(&mut self, disk: usize, bytes: u64) -> Result<Applied, QmpError> {
        let mut sizes = self.disks.sizes();
        sizes[disk] = bytes;
        let served = UnixStream::pair()
            .and_then(|(ours, theirs)| self.disks.view(sizes).serve(disk, ours).map(|()| theirs));
        let node = match served {
            Ok(socket) => LargerNode::add(&mut self.monitor, disk, &socket, bytes)?,
            Err(error) => {
                return Ok(Applied::Refused(format!(
                    "failed to serve the disk: {error}"
                )));
            }
        };
        if let Err(error) = self.disks.set_size(disk, bytes) {
            node.remove(&mut self.monitor)?;
            return Ok(Applied::Refused(report::chain(&error)));
        }
        match node.attach(&mut self.monitor) {
            Err(refused @ QmpError::Refused { .. }) => Ok(Applied::Unnoticed(refused.to_string())),
            attached => attached.map(|()| Applied::Done),
        }
    }
}
