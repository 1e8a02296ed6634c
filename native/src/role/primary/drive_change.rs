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

use super::{Engine, Execution, Fatal, OutputCommit, Peer, Ports};
use crate::control::{ErrorCode, OkBody, ReplyHandle};
use crate::guest::{Applied, Drives};
use crate::limits::{MEDIUM_CHANGE_TIMEOUT, TRAY_RETRY_INTERVAL, TRAY_TIMEOUT};
use crate::spec::{DriveAction, DriveChange};
use crate::support::fault::{Fault, is_injected};
use crate::wire::ControlKind;
use crate::wire::limits::MESSAGE_MAX_CHARS;

/// The drive change in progress, if there is one.
#[derive(Default)]
pub struct DriveChanges {
    pending: Option<Pending>,
    /// The number of the last request.
    number: u64,
}

struct Pending {
    /// The number of the request. A result for an earlier one is ignored.
    number: u64,
    /// The secondary's result.
    result: Option<Result<(), String>>,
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
pub struct Session {
    is_protected: bool,
    connections: u64,
}

impl Session {
    /// Returns the replication state, or the reason why it allows no change.
    pub fn of<P: Ports>(
        engine: &Engine<P>,
        guest: &Execution<P>,
        output: &OutputCommit,
        peer: &Peer<P>,
        is_protected: bool,
    ) -> Result<Self, String> {
        let (link, resource) = (peer.link(), &engine.spec.resource);
        if guest.lifecycle.is_demoting() || guest.lifecycle.is_halted() {
            return Err("the guest is stopping or moving: try again when it runs".to_owned());
        }
        let is_alone = output.is_solo() && link.is_none();
        if !is_alone && !is_protected {
            return Err(format!(
                "the secondary is not in sync: run kemari status {resource} --wait, then try again"
            ));
        }
        Ok(Self {
            is_protected,
            connections: engine.connections(),
        })
    }
}

impl DriveChanges {
    pub fn is_active(&self) -> bool {
        self.pending.is_some()
    }

    /// Handles a `DriveChangeResult` frame.
    pub fn note_result(&mut self, number: u64, payload: &[u8]) {
        if let Some(pending) = self.pending.as_mut().filter(|it| it.number == number) {
            let reason = String::from_utf8_lossy(payload);
            let reason: String = reason.chars().take(MESSAGE_MAX_CHARS).collect();
            pending.result = Some(reason.is_empty().then_some(()).ok_or(reason));
        }
    }

    /// Starts a change of the drive `name`.
    pub fn begin(
        &mut self,
        vm: &mut impl Drives,
        session: Result<Session, String>,
        (name, action, force): (&str, DriveAction, bool),
        now: Instant,
        reply: ReplyHandle,
    ) {
        if self.is_active() {
            let message = "another drive change is in progress: wait until it has finished";
            return reply.error(ErrorCode::WrongRole, message);
        }
        let change = match DriveChange::find(&vm.drives(), name, action) {
            Ok(Some(change)) => change,
            Ok(None) => return reply.ok(OkBody::Empty),
            Err(message) => return reply.error(ErrorCode::DiskUnavailable, message),
        };
        let session = match session {
            Ok(session) => session,
            Err(message) => return reply.error(ErrorCode::WrongRole, message),
        };
        tracing::info!(name, action = ?change.action, "changing a drive");
        vm.start_check(&change);
        let is_resize = matches!(change.action, DriveAction::Resize { .. });
        self.number += 1;
        self.pending = Some(Pending {
            number: self.number,
            result: None,
            change,
            force,
            reply,
            stage: Stage::Checking,
            session,
            deadline: (!is_resize).then(|| now + MEDIUM_CHANGE_TIMEOUT),
            problem: None,
        });
    }

