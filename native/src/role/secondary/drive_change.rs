//! The secondary's part in a drive change. See `role/primary/drive_change.rs`.
//!
//! A prepared change outlives the link, because the primary may have applied it. The fingerprint in the next handshake tells
//! whether it has.

use super::{Engine, Peer, Ports};
use crate::disk::Storage;
use crate::guest::{Drives, Vm};
use crate::link::LinkError;
use crate::spec::{DriveAction, DriveChange};
use crate::wire::{Assembler, ControlKind, Fingerprint, FrameKind, Hello};

/// The drive change in progress, if there is one.
#[derive(Default)]
pub struct DriveChanges(Option<NextDrive>);

/// A drive change that the replica does not have yet.
pub struct NextDrive {
    pub change: DriveChange,
    /// The primary's number for the request.
    number: u64,
    /// The fingerprint with the change.
    pub fingerprint: Fingerprint,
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

impl DriveChanges {
    pub fn is_active(&self) -> bool {
        self.0.is_some()
    }

    /// Starts to prepare the change that a `DriveChange` frame requests, or returns why it cannot.
    pub fn prepare<P: Ports>(
        &mut self,
        engine: &Engine<P>,
        guest: &mut P::Vm,
        fingerprint: &Fingerprint,
        number: u64,
        request: &[u8],
    ) -> Result<(), String> {
        let change: DriveChange = serde_json::from_slice(request)
            .map_err(|error| format!("failed to parse the request: {error}"))?;
        change.check(&guest.drives())?;
        let fingerprint = guest.fingerprint_after(&engine.spec, fingerprint, &change);
        guest.start_replacement(&engine.spec, &change, &fingerprint);
        self.0 = Some(NextDrive {
            change,
            number,
            fingerprint,
            stage: Stage::Preparing,
        });
        Ok(())
    }

    /// Reports the end of the preparation to the primary.
    pub fn advance<P: Ports>(
        &mut self,
        guest: &mut P::Vm,
        assembly: &mut Assembler,
        generation: u64,
        peer: &mut Peer<P>,
    ) -> Result<(), LinkError> {
        let Some(next) = (self.0.as_mut()).filter(|next| next.stage == Stage::Preparing) else {
            return Ok(());
        };
        let Some(outcome) = guest.poll_change() else {
            return Ok(());
        };
        let number = next.number;
        next.stage = Stage::Prepared;
        if outcome.is_err() {
            self.cancel(guest, assembly);
        }
        send_result(peer, generation, number, &outcome.err().unwrap_or_default())
    }

    /// Records that the primary's guest has the prepared change.
    pub fn commit(&mut self, guest: &impl Vm, assembly: &mut Assembler) -> Result<(), LinkError> {
        let Some(next) = (self.0.as_mut()).filter(|next| next.stage != Stage::Preparing) else {
            return Err(unexpected(FrameKind::DriveChangeCommit));
        };
        next.stage = Stage::Committed;
        if let DriveAction::Resize { bytes } = next.change.action {
            let mut sizes = guest.disks().sizes();
            sizes[next.change.index] = bytes;
            assembly.resize_disks(&sizes);
        }
        Ok(())
    }

    /// Whether the guest that `hello` describes has the prepared change.
    pub fn has_prepared(&self, hello: &Hello) -> bool {
        self.0.as_ref().is_some_and(|next| {
            let difference = next.fingerprint.incompatibility("", &hello.fingerprint, "");
            next.stage != Stage::Preparing && difference.is_none()
        })
    }

    /// Gives the waiting QEMU a committed change and returns it. Cancels an interrupted one.
    pub fn settle(
        &mut self,
        guest: &mut impl Vm,
        assembly: &mut Assembler,
    ) -> Result<Option<NextDrive>, LinkError> {
        if (self.0.as_ref()).is_some_and(|next| next.stage == Stage::Interrupted) {
            self.cancel(guest, assembly);
        }
        let Some(next) = self.0.take_if(|next| next.stage == Stage::Committed) else {
            return Ok(None);
        };
        if let Err(reason) = guest.replace(&next.change) {
            tracing::error!(reason, "failed to change a drive of the replica");
            assembly.resize_disks(&guest.disks().sizes());
            let state = "this side failed to change the drive";
            return Err(LinkError::unexpected(FrameKind::DriveChangeCommit, state));
        }
        Ok(Some(next))
    }

    pub fn lose_link(&mut self, guest: &mut impl Vm, assembly: &mut Assembler) {
        match &mut self.0 {
            Some(next) if next.stage != Stage::Preparing => {
                next.stage = Stage::Interrupted;
                assembly.resize_disks(&guest.disks().sizes());
            }
            _ => self.cancel(guest, assembly),
        }
    }

    pub fn cancel(&mut self, guest: &mut impl Vm, assembly: &mut Assembler) {
        if self.0.take().is_some() {
            guest.cancel_change();
            assembly.resize_disks(&guest.disks().sizes());
        }
    }
}

/// Answers the request `number`. An empty `failure` means success.
pub fn send_result<P: Ports>(
    peer: &mut Peer<P>,
    generation: u64,
    number: u64,
    failure: &str,
) -> Result<(), LinkError> {
    let kind = ControlKind::DriveChangeResult;
    peer.send(|encoder| encoder.control(kind, generation, number, failure.as_bytes()))
}

pub fn unexpected(found: FrameKind) -> LinkError {
    let state = "this side is not ready for a drive change";
    LinkError::unexpected(found, state)
}
