//! Handles supervisor commands on the secondary.

use super::super::replica::ReplicaState;
use super::super::{Engine, Fatal, Next, Ports};
use super::connection::Connection;
use super::{Secondary, StepOutcome};
use crate::control::{EngineCommand, ErrorCode, OkBody, PendingCommand, PromoteMode, ReplyHandle};
use crate::guest::RunControl;
use crate::limits::OUTDATE_NOTICE_TIMEOUT;
use crate::link::LinkError;
use crate::report;
use crate::wire::ControlKind;

impl<P: Ports> Secondary<P> {
    pub(super) fn dispatch(
        mut self: Box<Self>,
        engine: &mut Engine<P>,
        order: PendingCommand,
    ) -> Result<StepOutcome<P>, Fatal> {
        match order.command {
            EngineCommand::TakeOverDisks {
                generation,
                connections,
            } => match (self.refuse_hot(engine, generation, connections))
                .or_else(|| self.take_over_disks(engine))
            {
                Some((code, message)) => order.reply.error(code, message),
                None => order.reply.ok(OkBody::Empty),
            },
            EngineCommand::Promote {
                mode: PromoteMode::Hot,
                generation,
                connections,
            } => match (self.refuse_hot(engine, generation, connections))
                .or_else(|| self.take_over_disks(engine))
            {
                Some((code, message)) => order.reply.error(code, message),
                None => {
                    return self
                        .promote_hot(engine, generation, order.reply)
                        .map(StepOutcome::Leave);
                }
            },
            EngineCommand::Promote {
                mode: PromoteMode::Cold,
                generation,
                ..
            } => match (self.refuse_cold(engine)).or_else(|| self.refuse_disks(engine)) {
                Some((code, message)) => order.reply.error(code, message),
                None => {
                    return self
                        .promote_cold(engine, generation, order.reply)
                        .map(StepOutcome::Leave);
                }
            },
            EngineCommand::Demote { .. }
            | EngineCommand::EnterSolo { .. }
            | EngineCommand::AdmitReplica { .. }
            | EngineCommand::PressPowerButton
            | EngineCommand::AgentShutdown
            | EngineCommand::RebootGuest { .. }
            | EngineCommand::ResetGuest
            | EngineCommand::Announce
            | EngineCommand::ChangeDrive { .. }
            | EngineCommand::EndGuest
            | EngineCommand::RestartStatistics => order.reply.error(
                ErrorCode::WrongRole,
                format!(
                    "this command needs a primary; this engine is secondary ({:?})",
                    self.replica.state
                ),
            ),
            EngineCommand::Outdate { through } => {
                if let Some((code, message)) = self.refuse_outdate(through) {
                    order.reply.error(code, message);
                } else {
                    self.outdate(engine, through);
                    order.reply.ok(OkBody::Empty);
                }
            }
            EngineCommand::AcceptGenerations { first, last } => {
                engine.accepted_generations = first..=last;
                order.reply.ok(OkBody::Empty);
            }
            EngineCommand::CheckGuest => self.ping_qemu(order.reply)?,
            EngineCommand::Configure { tuning } => {
                order.reply.configured(engine.configure(&tuning));
            }
            EngineCommand::SetLimits { limits } => {
                engine.set_limits(&self.guest, limits, order.reply);
                self.ingress_buffer.set_silence(engine.spec.silence());
            }
            EngineCommand::SetLink { link } => engine.set_link(link, order.reply),
            EngineCommand::Stop => {
                self.send_outdate_notice(engine);
                order.reply.ok(OkBody::Empty);
                engine.ports.prepare_exit();
                return Ok(StepOutcome::Leave(Next::Stopped));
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

    /// Refuses to outdate a replica that a connected primary relies on, or that received a switchover.
    fn refuse_outdate(&self, through: u64) -> Option<(ErrorCode, String)> {
        let is_concerned = self.replica.is_complete() && self.replica.generation <= through;
        let is_needed = self.link.is_some() || self.replica.state == ReplicaState::HandedOver;
        (is_concerned && is_needed).then(|| {
            let message = format!(
                "the replica of generation {} is in use ({:?})",
                self.replica.generation, self.replica.state
            );
            (ErrorCode::PeerIsPrimary, message)
        })
    }

    /// Bars all generations up to `through` from promotion and replication on this node.
    fn outdate(&mut self, engine: &mut Engine<P>, through: u64) {
        engine.outdated_through = engine.outdated_through.max(through);
        let connected = (self.link.as_ref()).map(|connection| connection.generation);
        if connected.is_some_and(|generation| generation <= through) {
            self.lose_link(engine, &LinkError::Outdated);
        }
        if self.replica.state != ReplicaState::Empty && self.replica.generation <= through {
            tracing::info!(
                generation = self.replica.generation,
                epoch = self.replica.epoch,
                "the replica is outdated: the primary continues without it"
            );
            self.discard_replica();
        }
        self.publish_status(engine);
    }

    /// Sends the outdate notice: this replica will never resume, so the primary need not wait for it.
    pub(super) fn send_outdate_notice(&mut self, engine: &Engine<P>) {
        if self.replica.state == ReplicaState::HandedOver {
            return;
        }
        if let Some(Connection {
            link, generation, ..
        }) = &mut self.link
        {
            link.encoder().control(
                ControlKind::OutdateNotice,
                *generation,
                self.replica.epoch,
                &[],
            );
            if let Err(error) = link.flush_all(&[], OUTDATE_NOTICE_TIMEOUT, &engine.clock, || {}) {
                tracing::warn!(
                    error = report::chain(&error),
                    "failed to send the outdate notice to the primary"
                );
            }
        }
    }
}
