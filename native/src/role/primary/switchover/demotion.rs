//! Demotion: takes the final checkpoint, waits for the release of its output, then offers the guest to the secondary.

use std::time::Instant;

use super::role_reversal::RoleReversal;
use crate::control::messages::GuestState;
use crate::control::{DemoteOutcome, ErrorCode, ReplyHandle, Role, State};
use crate::disk::Storage;
use crate::guest::{Devices, RunControl};
use crate::limits::{FORWARD_TIMEOUT, PACKETS_PER_TURN};
use crate::link::{Link, LinkError, Transport};
use crate::role::primary::{Engine, Fatal, Mode, Next, Ports, Primary, Ready, RoleStatus};
use crate::wire::{ControlKind, FrameKind, Header};

/// Progress of a demotion.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// Waiting for the replica to reach the final checkpoint.
    Waiting,
    /// The replica is up to date, and the `Handover` frame has been queued.
    Offered,
    /// The secondary accepted. Also set if the link failed during a role reversal, because the secondary then relies on
    /// the local replica either way.
    Accepted,
    /// The link failed before the reply, and no role reversal was prepared.
    Unknown,
}

/// A demote command in progress.
pub struct Demotion<P: Ports> {
    reply: Option<ReplyHandle>,
    pub deadline: Instant,
    stage: Stage,
    pub role_reversal: RoleReversal<P::Standby>,
}

/// Status after a demotion that leaves no replica on this host.
const EMPTY_SECONDARY: RoleStatus = RoleStatus {
    role: Role::Secondary,
    state: State::Empty,
    guest: GuestState::Paused,
    generation: 0,
    epoch: 0,
};

impl<P: Ports> Demotion<P> {
    /// With `swap_generation`, attempts a role reversal in which the target starts that generation.
    pub fn new(reply: ReplyHandle, deadline: Instant, swap_generation: Option<u64>) -> Self {
        Self {
            reply: Some(reply),
            deadline,
            stage: Stage::Waiting,
            role_reversal: swap_generation.map_or(RoleReversal::Off, |generation| {
                RoleReversal::Wanted { generation }
            }),
        }
    }

    /// The next deadline.
    pub fn due(&self) -> Instant {
        let until = self.role_reversal.until();
        until.map_or(self.deadline, |until| until.min(self.deadline))
    }

    /// Replaces the reply handle and deadline with those of a newer command.
    pub fn supersede(&mut self, reply: ReplyHandle, deadline: Instant) {
        self.deadline = deadline;
        if let Some(earlier) = self.reply.replace(reply) {
            earlier.error(ErrorCode::WrongRole, "superseded by a newer demote command");
        }
    }

    fn answer(&mut self, outcome: DemoteOutcome) {
        if let Some(reply) = self.reply.take() {
            reply.demoted(outcome);
        }
    }
}

impl<P: Ports> Primary<P> {
    /// Advances the demotion. Returns the next role once the guest has left this host.
    pub(in crate::role::primary) fn advance_demotion(
        &mut self,
        engine: &mut Engine<P>,
    ) -> Result<Option<Next<P>>, Fatal> {
        self.prepare_role_reversal(engine);
        let Some(demotion) = &self.demotion else {
            return Ok(None);
        };
        let late = engine.now() >= demotion.deadline;
        match (demotion.stage, self.output.mode()) {
            (Stage::Accepted, _) => {
                if let Some(next) = self.retain_replica(engine) {
                    return Ok(Some(next));
                }
                self.report_demoted(engine, DemoteOutcome::HandedOver, EMPTY_SECONDARY);
                self.forwarding_until = Some(engine.now() + FORWARD_TIMEOUT);
                Ok(None)
            }
            // The secondary has every acknowledged epoch, and no later output was released. Only the secondary may
            // resume.
            (Stage::Unknown, _) | (_, Mode::Ended) => Ok(Some(self.discard(engine))),
            (Stage::Waiting, Mode::Solo(_)) if late || self.is_alone(engine) => {
                self.park(engine)?;
                Ok(None)
            }
            (Stage::Offered, _) if late => {
                self.close_link(engine, None);
                self.advance_demotion(engine)
            }
            (Stage::Waiting, Mode::Replicated) if late => Ok(Some(self.discard(engine))),
            (Stage::Waiting, Mode::Replicated)
                if self.lifecycle.is_final_released() && self.is_ready_for_checkpoint() =>
            {
                self.offer();
                Ok(None)
            }
            _ => Ok(None),
        }
    }

    /// Whether the next checkpoint must halt the guest for a demotion.
    pub(in crate::role::primary) fn is_leaving(&self) -> bool {
        (self.demotion.as_ref()).is_some_and(|demotion| !demotion.role_reversal.is_pending())
    }

    /// Whether no peer is reachable.
    fn is_alone(&self, engine: &Engine<P>) -> bool {
        self.peer.link().is_none()
            && self
                .peer
                .attempts_exhausted(&engine.spec.peers, self.may_dial_others())
    }

