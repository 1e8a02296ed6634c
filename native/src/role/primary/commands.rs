//! Handles supervisor commands and incoming peer connections on the primary.

use std::time::Duration;

use super::drive_change::Session;
use super::execution::{Refusal, ShutdownMode};
use super::{Demotion, Engine, Fatal, IdleDetector, Mode, Next, Ports, Primary};
use crate::control::{Command, ErrorCode, OkBody, PendingCommand, PromoteMode, ReplyHandle};
use crate::disk::{OtherHolders, Storage, Writes};
use crate::guest::{Memory, Network, RunControl, Vm};
use crate::link::{Accept, LinkError};
use crate::release::{PeerOutdated, Promoted, Solo};
use crate::role::PeerCaller;
use crate::role::admission::{LocalIdentity, identify};
use crate::spec::{DriveAction, UserLimits};
use crate::support::report;
use crate::wire::RefuseCode;

const ALREADY_HAS_GUEST: &str = "this engine already has the guest";

impl<P: Ports> Primary<P> {
    /// Handles all queued connections and commands.
    pub(super) fn dispatch(&mut self, engine: &mut Engine<P>) -> Result<Option<Next<P>>, Fatal> {
        while let Some(caller) = engine.listener.caller() {
            if let Some(next) = self.handle_connection(engine, caller) {
                return Ok(Some(next));
            }
        }
        while let Ok(order) = engine.commands.try_recv() {
            if let Some(next) = self.execute(engine, order)? {
                return Ok(Some(next));
            }
        }
        Ok(None)
    }

    fn execute(
        &mut self,
        engine: &mut Engine<P>,
        PendingCommand { command, reply }: PendingCommand,
    ) -> Result<Option<Next<P>>, Fatal> {
        match command {
            Command::Demote {
                timeout_ms,
                swap_generation,
            } => self.demote(engine, timeout_ms, swap_generation, reply),
            Command::EnterSolo {
                generation,
                connections,
            } => self.enter_solo(engine, generation, connections, reply),
            Command::AdmitReplica { generation } => {
                if generation == self.guest.generation()
                    && let Some(initial_sync) = &mut self.initial_sync
                {
                    initial_sync.admit();
                }
                reply.ok(OkBody::Empty);
            }
            Command::AcceptGenerations { first, last } => {
                engine.accepted_generations = first..=last;
                reply.ok(OkBody::Empty);
            }
            Command::Outdate { .. } => reply.error(
                ErrorCode::WrongRole,
                "cannot outdate: this engine has the guest, not a replica",
            ),
            Command::TakeOverDisks { .. } if matches!(self.output.mode(), Mode::Parked) => {
                self.check_disks(reply);
            }
            Command::TakeOverDisks { .. } | Command::CheckDiskLocks {} => {
                reply.error(ErrorCode::WrongRole, ALREADY_HAS_GUEST);
            }
            // The control thread has started the merge already.
            Command::MergeJournal { .. } => reply.ok(OkBody::Empty),
            Command::Promote {
                mode, generation, ..
            } => self.unpark(engine, mode, generation, reply)?,
            Command::RestartStatistics {} => self.restart_statistics(engine, reply),
            Command::Configure { tuning } => {
                let configured = engine.configure(&tuning);
                self.guest.policy.retune(engine.tuning);
                self.capture.set_compression(engine.tuning.compression);
                self.capture.switch_references(engine, self.guest.disks());
                if let Some(initial_sync) = &mut self.initial_sync {
                    initial_sync.retune(engine.now());
                }
                self.publish_status(engine);
                reply.configured(configured);
            }
            Command::SetLimits { limits } => self.set_limits(engine, limits, reply),
            Command::SetLink { link } => engine.set_link(link, reply),
            Command::PressPowerButton {} => {
                let refusal = self.guest.shut_down(engine, ShutdownMode::Acpi)?;
                self.answer(engine, refusal, reply);
            }
            Command::AgentShutdown {} => {
                let refusal = self.guest.shut_down(engine, ShutdownMode::Agent)?;
                self.answer(engine, refusal, reply);
            }
            Command::RebootGuest { agent } => {
                let mode = if agent {
                    ShutdownMode::Agent
                } else {
                    ShutdownMode::Acpi
                };
                let refusal = self.guest.reboot(engine, mode)?;
                self.answer(engine, refusal, reply);
            }
            Command::ResetGuest {} => {
                let refusal = self.guest.request_reset();
                if refusal.is_none() {
                    self.reset_if_due(engine)?;
                }
                self.answer(engine, refusal, reply);
            }
            Command::EndGuest {} => {
                let refusal = self.guest.force_off(engine)?;
                self.answer(engine, refusal, reply);
            }
            Command::AvoidPeer {} => self.avoid_peer(engine, reply),
            Command::AcceptPeers {} => self.accept_peers(reply),
            Command::Announce {} => self.announce(reply),
            Command::Scrub { bytes_per_s } => self.start_scrub(engine, bytes_per_s, reply),
            Command::ResizeDisk { name, bytes } => self.resize_disk(engine, &name, bytes, reply),
            Command::WithdrawMedium { name } => self.withdraw_medium(engine, &name, reply),
            Command::ChangeMedium { name, path, force } => {
                self.change_drive(engine, (&name, DriveAction::for_medium(path), force), reply);
            }
            Command::Status {}
            | Command::Subscribe {}
            | Command::LogLevel { .. }
            | Command::SetJournalLimit { .. } => {
                unreachable!("the control thread answers it");
            }
            Command::CheckGuest {} => self.guest.check(reply)?,
            Command::Stop {} => {
                reply.ok(OkBody::Empty);
                engine.ports.prepare_exit();
                return Ok(Some(Next::Stopped));
            }
        }
        Ok(None)
    }

