//! Grows a disk or changes a medium while the guest runs.
//!
//! ```text
//!  primary                                               secondary
//!   Checking      can this host make the change?
//!   AwaitingPeer                  DriveChange ─►         prepares its storage, starts a second waiting QEMU
//!                           ◄─ DriveChangeResult
//!   Reserving     prepares its storage
//!   Applying      changes the running QEMU
//!   Committed               DriveChangeCommit ─►
//!                             next checkpoint ─►         switches to the second QEMU
//!                                         ◄─ Ack
//! ```
//! The guest notices nothing before `Applying`, so any change of the replication state cancels the earlier stages. The
//! secondary switches together with the first checkpoint that has the change. A failover therefore resumes each checkpoint with
//! the drives that it was taken with.

use std::time::Instant;

use super::{Engine, Fatal, Mode, Ports, Primary};
use crate::control::{ErrorCode, OkBody, ReplyHandle, State};
use crate::fault::{Fault, is_injected};
use crate::guest::{Applied, Drives};
use crate::limits::{MEDIUM_CHANGE_TIMEOUT, TRAY_RETRY_INTERVAL, TRAY_TIMEOUT};
use crate::spec::{DriveAction, DriveChange};
use crate::wire::ControlKind;
use crate::wire::limits::MESSAGE_MAX_CHARS;

/// The first protocol version that has `DriveChange`.
const DRIVE_CHANGE_PROTOCOL: u16 = 13;

/// The drive change in progress, if there is one.
#[derive(Default)]
pub(super) struct DriveChanges {
    pending: Option<Pending>,
    /// The number of the last request. A result for an earlier one is ignored.
    number: u64,
    /// The secondary's result for that request.
    result: Option<Result<(), String>>,
}

struct Pending {
    change: DriveChange,
    force: bool,
    reply: ReplyHandle,
    stage: Stage,
    session: Session,
    deadline: Option<Instant>,
    /// A failure after the point of no return.
    problem: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Checking,
    AwaitingPeer,
    Reserving,
    /// The guest can delay this stage by locking the tray.
    Applying {
        next_try: Instant,
        until: Instant,
    },
    /// `epoch` is the first checkpoint with the change.
    Committed {
        epoch: u64,
    },
}

/// The replication state in which a change began.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Session {
    is_protected: bool,
    connections: u64,
}

impl DriveChanges {
    pub(super) fn is_active(&self) -> bool {
        self.pending.is_some()
    }

    /// Handles a `DriveChangeResult` frame.
    pub(super) fn note_result(&mut self, number: u64, payload: &[u8]) {
        if number == self.number {
            let reason = String::from_utf8_lossy(payload);
            let reason: String = reason.chars().take(MESSAGE_MAX_CHARS).collect();
            self.result = Some(if reason.is_empty() {
                Ok(())
            } else {
                Err(reason)
            });
        }
    }
}

impl<P: Ports> Primary<P> {
    /// Starts a change of the drive `name`.
    pub(super) fn change_drive(
        &mut self,
        engine: &Engine<P>,
        name: &str,
        action: DriveAction,
        force: bool,
        reply: ReplyHandle,
    ) {
        if self.drive_changes.is_active() {
            let message = "another drive change is in progress: wait until it has finished";
            return reply.error(ErrorCode::WrongRole, message);
        }
        let change = match DriveChange::find(&self.guest.drives(), name, action) {
            Ok(Some(change)) => change,
            Ok(None) => return reply.ok(OkBody::Empty),
            Err(message) => return reply.error(ErrorCode::DiskUnavailable, message),
        };
        let session = match self.drive_session(engine) {
            Ok(session) => session,
            Err(message) => return reply.error(ErrorCode::WrongRole, message),
        };
        tracing::info!(name, action = ?change.action, "changing a drive");
        self.guest.start_check(&change);
        let is_resize = matches!(change.action, DriveAction::Resize { .. });
        (self.drive_changes.number, self.drive_changes.result) =
            (self.drive_changes.number + 1, None);
        self.drive_changes.pending = Some(Pending {
            change,
            force,
            reply,
            stage: Stage::Checking,
            session,
            deadline: (!is_resize).then(|| engine.now() + MEDIUM_CHANGE_TIMEOUT),
            problem: None,
        });
    }

    /// Returns the replication state, or the reason why it allows no change.
    fn drive_session(&self, engine: &Engine<P>) -> Result<Session, String> {
        let (link, resource) = (self.peer.link(), &engine.spec.resource);
        if link.is_some_and(|link| link.protocol() < DRIVE_CHANGE_PROTOCOL) {
            let node = self.peer_name();
            return Err(format!(
                "{node} runs a Kemari release that cannot change drives: upgrade it and restart its instance"
            ));
        }
        if self.demotion.is_some() || self.lifecycle.is_halted() {
            return Err("the guest is stopping or moving: try again when it runs".to_owned());
        }
        let is_protected = match (self.output.mode(), self.state().1) {
            (Mode::Solo(_), State::Solo) if link.is_none() => false,
            (_, State::Protected) if self.initial_sync.is_none() => true,
            _ => {
                return Err(format!(
                    "the secondary is not in sync: run kemari status {resource} --wait, then try again"
                ));
            }
        };
        Ok(Session {
            is_protected,
            connections: engine.connections(),
        })
    }

