//! Handles supervisor commands on the secondary.

use super::StepOutcome::Leave;
use super::checks::{Refusal, refuse_cold, refuse_outdate};
use super::disks::{merge_journal, refuse_disks, refuse_locked};
use super::{Engine, Fatal, Next, Ports, Secondary, StepOutcome};
use crate::control::{Command, ErrorCode, OkBody, PendingCommand, PromoteMode, ReplyHandle};
use crate::guest::{Devices, RunControl};
use crate::link::LinkError;
use crate::role::replica::ReplicaState;

impl<P: Ports> Secondary<P> {
    pub(super) fn dispatch(
        mut self: Box<Self>,
        engine: &mut Engine<P>,
        PendingCommand { command, reply }: PendingCommand,
    ) -> Result<StepOutcome<P>, Fatal> {
        match command {
            Command::TakeOverDisks {
                generation,
                connections,
                journal,
            } => {
                self.disks.use_journal(self.guest.disks(), journal);
                answer(self.prepare_hot(engine, generation, connections), reply);
            }
            Command::CheckDiskLocks {} => answer(refuse_locked(engine, self.guest.disks()), reply),
            Command::MergeJournal { path } => {
                let refusal = refuse_cold(engine, &self.replica, &self.peer);
                answer(
                    refusal.or_else(|| merge_journal(engine, self.guest.disks(), &path)),
                    reply,
                );
            }
            Command::Promote {
                mode: PromoteMode::Hot,
                generation,
                connections,
            } => match self.prepare_hot(engine, generation, connections) {
                Some((code, message)) => reply.error(code, message),
                None => return self.promote_hot(engine, generation, reply).map(Leave),
            },
            Command::Promote {
                mode: PromoteMode::Cold,
                generation,
                ..
            } => match refuse_cold(engine, &self.replica, &self.peer)
                .or_else(|| refuse_disks(engine, self.guest.disks()))
            {
                Some((code, message)) => reply.error(code, message),
                None => return self.promote_cold(engine, generation, reply).map(Leave),
            },
            Command::Demote { .. }
            | Command::EnterSolo { .. }
            | Command::AdmitReplica { .. }
            | Command::PressPowerButton {}
            | Command::AgentShutdown {}
            | Command::RebootGuest { .. }
            | Command::ResetGuest {}
            | Command::AvoidPeer {}
            | Command::AcceptPeers {}
            | Command::Announce {}
            | Command::Scrub { .. }
            | Command::ResizeDisk { .. }
            | Command::ChangeMedium { .. }
            | Command::WithdrawMedium { .. }
            | Command::EndGuest {}
            | Command::RestartStatistics {} => reply.error(
                ErrorCode::WrongRole,
                format!(
                    "this command needs a primary; this engine is secondary ({:?})",
                    self.replica.state
                ),
            ),
            Command::Outdate { through } => {
                if let Some((code, message)) = refuse_outdate(&self.replica, &self.peer, through) {
                    reply.error(code, message);
                } else {
                    self.outdate(engine, through);
                    reply.ok(OkBody::Empty);
                }
            }
            Command::AcceptGenerations { first, last } => {
                engine.accepted_generations = first..=last;
                reply.ok(OkBody::Empty);
            }
            Command::CheckGuest {} => self.ping_qemu(reply)?,
            Command::Configure { tuning } => reply.configured(engine.configure(&tuning)),
            Command::SetLimits { limits } => {
                engine.set_limits(&self.guest, limits, reply);
                self.ingress_buffer.set_silence(engine.spec.silence());
            }
            Command::SetLink { link } => engine.set_link(link, reply),
            Command::Status {}
            | Command::Subscribe {}
            | Command::LogLevel { .. }
            | Command::SetJournalLimit { .. } => {
                unreachable!("the control thread answers it");
            }
            Command::Stop {} => {
                self.peer.send_outdate_notice(engine, &self.replica);
                reply.ok(OkBody::Empty);
                engine.ports.prepare_exit();
                return Ok(Leave(Next::Stopped));
            }
        }
        Ok(StepOutcome::Stay(self))
    }

    /// Pings QEMU asynchronously, so that a health check does not delay replication.
    fn ping_qemu(&mut self, reply: ReplyHandle) -> Result<(), Fatal> {
        if self.health_checks.is_empty() {
            self.guest.send_probe()?;
        }
        self.health_checks.push(reply);
        Ok(())
    }

    pub(super) fn answer_health_checks(&mut self) -> Result<(), Fatal> {
        if !self.health_checks.is_empty() && self.guest.probe_answered()? {
            for reply in self.health_checks.drain(..) {
                reply.ok(OkBody::Empty);
            }
        }
        Ok(())
    }

    /// Bars all generations up to `through` from promotion and replication on this node.
    fn outdate(&mut self, engine: &mut Engine<P>, through: u64) {
        engine.outdated_through = engine.outdated_through.max(through);
        let connected = (self.peer.connection.as_ref()).map(|connection| connection.generation);
        if connected.is_some_and(|generation| generation <= through) {
            self.close_link(engine, Some(&LinkError::Outdated));
        }
        if self.replica.state != ReplicaState::Empty && self.replica.generation <= through {
            tracing::info!(
                generation = self.replica.generation,
                epoch = self.replica.epoch,
                "the replica is outdated: the primary continues without it"
            );
            self.outdate_replica();
        }
        self.publish_status(engine);
    }
}

fn answer(refusal: Refusal, reply: ReplyHandle) {
    match refusal {
        Some((code, message)) => reply.error(code, message),
        None => reply.ok(OkBody::Empty),
    }
}
