//! The secondary's part in a drive change. See `role/primary/drive_change.rs`.
//!
//! A prepared change outlives the link, because the primary may have applied it. The fingerprint in the next handshake tells
//! whether it has.

use super::super::replica::ReplicaState;
use super::super::{Engine, Ports};
use super::Secondary;
use super::connection::Connection;
use super::role_reversal::Tracking;
use crate::disk::Storage;
use crate::fault::{Fault, is_injected};
use crate::guest::{Devices, Drives, RunControl};
use crate::link::LinkError;
use crate::spec::{DriveAction, DriveChange};
use crate::wire::{ControlKind, Fingerprint, FrameKind, Hello};

/// A drive change that the replica does not have yet.
pub(super) struct NextDrive {
    change: DriveChange,
    /// The primary's number for the request.
    number: u64,
    /// The fingerprint with the change.
    fingerprint: Fingerprint,
    stage: Stage,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Preparing,
    /// The primary may apply the change.
    Prepared,
    /// The link was lost after the preparation. A checkpoint without the change ends this stage.
    Interrupted,
    /// The next checkpoint on this link has the change.
    Committed,
}

impl<P: Ports> Secondary<P> {
    /// Handles a `DriveChange` frame.
    pub(super) fn prepare_drive_change(
        &mut self,
        engine: &Engine<P>,
        number: u64,
        request: serde_json::Result<DriveChange>,
    ) -> Result<(), LinkError> {
        if self.replica.state != ReplicaState::InSync {
            return Err(unexpected(FrameKind::DriveChange));
        }
        self.cancel_drive_change();
        let drives = self.guest.drives();
        let change = request.map_err(|error| format!("failed to parse the request: {error}"));
        let change = match change.and_then(|change| change.check(&drives).map(|_| change)) {
            Ok(change) => change,
            Err(reason) => return self.send_drive_result(number, &reason),
        };
        let fingerprint = (self.guest).fingerprint_after(&engine.spec, &self.fingerprint, &change);
        (self.guest).start_replacement(&engine.spec, &change, &fingerprint);
        self.next_drive = Some(NextDrive {
            change,
            number,
            fingerprint,
            stage: Stage::Preparing,
        });
        Ok(())
    }

    /// Reports the end of the preparation to the primary.
    pub(super) fn advance_drive_change(&mut self, engine: &Engine<P>) {
        let preparing = self.next_drive.as_mut();
        let Some(next) = preparing.filter(|next| next.stage == Stage::Preparing) else {
            return;
        };
        let Some(outcome) = self.guest.poll_change() else {
            return;
        };
        let number = next.number;
        next.stage = Stage::Prepared;
        if outcome.is_err() {
            self.cancel_drive_change();
        }
        if let Err(error) = self.send_drive_result(number, &outcome.err().unwrap_or_default()) {
            self.lose_link(engine, &error);
        }
    }

    fn send_drive_result(&mut self, number: u64, failure: &str) -> Result<(), LinkError> {
        if let Some(Connection { link, .. }) = &mut self.link {
            let (kind, generation) = (ControlKind::DriveChangeResult, self.replica.generation);
            link.encoder()
                .control(kind, generation, number, failure.as_bytes());
            link.flush(&[])?;
        }
        Ok(())
    }

    /// Records that the primary's guest has the prepared change.
    pub(super) fn commit_drive_change(&mut self, engine: &Engine<P>) -> Result<(), LinkError> {
        let prepared = self.next_drive.as_mut();
        let Some(next) = prepared.filter(|next| next.stage != Stage::Preparing) else {
            return Err(unexpected(FrameKind::DriveChangeCommit));
        };
        next.stage = Stage::Committed;
        if let DriveAction::Resize { bytes } = next.change.action {
            let mut sizes = self.guest.disks().sizes();
            sizes[next.change.index] = bytes;
            self.assembly.resize_disks(&sizes);
        }
        if is_injected(Fault::ReplaceBeforeCheckpoint) {
            return self.settle_drive_change(engine);
        }
        Ok(())
    }

    /// Whether the guest that `hello` describes has the prepared change.
    pub(super) fn has_prepared(&self, hello: &Hello) -> bool {
        self.next_drive.as_ref().is_some_and(|next| {
            let difference = next.fingerprint.incompatibility("", &hello.fingerprint, "");
            next.stage != Stage::Preparing && difference.is_none()
        })
    }

    /// Gives the waiting QEMU the drives of the primary's guest. Call this when that guest's state is about to replace the
    /// replica.
    pub(super) fn settle_drive_change(&mut self, engine: &Engine<P>) -> Result<(), LinkError> {
        if (self.next_drive.as_ref()).is_some_and(|next| next.stage == Stage::Interrupted) {
            self.cancel_drive_change();
        }
        let Some(next) = (self.next_drive).take_if(|next| next.stage == Stage::Committed) else {
            return Ok(());
        };
        if let Err(reason) = self.guest.replace(&next.change) {
            tracing::error!(reason, "failed to change a drive of the replica");
            self.assembly.resize_disks(&self.guest.disks().sizes());
            return Err(LinkError::UnexpectedFrame {
                found: FrameKind::DriveChangeCommit,
                state: "this side failed to change the drive",
            });
        }
        // The follower has the previous drives. The checkpoint that is about to be applied supersedes it.
        self.following = None;
        (self.fingerprint, self.tracking) = (next.fingerprint, Tracking::Off);
        self.guest
            .set_time_catch_up(engine.spec.time_catch_up_max());
        if let Err(error) = engine.ports.record_drive_change(&next.change) {
            engine.report_error(format!(
                "{error}; a cold boot on this node may restore the previous medium"
            ));
        }
        engine.publish_guest(&self.guest);
        tracing::info!(change = ?next.change, "changed a drive of the replica");
        Ok(())
    }

    /// Handles the loss of the link.
    pub(super) fn interrupt_drive_change(&mut self) {
        match &mut self.next_drive {
            Some(next) if next.stage != Stage::Preparing => {
                next.stage = Stage::Interrupted;
                self.assembly.resize_disks(&self.guest.disks().sizes());
            }
            _ => self.cancel_drive_change(),
        }
    }

    pub(super) fn cancel_drive_change(&mut self) {
        if self.next_drive.take().is_some() {
            self.guest.cancel_change();
            self.assembly.resize_disks(&self.guest.disks().sizes());
        }
    }
}

fn unexpected(found: FrameKind) -> LinkError {
    let state = "this side is not ready for a drive change";
    LinkError::UnexpectedFrame { found, state }
}