    /// Replies to a command that may have forced the guest off.
    fn answer(&mut self, engine: &mut Engine<P>, refusal: Refusal, reply: ReplyHandle) {
        self.finish_shutdown_if_solo(engine);
        match refusal {
            Some(why) => reply.error(ErrorCode::WrongRole, why),
            None => reply.ok(OkBody::Empty),
        }
    }

    /// Performs a reset that a command or a reboot has scheduled.
    pub(super) fn reset_if_due(&mut self, engine: &mut Engine<P>) -> Result<(), Fatal> {
        if self.guest.reset_if_due(engine)? {
            self.finish_shutdown_if_solo(engine);
            self.publish_status(engine);
        }
        Ok(())
    }

    fn restart_statistics(&self, engine: &mut Engine<P>, reply: ReplyHandle) {
        // Also refresh the published counters.
        engine.statistics.restart();
        engine.publish_statistics();
        self.publish_status(engine);
        reply.ok(OkBody::Empty);
    }

    fn resize_disk(&mut self, engine: &Engine<P>, name: &str, bytes: u64, reply: ReplyHandle) {
        if self.guest.disks().has_journal() {
            let why =
                "cannot resize a disk during a failover: wait until the failover journal is merged";
            return reply.error(ErrorCode::WrongRole, why);
        }
        self.change_drive(engine, (name, DriveAction::Resize { bytes }, false), reply);
    }

    fn withdraw_medium(&mut self, engine: &Engine<P>, name: &str, reply: ReplyHandle) {
        if self.is_protected() {
            let why = "the guest has a replica with this medium: use kemari media";
            return reply.error(ErrorCode::WrongRole, why);
        }
        self.change_drive(engine, (name, DriveAction::Withdraw, true), reply);
    }

    fn change_drive(
        &mut self,
        engine: &Engine<P>,
        request: (&str, DriveAction, bool),
        reply: ReplyHandle,
    ) {
        let is_protected = self.is_protected();
        let session = Session::of(engine, &self.guest, &self.output, &self.peer, is_protected);
        (self.drive_changes).begin(&mut self.guest.vm, session, request, engine.now(), reply);
    }

    /// Closes the link to a slow secondary. See `peer/avoidance.rs`.
    fn avoid_peer(&mut self, engine: &mut Engine<P>, reply: ReplyHandle) {
        if !self.may_replace_link() || self.drive_changes.is_active() {
            let why = "the guest has no replica, or needs it for an operation in progress";
            return reply.error(ErrorCode::WrongRole, why);
        }
        self.peer.avoid(engine.now());
        self.peer.abandon_dial();
        self.close_link(engine, None);
        self.publish_status(engine);
        reply.ok(OkBody::Empty);
    }

    fn start_scrub(&mut self, engine: &Engine<P>, bytes_per_s: u64, reply: ReplyHandle) {
        if !self.may_scrub() {
            let why = "the guest has no replica whose RAM can be compared: see kemari status";
            return reply.error(ErrorCode::WrongRole, why);
        }
        self.scrub.command(bytes_per_s, engine.now());
        self.publish_status(engine);
        reply.ok(OkBody::Empty);
    }

    fn accept_peers(&mut self, reply: ReplyHandle) {
        self.peer.stop_avoiding();
        reply.ok(OkBody::Empty);
    }

    fn announce(&mut self, reply: ReplyHandle) {
        match self.guest.vm.announce() {
            Ok(()) => reply.ok(OkBody::Empty),
            Err(error) => reply.error(ErrorCode::GuestBroken, report::chain(&error)),
        }
    }

    /// A parked guest has no pending writes. Only checks that the disks can be opened; promote reopens them.
    fn check_disks(&self, reply: ReplyHandle) {
        if self.guest.disks().has_journal() {
            return reply.ok(OkBody::Empty);
        }
        match self.open_disks() {
            Ok(()) => {
                self.guest.disks().close();
                reply.ok(OkBody::Empty);
            }
            Err(why) => reply.error(ErrorCode::DiskUnavailable, why),
        }
    }

    fn set_limits(&mut self, engine: &mut Engine<P>, limits: UserLimits, reply: ReplyHandle) {
        engine.set_limits(&self.guest.vm, limits, reply);
        self.guest.policy.set_bounds(engine.spec.epoch_bounds());
        self.idle = IdleDetector::of(&engine.spec, engine.now());
        self.output.resize_buffer(engine.spec.limits.hold_bytes);
    }