    /// Advances the drive change in progress.
    pub(super) fn advance_drive_change(&mut self, engine: &Engine<P>) -> Result<(), Fatal> {
        let Some(mut pending) = self.drive_changes.pending.take() else {
            return Ok(());
        };
        let outcome = if matches!(pending.stage, Stage::Committed { .. }) {
            Ok(())
        } else {
            self.prepare_and_apply(engine, &mut pending)?
        };
        if let Err(reason) = outcome {
            tracing::warn!(reason, "cancelled the drive change");
            self.guest.cancel_change();
            if pending.session.is_protected && pending.session.connections == engine.connections() {
                self.send_drive_frame(ControlKind::DriveChangeCancel, &[]);
            }
            pending.reply.error(ErrorCode::DiskUnavailable, reason);
        } else if let Stage::Committed { epoch } = pending.stage
            && (!matches!(self.output.mode(), Mode::Replicated)
                || self.output.acked_epoch() >= epoch)
        {
            match pending.problem {
                None => pending.reply.ok(OkBody::Empty),
                Some(problem) => pending.reply.error(ErrorCode::EngineFailed, problem),
            }
        } else {
            self.drive_changes.pending = Some(pending);
        }
        Ok(())
    }

    /// Advances the stages before `Committed`. The inner error cancels the change.
    fn prepare_and_apply(
        &mut self,
        engine: &Engine<P>,
        pending: &mut Pending,
    ) -> Result<Result<(), String>, Fatal> {
        let (now, resource) = (engine.now(), &engine.spec.resource);
        match self.drive_session(engine) {
            Ok(session) if session == pending.session => {}
            Ok(_) => {
                return Ok(Err(format!(
                    "the secondary has left or joined: run kemari status {resource}, then try again"
                )));
            }
            Err(reason) => return Ok(Err(reason)),
        }
        if pending.deadline.is_some_and(|deadline| now >= deadline) {
            let message = "reading the image timed out: check its storage on both nodes";
            return Ok(Err(message.to_owned()));
        }
        match pending.stage {
            Stage::Applying { next_try, until } if now >= next_try => {
                self.apply_drive_change(engine, pending, until)
            }
            _ => Ok(self.prepare_drive_change(engine, pending)),
        }
    }

    fn prepare_drive_change(
        &mut self,
        engine: &Engine<P>,
        pending: &mut Pending,
    ) -> Result<(), String> {
        let (node, outcome) = match pending.stage {
            Stage::Checking | Stage::Reserving => {
                let outcome = self.guest.poll_change();
                let outcome = outcome.map(|outcome| outcome.map(|change| pending.change = change));
                (engine.spec.node.as_str(), outcome)
            }
            Stage::AwaitingPeer => (self.peer_name(), self.drive_changes.result.clone()),
            Stage::Applying { .. } | Stage::Committed { .. } => return Ok(()),
        };
        let Some(outcome) = outcome else {
            return Ok(());
        };
        outcome.map_err(|reason| format!("on {node}: {reason}"))?;
        pending.stage = match pending.stage {
            Stage::Checking if pending.session.is_protected => {
                let request =
                    serde_json::to_vec(&pending.change).map_err(|error| error.to_string())?;
                self.send_drive_frame(ControlKind::DriveChange, &request);
                Stage::AwaitingPeer
            }
            Stage::Checking | Stage::AwaitingPeer => {
                self.guest.start_reserve(&pending.change);
                Stage::Reserving
            }
            _ => Stage::Applying {
                next_try: engine.now(),
                until: engine.now() + TRAY_TIMEOUT,
            },
        };
        Ok(())
    }

    fn apply_drive_change(
        &mut self,
        engine: &Engine<P>,
        pending: &mut Pending,
        until: Instant,
    ) -> Result<Result<(), String>, Fatal> {
        // The handshake of a connection attempt in progress describes the old drives.
        let guards_handshake = !is_injected(Fault::KeepStaleHandshake);
        if pending.session.is_protected && self.peer.is_dialing() && guards_handshake {
            return Ok(Ok(()));
        }
        let change = &pending.change;
        let fingerprint = (self.guest).fingerprint_after(&engine.spec, &self.fingerprint, change);
        match self.guest.apply_change(change, pending.force)? {
            Applied::Done => {}
            Applied::Locked if engine.now() < until => {
                let next_try = engine.now() + TRAY_RETRY_INTERVAL;
                pending.stage = Stage::Applying { next_try, until };
                return Ok(Ok(()));
            }
            Applied::Locked => {
                let message =
                    "the guest has locked the tray: unmount the CD in the guest, or use --force";
                return Ok(Err(message.to_owned()));
            }
            Applied::Refused(reason) => return Ok(Err(reason)),
            Applied::Unnoticed(reason) => {
                let remedy = "the disk has grown, but the guest may see that only after a move";
                pending.problem = Some(format!("{reason}; {remedy}"));
            }
        }
        self.fingerprint = fingerprint;
        if guards_handshake {
            self.peer.abandon_dial();
        }
        if let Err(error) = engine.ports.record_drive_change(change) {
            let consequence =
                "the drive has changed, but a cold boot may restore the previous medium";
            pending.problem = Some(format!("{error}; {consequence}"));
        }
        engine.publish_guest(&self.guest);
        tracing::info!(?change, "changed a drive");
        let epoch = self.output.next_epoch();
        pending.stage = Stage::Committed { epoch };
        self.send_drive_frame(ControlKind::DriveChangeCommit, &[]);
        Ok(Ok(()))
    }

    fn send_drive_frame(&mut self, kind: ControlKind, payload: &[u8]) {
        if let Some(link) = self.peer.sender() {
            let number = self.drive_changes.number;
            link.encoder()
                .control(kind, self.generation, number, payload);
        }
        self.flush_link();
    }
}
