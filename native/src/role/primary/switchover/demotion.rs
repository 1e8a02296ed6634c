//! Demotion: takes the final checkpoint, waits for the release of its output, then offers the guest to the secondary.

use std::time::Instant;

use super::role_reversal::{RetainedReplica, RoleReversal};
use crate::control::messages::GuestState;
use crate::control::{DemoteOutcome, ErrorCode, ReplyHandle, Role, State};
use crate::disk::Storage;
use crate::limits::FIRST_ACK_GRACE;
use crate::role::primary::{Engine, Execution, Mode, OutputCommit, Peer, Ports, RoleStatus};
use crate::wire::ControlKind;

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

/// What a demotion needs next.
#[derive(Debug, Clone, Copy)]
pub enum Action {
    Wait,
    /// Offer the guest to the secondary.
    Offer,
    /// Close the link, because the offer or the first checkpoint has no answer in time.
    CloseLink,
    /// The secondary has the guest.
    HandOver,
    /// Pause the guest, because no peer can take it. A later promote resumes it.
    Park,
    /// Discard the local guest. The cluster decides whether another node resumes it.
    Discard,
}

/// A demote command in progress.
pub struct Demotion<P: Ports> {
    pub reply: ReplyHandle,
    deadline: Instant,
    stage: Stage,
    pub role_reversal: RoleReversal<P>,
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
            reply,
            deadline,
            stage: Stage::Waiting,
            role_reversal: swap_generation.map_or(RoleReversal::Off, |generation| {
                RoleReversal::Wanted { generation }
            }),
        }
    }

    /// The next deadline.
    pub fn due(&self, now: Instant) -> Instant {
        let deadline = if now < self.deadline {
            self.deadline
        } else {
            self.deadline + FIRST_ACK_GRACE
        };
        let until = self.role_reversal.until();
        until.map_or(deadline, |until| until.min(deadline))
    }

    /// Replaces the reply handle and deadline with those of a newer command.
    pub fn supersede(&mut self, reply: ReplyHandle, deadline: Instant) {
        self.deadline = deadline;
        let earlier = std::mem::replace(&mut self.reply, reply);
        earlier.error(ErrorCode::WrongRole, "superseded by a newer demote command");
    }

    /// Whether the secondary may have received the offer.
    pub fn is_offered(&self) -> bool {
        self.stage != Stage::Waiting
    }

    /// Advances the preparation of a role reversal, which starts only if it `may_start`.
    pub fn prepare(
        &mut self,
        engine: &Engine<P>,
        guest: &Execution<P>,
        output: &OutputCommit,
        peer: &mut Peer<P>,
        staged: &[u8],
        may_start: bool,
    ) {
        match (self.role_reversal).advance(engine, guest, peer, self.deadline, may_start) {
            Ok(None) => {}
            Ok(Some(next)) => {
                let (generation, epoch) = (guest.generation(), output.acked_epoch());
                peer.queue(ControlKind::Prepare, generation, epoch, &next.to_le_bytes());
                peer.flush(staged);
            }
            Err(why) => engine.report_replication_error(format!(
                "role reversal is not possible; the switchover will need a new initial sync: {why}"
            )),
        }
    }

    /// `may_offer` means that the final checkpoint is acknowledged, its output is released, and the link is idle.
    pub fn decide(
        &self,
        engine: &Engine<P>,
        output: &OutputCommit,
        peer: &Peer<P>,
        may_offer: bool,
    ) -> Action {
        let late = engine.now() >= self.deadline;
        // The end of the link returns the primary to solo mode, unless the first checkpoint has been sent.
        let may_be_only_copy = peer.link().is_some() && !peer.is_confirmed();
        match (self.stage, output.mode()) {
            (Stage::Accepted, _) => Action::HandOver,
            // The secondary has every acknowledged epoch, and no later output was released. Only the secondary may
            // resume.
            (Stage::Unknown, _) | (_, Mode::Ended) => Action::Discard,
            (Stage::Waiting, Mode::Solo(_)) if late || peer.is_unreachable(engine, output) => {
                Action::Park
            }
            (Stage::Offered, _) if late => Action::CloseLink,
            // Closing the link can drop a first checkpoint that has been sent, and no copy would remain.
            (Stage::Waiting, Mode::Replicated) if late && may_be_only_copy => {
                if engine.now() >= self.deadline + FIRST_ACK_GRACE {
                    Action::CloseLink
                } else {
                    Action::Wait
                }
            }
            (Stage::Waiting, Mode::Replicated) if late => Action::Discard,
            (Stage::Waiting, Mode::Replicated) if may_offer => Action::Offer,
            _ => Action::Wait,
        }
    }

    /// Queues the offer.
    pub fn offer(&mut self, guest: &Execution<P>, output: &OutputCommit, peer: &mut Peer<P>) {
        // Close the disks before the target writes to them. All writes are durable.
        guest.disks().close();
        self.stage = Stage::Offered;
        let keeps = self.role_reversal.generation().map(u64::to_le_bytes);
        let payload = keeps.as_ref().map_or(&[][..], |generation| generation);
        let (generation, epoch) = (guest.generation(), output.acked_epoch());
        peer.queue(ControlKind::Handover, generation, epoch, payload);
    }

    /// Records that the secondary has accepted the offer. Returns false if none is open.
    pub fn accept(&mut self) -> bool {
        let is_open = self.stage == Stage::Offered;
        if is_open {
            self.stage = Stage::Accepted;
        }
        is_open
    }

    /// Updates the demotion after a disconnection. A secondary that `is_outdated` has not accepted the offer.
    pub fn lose_link(&mut self, is_outdated: bool) {
        if self.stage == Stage::Offered {
            self.stage = match (is_outdated, self.role_reversal.generation()) {
                (true, _) => Stage::Waiting,
                (false, Some(_)) => {
                    self.stage = Stage::Accepted;
                    return;
                }
                (false, None) => Stage::Unknown,
            };
        }
        self.role_reversal.restart();
    }

    /// Completes a switchover. Returns the local replica after a role reversal.
    pub fn hand_over(
        self,
        engine: &Engine<P>,
        guest: &Execution<P>,
        output: &OutputCommit,
        peer: &mut Peer<P>,
        device_state: &[u8],
    ) -> Option<RetainedReplica<P>> {
        let retained = (self.role_reversal).retain(engine, guest, peer, device_state);
        let (outcome, status) = match &retained {
            Some(retained) => (DemoteOutcome::Swapped, in_sync(retained.generation)),
            None => (DemoteOutcome::HandedOver, EMPTY_SECONDARY),
        };
        // The target continues the change record. Saving it here would only delay the role reversal.
        guest.disks().with_changes(|record, _| record.clear());
        report(engine, guest, output, self.reply, (outcome, status));
        retained
    }

    pub fn discard(self, engine: &Engine<P>, guest: &Execution<P>, output: &OutputCommit) {
        // Another node may write to the disks as soon as the reply is sent.
        guest.disks().close();
        let result = (DemoteOutcome::Discarded, EMPTY_SECONDARY);
        report(engine, guest, output, self.reply, result);
    }
}

fn in_sync(generation: u64) -> RoleStatus {
    RoleStatus {
        state: State::InSync,
        guest: GuestState::Incoming,
        generation,
        ..EMPTY_SECONDARY
    }
}

fn report<P: Ports>(
    engine: &Engine<P>,
    guest: &Execution<P>,
    output: &OutputCommit,
    reply: ReplyHandle,
    (outcome, status): (DemoteOutcome, RoleStatus),
) {
    let (generation, epoch) = (guest.generation(), output.acked_epoch());
    tracing::info!(generation, epoch, ?outcome, "demoted");
    // Publish first, because the supervisor may query the status immediately after the reply.
    engine.publish_status(status);
    reply.demoted(outcome);
}