    /// Handles a connection from another primary. Only a parked guest yields, and only to a newer generation of the
    /// same VM.
    fn handle_connection(&mut self, engine: &Engine<P>, caller: PeerCaller<P>) -> Option<Next<P>> {
        let local = LocalIdentity::of(&engine.spec, &self.guest.fingerprint, self.guest.vm.cpu());
        let (ours, theirs) = (self.guest.generation(), caller.hello.generation);
        let (code, message) = match identify(&local, &caller.hello) {
            Ok(()) if matches!(self.output.mode(), Mode::Parked) && theirs > ours => {
                tracing::info!(
                    theirs,
                    ours,
                    "the peer runs a newer generation; discarding the parked guest"
                );
                return Some(Next::Secondary(Some(caller)));
            }
            Ok(()) => {
                let message = format!("{} holds the guest in generation {ours}", engine.spec.node);
                (RefuseCode::Role, message)
            }
            Err(refusal) => refusal,
        };
        self.refusals.refuse(engine, caller, code, message);
        None
    }

    fn demote(
        &mut self,
        engine: &Engine<P>,
        timeout_ms: u64,
        swap_generation: Option<u64>,
        reply: ReplyHandle,
    ) {
        if matches!(self.output.mode(), Mode::Parked) {
            reply.demoted(crate::control::DemoteOutcome::Parked);
            return;
        }
        let deadline = engine.now() + Duration::from_millis(timeout_ms);
        self.guest.lifecycle.request_demotion();
        // A slow node is better than none.
        self.peer.stop_avoiding();
        match &mut self.demotion {
            // The supervisor that sent the first command may have died.
            Some(demotion) => demotion.supersede(reply, deadline),
            None => self.demotion = Some(Demotion::new(reply, deadline, swap_generation)),
        }
    }

    fn enter_solo(
        &mut self,
        engine: &mut Engine<P>,
        generation: u64,
        connections: Option<u64>,
        reply: ReplyHandle,
    ) {
        let proof = match connections {
            // Reject the confirmation if the peer is responsive or may have accepted a switchover.
            Some(proven)
                if (self.peer.link().is_none() || self.peer.is_silent()) && !self.is_offered() =>
            {
                PeerOutdated::from_proof(proven, engine.connections(), self.guest.generation())
            }
            Some(_) => None,
            None => self.peer.outdated(),
        };
        let (Mode::Replicated, Some(proof)) = (self.output.mode(), proof) else {
            let message = format!(
                "cannot run unprotected: the replica of generation {} on {} is not confirmed outdated",
                self.guest.generation(),
                self.peer.name()
            );
            return reply.error(ErrorCode::PeerNotOutdated, message);
        };
        match Solo::peer_outdated(proof, generation) {
            Ok(permit) => {
                self.close_link(engine, Some(&LinkError::Gone));
                self.peer.clear_outdated();
                // A secondary that has sent an outdate notice is stopping, so its RAM is gone.
                if connections.is_none() || !self.guest.vm.tracks_without_full_capture() {
                    self.peer.forget_replica();
                }
                let (outdated, acked_epoch) = (self.guest.generation(), self.output.acked_epoch());
                self.peer.keep_base(outdated, acked_epoch, engine.now());
                self.guest.begin_generation(generation);
                self.output.continue_from(0);
                let progress = self.output.enter_solo(engine, self.guest.disks(), permit);
                self.apply(engine, progress);
                self.publish_status(engine);
                reply.ok(OkBody::Empty);
            }
            Err(proof) => {
                let message = format!(
                    "generation {generation} is not above the current generation {}",
                    proof.generation()
                );
                reply.error(ErrorCode::StaleGeneration, message);
            }
        }
    }

    /// Reopens the disks of a parked guest that no other node has resumed. Disks with a failover journal have stayed open.
    fn open_disks(&self) -> Result<(), String> {
        if self.guest.disks().has_journal() {
            return Ok(());
        }
        let opened = (self.guest.disks()).take_over(&Writes::default(), OtherHolders::Closed);
        opened.map_err(|error| report::chain(&error))
    }

    fn unpark(
        &mut self,
        engine: &mut Engine<P>,
        mode: PromoteMode,
        generation: u64,
        reply: ReplyHandle,
    ) -> Result<(), Fatal> {
        if !matches!(self.output.mode(), Mode::Parked) || mode != PromoteMode::Hot {
            reply.error(ErrorCode::WrongRole, ALREADY_HAS_GUEST);
        } else if generation <= self.guest.generation() {
            let message = format!(
                "generation {generation} is not above the parked guest's generation {}",
                self.guest.generation()
            );
            reply.error(ErrorCode::StaleGeneration, message);
        } else if let Err(why) = self.open_disks() {
            reply.error(ErrorCode::DiskUnavailable, why);
        } else {
            self.guest.begin_generation(generation);
            self.output.continue_from(0);
            self.guest.lifecycle.unpark();
            self.output
                .unpark(Solo::promoted(Promoted::ordered(generation)));
            if self.guest.lifecycle.crash().is_none() {
                self.guest.vm.resume()?;
            }
            self.publish_status(engine);
            reply.promoted(PromoteMode::Hot);
        }
        Ok(())
    }
}