    /// Advances the drive change in progress.
    pub fn advance<P: Ports>(
        &mut self,
        engine: &Engine<P>,
        guest: &mut Execution<P>,
        output: &OutputCommit,
        peer: &mut Peer<P>,
        staged: &[u8],
        is_protected: bool,
    ) -> Result<(), Fatal> {
        let Some(mut pending) = self.pending.take() else {
            return Ok(());
        };
        let mut outcome = Ok(());
        if !matches!(pending.stage, Stage::Committed { .. }) {
            let session = Session::of(engine, guest, output, peer, is_protected);
            outcome = match (pending.check(engine, session), pending.stage) {
                (Err(reason), _) => Err(reason),
                (Ok(()), Stage::Applying { next_try, until }) if engine.now() >= next_try => {
                    pending.apply(engine, guest, peer, staged, output.next_epoch(), until)?
                }
                (Ok(()), _) => pending.prepare(engine, guest, peer, staged),
            };
        }
        if let Err(reason) = outcome {
            tracing::warn!(reason, "cancelled the drive change");
            guest.vm.cancel_change();
            if pending.session.is_protected && pending.session.connections == engine.connections() {
                let kind = ControlKind::DriveChangeCancel;
                peer.queue(kind, guest.generation(), pending.number, &[]);
                peer.flush(staged);
            }
            pending.reply.error(ErrorCode::DiskUnavailable, reason);
        } else if let Stage::Committed { epoch } = pending.stage
            && (!output.is_replicated() || output.acked_epoch() >= epoch)
        {
            match pending.problem {
                None => pending.reply.ok(OkBody::Empty),
                Some(problem) => pending.reply.error(ErrorCode::EngineFailed, problem),
            }
        } else {
            self.pending = Some(pending);
        }
        Ok(())
    }
}

/// The stages before `Committed`. An error with a text cancels the change.
impl Pending {
    fn check<P: Ports>(
        &self,
        engine: &Engine<P>,
        session: Result<Session, String>,
    ) -> Result<(), String> {
        if session? != self.session {
            let resource = &engine.spec.resource;
            return Err(format!(
                "the secondary has left or joined: run kemari status {resource}, then try again"
            ));
        }
        if (self.deadline).is_some_and(|deadline| engine.now() >= deadline) {
            return Err("reading the image timed out: check its storage on both nodes".to_owned());
        }
        Ok(())
    }

    fn prepare<P: Ports>(
        &mut self,
        engine: &Engine<P>,
        guest: &mut Execution<P>,
        peer: &mut Peer<P>,
        staged: &[u8],
    ) -> Result<(), String> {
        let (node, outcome) = match self.stage {
            Stage::Checking | Stage::Reserving => {
                let outcome = guest.vm.poll_change();
                let outcome = outcome.map(|outcome| outcome.map(|change| self.change = change));
                (engine.spec.node.as_str(), outcome)
            }
            Stage::AwaitingPeer => (peer.name(), self.result.clone()),
            Stage::Applying { .. } | Stage::Committed { .. } => return Ok(()),
        };
        let Some(outcome) = outcome else {
            return Ok(());
        };
        outcome.map_err(|reason| format!("on {node}: {reason}"))?;
        self.stage = match self.stage {
            Stage::Checking if self.session.is_protected => {
                let request =
                    serde_json::to_vec(&self.change).map_err(|error| error.to_string())?;
                let kind = ControlKind::DriveChange;
                peer.queue(kind, guest.generation(), self.number, &request);
                peer.flush(staged);
                Stage::AwaitingPeer
            }
            Stage::Checking | Stage::AwaitingPeer => {
                guest.vm.start_reserve(&self.change);
                Stage::Reserving
            }
            _ => Stage::Applying {
                next_try: engine.now(),
                until: engine.now() + TRAY_TIMEOUT,
            },
        };
        Ok(())
    }

    /// `epoch` is the next checkpoint.
    fn apply<P: Ports>(
        &mut self,
        engine: &Engine<P>,
        guest: &mut Execution<P>,
        peer: &mut Peer<P>,
        staged: &[u8],
        epoch: u64,
        until: Instant,
    ) -> Result<Result<(), String>, Fatal> {
        // The handshake of a connection attempt in progress describes the old drives.
        let guards_handshake = !is_injected(Fault::KeepStaleHandshake);
        if self.session.is_protected && peer.is_dialing() && guards_handshake {
            return Ok(Ok(()));
        }
        let change = &self.change;
        let fingerprint = (guest.vm).fingerprint_after(&engine.spec, &guest.fingerprint, change);
        match guest.vm.apply_change(change, self.force)? {
            Applied::Done => {}
            Applied::Locked if engine.now() < until => {
                let next_try = engine.now() + TRAY_RETRY_INTERVAL;
                self.stage = Stage::Applying { next_try, until };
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
                self.problem = Some(format!("{reason}; {remedy}"));
            }
        }
        guest.fingerprint = fingerprint;
        if guards_handshake {
            peer.abandon_dial();
        }
        if let Err(error) = engine.ports.record_drive_change(change) {
            let consequence =
                "the drive has changed, but a cold boot may restore the previous medium";
            self.problem = Some(format!("{error}; {consequence}"));
        }
        engine.publish_guest(&guest.vm);
        tracing::info!(?change, "changed a drive");
        self.stage = Stage::Committed { epoch };
        let kind = ControlKind::DriveChangeCommit;
        peer.queue(kind, guest.generation(), self.number, &[]);
        peer.flush(staged);
        Ok(Ok(()))
    }
}