    /// Offers the guest to the secondary. The final checkpoint is acknowledged and its output released.
    fn offer(&mut self) {
        // Close the disks before the target writes to them. All writes are durable.
        self.guest.disks().close();
        if let (Some(demotion), Some(link)) = (&mut self.demotion, self.peer.sender()) {
            demotion.stage = Stage::Offered;
            let keeps = demotion.role_reversal.generation().map(u64::to_le_bytes);
            link.encoder().control(
                ControlKind::Handover,
                self.generation,
                self.output.acked_epoch(),
                keeps.as_ref().map_or(&[], |generation| &generation[..]),
            );
        }
        self.flush_link();
    }

    pub(in crate::role::primary) fn handle_handover_ack(
        &mut self,
        header: &Header,
    ) -> Result<(), LinkError> {
        match &mut self.demotion {
            Some(demotion)
                if demotion.stage == Stage::Offered
                    && header.generation == self.generation
                    && header.epoch == self.output.acked_epoch() =>
            {
                demotion.stage = Stage::Accepted;
                Ok(())
            }
            _ => Err(LinkError::UnexpectedFrame {
                found: FrameKind::HandoverAck,
                state: "no guest was offered",
            }),
        }
    }

    /// Whether the secondary may have received the offer.
    pub(in crate::role::primary) fn is_offered(&self) -> bool {
        (self.demotion.as_ref()).is_some_and(|demotion| demotion.stage != Stage::Waiting)
    }

    /// Updates the demotion after a disconnection. A secondary that sent an outdate notice has not accepted the offer.
    pub(in crate::role::primary) fn fail_handover(&mut self) {
        let Some(demotion) = &mut self.demotion else {
            return;
        };
        if demotion.stage == Stage::Offered {
            demotion.stage = match (self.peer.outdated(), demotion.role_reversal.generation()) {
                (Some(_), _) => Stage::Waiting,
                (None, Some(_)) => {
                    demotion.stage = Stage::Accepted;
                    return;
                }
                (None, None) => Stage::Unknown,
            };
        }
        demotion.role_reversal.restart();
    }

    /// Discards the local guest. The cluster decides whether another node resumes it.
    fn discard(&mut self, engine: &mut Engine<P>) -> Next<P> {
        // Another node may write to the disks as soon as the reply is sent.
        self.guest.disks().close();
        self.report_demoted(engine, DemoteOutcome::Discarded, EMPTY_SECONDARY);
        Next::Secondary(None)
    }

    pub(super) fn report_demoted(
        &mut self,
        engine: &Engine<P>,
        outcome: DemoteOutcome,
        role_status: RoleStatus,
    ) {
        tracing::info!(
            generation = self.generation,
            epoch = self.output.acked_epoch(),
            ?outcome,
            "demoted"
        );
        if !matches!(outcome, DemoteOutcome::Discarded) {
            // The target continues the change record. Saving it here would only delay the role reversal.
            self.guest.disks().with_changes(|record, _| record.clear());
        }
        // Publish first, because the supervisor may query the status immediately after the reply.
        engine.publish_status(role_status);
        if let Some(mut demotion) = self.demotion.take() {
            demotion.answer(outcome);
        }
    }

    /// Forwards inbound packets, which still arrive here until the guest runs on the target. The target closes the link
    /// when it is promoted. Errors only end the forwarding; the next role detects persistent ones.
    pub(in crate::role::primary) fn forward(
        &mut self,
        engine: &Engine<P>,
        ready: Ready,
    ) -> Option<Next<P>> {
        let in_time = self
            .forwarding_until
            .is_some_and(|until| engine.now() < until);
        let continues = in_time
            && !ready.commands
            && self.peer.sender().is_some_and(is_link_idle)
            && self.forward_waiting(engine);
        (!continues).then_some(Next::Secondary(None))
    }

    /// Forwards the queued packets. Returns false on an error.
    fn forward_waiting(&mut self, engine: &Engine<P>) -> bool {
        for _ in 0..PACKETS_PER_TURN {
            // Disable offloads, because oversized frames are not mirrored.
            match engine.egress.receive(&mut self.packet[..], &|_| 0) {
                Ok(Some(length)) => self.mirror(length),
                Ok(None) => break,
                Err(_) => return false,
            }
        }
        match self.peer.sender() {
            Some(link) => {
                link.flush(self.capture.staging().body()).is_ok()
                    && link.keep_alive(engine.now()).is_ok()
            }
            None => false,
        }
    }

    /// Pauses the guest when no peer can take it. A later promote resumes it.
    fn park(&mut self, engine: &mut Engine<P>) -> Result<(), Fatal> {
        self.guest.pause()?;
        self.handle_events(engine);
        self.finish_shutdown_if_solo(engine);
        if matches!(self.output.mode(), Mode::Ended) {
            return Ok(());
        }
        self.drain_outputs(engine)?;
        self.close_link(engine, None);
        self.guest.disks().close();
        self.lifecycle.demote();
        self.output.park();
        self.publish_status(engine);
        if let Some(mut demotion) = self.demotion.take() {
            demotion.answer(DemoteOutcome::Parked);
        }
        Ok(())
    }
}

/// Whether the link is still open and the target has sent only heartbeats.
fn is_link_idle<T: Transport>(link: &mut Link<T>) -> bool {
    let filled = link.fill();
    while let Ok(Some(frame)) = link.reader.next() {
        if frame.header.kind != FrameKind::Heartbeat {
            return false;
        }
    }
    filled.is_ok()
}
