//! The primary's event loop. [`Primary::step`] shows the order of events.

use std::time::Instant;

use super::switchover::demotion::Action;
use super::switchover::forwarding::forward;
use super::{Engine, Failure, Fatal, Mode, Next, Ports, Primary};
use crate::control::{DemoteOutcome, State};
use crate::disk::{ServedRole, Storage};
use crate::guest::{Memory, RunControl};
use crate::limits::FORWARD_TIMEOUT;
use crate::role::{Interests, Ready, RoleServices, Runtime};
use crate::wire::ControlKind;

impl<P: Ports> Primary<P> {
    /// Runs one iteration of the event loop. Returns the next role if the primary role has ended.
    ///
    /// # Errors
    /// [`Fatal`] if the guest is lost.
    pub fn step(&mut self, engine: &mut Engine<P>, ready: Ready) -> Result<Option<Next<P>>, Fatal> {
        engine.shared_status.beat();
        if let Some(until) = self.forwarding_until {
            let (guest, staged) = (&mut self.guest, self.capture.staged());
            let continues = engine.now() < until
                && !ready.commands
                && forward(engine, guest, &self.output, &mut self.peer, staged);
            return Ok((!continues).then_some(Next::Secondary(None)));
        }
        engine.egress.set_active(true);

        // The secondary and the disks.
        if ready.link {
            self.serve_link(engine);
        }
        self.poll_write_back(engine)?;
        self.attempt(engine, Self::check_test_restore)?;
        // Check the timeouts after reading the link, so that a queued ack does not count as overdue.
        self.maintain_link(engine)?;

        // The guest.
        if ready.guest {
            self.output.read(engine, &mut self.guest)?;
        }
        if ready.inbound || self.ingress.is_blocked() {
            self.attempt(engine, Self::deliver_inputs)?;
        }
        self.serve_guest(engine, ready)?;

        // The supervisor.
        if ready.commands {
            if let Some(next) = self.dispatch(engine)? {
                return Ok(Some(next));
            }
            self.enforce_error_policy(engine)?;
        }
        self.attempt(engine, Self::advance_drive_change)?;

        // Replication.
        self.attempt(engine, Self::measure_epoch)?;
        self.enforce_limits(engine)?;
        self.attempt(engine, Self::advance_initial_sync)?;
        self.advance_comparison(engine);
        self.settle(engine, Ok(()))?;
        if self.is_checkpoint_due(engine) {
            // Mirror the queued inbound packets now. Otherwise they would wait for the end of the pause.
            self.attempt(engine, Self::deliver_inputs)?;
        }
        if self.is_checkpoint_due(engine) {
            self.attempt(engine, Self::checkpoint)?;
            // The checkpoint may have read ahead, and no event announces those frames.
            if self
                .peer
                .link()
                .is_some_and(|link| link.reader.peek().next().is_some())
            {
                self.serve_link(engine);
            }
        }
        if !self.guest.lifecycle.is_halted() {
            self.checkpoints().request_reads(engine);
            self.checkpoints().send_early_writes();
            self.settle(engine, Ok(()))?;
        }
        // The request follows the checkpoint, so that the secondary sends its ack first.
        if self.scrub_due().is_some_and(|due| engine.now() >= due) {
            self.scrub
                .request(engine, &mut self.peer, self.guest.generation());
            self.peer.flush(self.capture.staged());
            self.settle(engine, Ok(()))?;
        }
        // Lift the throttle if the initial sync ended in this iteration.
        let mut reasons = self.guest.reasons();
        reasons.for_throttle = self.throttles(engine.now());
        self.guest.reconcile(engine, reasons)?;

        // The end of the guest on this host.
        self.announce_power_off();
        debug_assert!(
            !self.output.is_solo() || self.output.buffer().packets() == 0,
            "the output buffer must be empty in solo mode"
        );
        debug_assert_eq!(self.demotion.is_some(), self.guest.lifecycle.is_demoting());
        if let Some(next) = self.advance_demotion(engine)? {
            return Ok(Some(next));
        }
        debug_assert!(!self.peer.has_failed() || self.forwarding_until.is_some());
        self.publish_if_due(engine);
        Ok(None)
    }

    /// Runs `work`, which may write to the link or fail. The link ends only after it has returned.
    fn attempt(
        &mut self,
        engine: &mut Engine<P>,
        work: impl FnOnce(&mut Self, &mut Engine<P>) -> Result<(), Failure>,
    ) -> Result<(), Fatal> {
        let outcome = work(self, engine);
        self.settle(engine, outcome)
    }

    /// Checks the write-back and releases the output that was waiting for it.
    fn poll_write_back(&mut self, engine: &mut Engine<P>) -> Result<(), Fatal> {
        let is_entering_solo = matches!(self.output.mode(), Mode::EnteringSolo(_));
        let may_fail = self.disk_health.is_probing() || self.guest.disks().is_locked();
        if self.output.is_writing_back() || is_entering_solo || may_fail {
            let can_take_over = self.has_promotable_replica();
            (self.disk_health).check_write_back(engine, self.guest.disks(), can_take_over)?;
            self.release_if_durable(engine);
        }
        Ok(())
    }

    /// Fails if the secondary has rejected the initial sync, or the test restore has timed out.
    fn check_test_restore(&mut self, engine: &mut Engine<P>) -> Result<(), Failure> {
        let timeout = || (self.initial_sync.as_ref()?).test_restore_timeout(engine.now());
        let rejection = self.sync_rejection.take();
        let Some((why, code)) = rejection.or_else(|| Some((timeout()?, None))) else {
            return Ok(());
        };
        let node = self.peer.name();
        let why = format!("{node} cannot host a replica: {why}");
        Err(Failure::Sync(why, code.map(|code| code.on(node))))
    }

    fn deliver_inputs(&mut self, engine: &mut Engine<P>) -> Result<(), Failure> {
        let has_replica = self.has_replica();
        let (guest, peer, comparison) = (&mut self.guest, &mut self.peer, &mut self.comparison);
        (self.ingress).deliver(engine, guest, &self.output, peer, comparison, has_replica)?;
        peer.flush(self.capture.staged());
        Ok(())
    }

    /// Handles the guest's events, and performs the power-off or reset that they call for.
    fn serve_guest(&mut self, engine: &mut Engine<P>, ready: Ready) -> Result<(), Fatal> {
        if ready.guest_exited {
            return Err(self.guest.vm.exit_error().into());
        }
        if ready.guest_events {
            self.guest.vm.pump_events()?;
        }
        self.guest.handle_events(engine);
        if self.guest.handle_crash(engine)? {
            self.publish_status(engine);
        }
        self.finish_shutdown_if_solo(engine);
        self.reset_if_due(engine)?;
        // Heartbeats cannot overtake queued data, and the secondary would time out without them.
        let is_link_busy = self.peer.link().is_some() && !self.peer.is_idle();
        if self.guest.vm.needs_restart() && !self.guest.lifecycle.is_halted() && !is_link_busy {
            self.output.drain(engine, &mut self.guest)?;
            self.guest.restart(engine, &mut self.peer.alive(engine))?;
        }
        Ok(())
    }

    fn enforce_error_policy(&mut self, engine: &mut Engine<P>) -> Result<(), Fatal> {
        if self.guest.disks().wants_pause() && !self.guest.lifecycle.is_halted() {
            self.disk_health.publish(engine, self.guest.disks());
            self.guest.wait_for_disks(engine)?;
            self.finish_shutdown_if_solo(engine);
        }
        Ok(())
    }

    fn advance_drive_change(&mut self, engine: &mut Engine<P>) -> Result<(), Failure> {
        let is_protected = self.is_protected();
        let (guest, peer, staged) = (&mut self.guest, &mut self.peer, self.capture.staged());
        (self.drive_changes).advance(engine, guest, &self.output, peer, staged, is_protected)?;
        Ok(())
    }

    fn measure_epoch(&mut self, engine: &mut Engine<P>) -> Result<(), Failure> {
        let (bound, min_age) = (self.epoch_bound(), self.comparison.min_age());
        self.checkpoints().measure(engine, bound, min_age)
    }

    /// Pauses or resumes the guest as the limits require.
    fn enforce_limits(&mut self, engine: &Engine<P>) -> Result<(), Fatal> {
        let (now, lifecycle) = (engine.now(), &self.guest.lifecycle);
        let is_frozen = !lifecycle.is_halted() && self.state().1 == State::Frozen;
        self.frozen_since = is_frozen.then(|| self.frozen_since.unwrap_or(now));
        if lifecycle.is_shutting_down() {
            let is_exempt = lifecycle.is_exempt_from_limits(self.peer.link().is_some());
            self.guest.disks().set_unbounded(is_exempt);
        }
        let for_throttle = self.throttles(now);
        let mut reasons = self.pause_reasons(engine, now, for_throttle);
        reasons.for_memory = !self.may_buffer_more(engine);
        let (change, pages) = (
            (self.guest.reasons(), reasons),
            self.capture.pending().count(),
        );
        (self.pause_log).note(engine, change, &self.output, &self.peer, pages);
        Ok(self.guest.reconcile(engine, reasons)?)
    }

    /// Whether the node has room for more packets and disk writes, and for the send queue's copy of them all.
    fn may_buffer_more(&mut self, engine: &Engine<P>) -> bool {
        let bytes = self.output.buffer().bytes() + self.guest.disks().buffered_bytes();
        let has_room = |step_bytes| engine.ports.has_memory(step_bytes + bytes);
        self.buffer_growth.allows(bytes, engine.now(), has_room) || !self.output.is_replicated()
    }

    /// Whether the initial sync pauses the guest at `now`.
    fn throttles(&mut self, now: Instant) -> bool {
        (self.initial_sync.as_mut()).is_some_and(|sync| sync.throttles(now))
            && !self.guest.disks().are_failing()
    }

    /// Continues the initial sync. After its last round, takes the first checkpoint.
    fn advance_initial_sync(&mut self, engine: &mut Engine<P>) -> Result<(), Failure> {
        let Some(mut sync) = self.initial_sync.take() else {
            return Ok(());
        };
        let is_leaving = self.is_leaving();
        match sync.advance(engine, &mut self.checkpoints()) {
            Ok(Some(stopping_for)) => {
                (self.checkpoints()).take_first(engine, stopping_for, is_leaving)
            }
            unfinished => {
                self.initial_sync = Some(sync);
                unfinished.map(drop)
            }
        }
    }

    fn advance_comparison(&mut self, engine: &Engine<P>) {
        let may_compare = self.may_compare(engine);
        let (peer, staged) = (&mut self.peer, self.capture.staged());
        (self.comparison).advance(engine, &self.guest, &self.output, peer, staged, may_compare);
    }

    /// Takes a checkpoint. In compare mode, the follower then runs from it.
    fn checkpoint(&mut self, engine: &mut Engine<P>) -> Result<(), Failure> {
        let next_run = self.comparison.end_run(engine, &self.guest, &self.output);
        let is_leaving = self.is_leaving();
        self.checkpoints().take(engine, is_leaving)?;
        // The guest can postpone a checkpoint.
        if let Some(next) = next_run.filter(|next| self.output.next_epoch() > next.epoch)
            && self.may_compare(engine)
        {
            let staged = self.capture.staged();
            (self.comparison).follow(engine, &self.guest, &mut self.peer, staged, next);
        }
        Ok(())
    }

    /// Notifies the secondary of the power-off once the final output is released.
    fn announce_power_off(&mut self) {
        if self.guest.lifecycle.is_over() && self.is_ready_for_checkpoint() {
            let (generation, epoch) = (self.guest.generation(), self.output.acked_epoch());
            self.peer.queue(ControlKind::End, generation, epoch, &[]);
            self.guest.lifecycle.announce_power_off();
        }
    }

    /// Advances the demotion. Returns the next role once the guest has left this host.
    fn advance_demotion(&mut self, engine: &mut Engine<P>) -> Result<Option<Next<P>>, Fatal> {
        let Some(mut demotion) = self.demotion.take() else {
            return Ok(None);
        };
        // A drive change replaces the target's QEMU, which would end its dirty tracking.
        let may_start = self.output.is_replicated()
            && self.peer.is_confirmed()
            && !self.drive_changes.is_active();
        let (guest, output, staging) = (&self.guest, &self.output, self.capture.staging());
        demotion.prepare(
            engine,
            guest,
            output,
            &mut self.peer,
            staging.body(),
            may_start,
        );
        // A connection that is still being opened would reach the target after the offer.
        let may_offer = guest.lifecycle.is_final_released()
            && self.is_ready_for_checkpoint()
            && !self.peer.is_dialing();
        let peer = &mut self.peer;
        match demotion.decide(engine, output, peer, may_offer) {
            Action::Wait => {}
            Action::Offer => {
                demotion.offer(guest, output, peer);
                peer.flush(staging.body());
            }
            Action::CloseLink => {
                self.demotion = Some(demotion);
                self.close_link(engine, None);
                return self.advance_demotion(engine);
            }
            Action::HandOver => {
                debug_assert!(!peer.is_dialing());
                let retained =
                    demotion.hand_over(engine, guest, output, peer, staging.device_state());
                self.forwarding_until = retained.is_none().then(|| engine.now() + FORWARD_TIMEOUT);
                return Ok(retained.map(|retained| Next::Replica(Box::new(retained))));
            }
            Action::Park => {
                self.demotion = Some(demotion);
                return self.park(engine).map(|()| None);
            }
            Action::Discard => {
                demotion.discard(engine, guest, output);
                return Ok(Some(Next::Secondary(None)));
            }
        }
        self.demotion = Some(demotion);
        self.settle(engine, Ok(()))?;
        Ok(None)
    }

    /// Pauses the guest when no peer can take it, unless it has just powered off.
    fn park(&mut self, engine: &mut Engine<P>) -> Result<(), Fatal> {
        self.guest.vm.pause()?;
        self.guest.handle_events(engine);
        self.finish_shutdown_if_solo(engine);
        if matches!(self.output.mode(), Mode::Ended) {
            return Ok(());
        }
        self.output.drain(engine, &mut self.guest)?;
        self.close_link(engine, None);
        // A failover journal stays open, because the guest needs it and its merge goes on.
        if !self.guest.disks().has_journal() {
            self.guest.disks().close();
        }
        self.guest.lifecycle.park();
        self.output.park();
        self.publish_status(engine);
        if let Some(demotion) = self.demotion.take() {
            demotion.reply.demoted(DemoteOutcome::Parked);
        }
        Ok(())
    }
}

impl<P: Runtime> Primary<P> {
    /// Runs until demoted or stopped.
    ///
    /// # Errors
    /// [`Fatal`] if the guest is lost.
    pub fn run(mut self, engine: &mut Engine<P>) -> Result<Next<P>, Fatal>
    where
        Self: Send,
    {
        let outcome = self.event_loop(engine);
        engine.ports.close_agent();
        engine.handle_memory();
        let fatal = match outcome {
            Ok(next @ Next::Replica(_)) => {
                // QEMU takes about 100 ms to exit. Reap it in the background, because the new primary is waiting for
                // this replica.
                engine.ports.kill(&mut self.guest.vm);
                engine.ports.drop_in_background(self);
                return Ok(next);
            }
            Ok(next) => return Ok(next),
            // An I/O error is often seen before the VM's exit. Prefer the exit reason, which is more informative.
            Err(fatal) if engine.ports.has_exited(&self.guest.vm, &fatal) => {
                self.guest.vm.exit_error().into()
            }
            Err(fatal) => fatal,
        };
        engine.ports.prepare_exit();
        engine.failed_guest = Some(Box::new(self));
        Err(fatal)
    }

    fn event_loop(&mut self, engine: &mut Engine<P>) -> Result<Next<P>, Fatal> {
        let mut services =
            (engine.ports).start_services(&engine.spec, &self.guest.vm, ServedRole::Primary);
        loop {
            self.update_agent(engine)?;
            let ready = self.wait(engine)?;
            if let Some(next) = self.step(engine, ready)? {
                return Ok(next);
            }
            let commits = engine.statistics.checkpoints() + self.comparison.matched_packets();
            services.tune_cpus(&engine.spec, &self.guest.vm, commits);
            services.release_memory_if_quiet(|| self.release_unused());
        }
    }

    fn release_unused(&mut self) {
        self.guest.vm.release_unused();
        self.output.release_unused();
        self.capture.release_unused();
        if let Some(link) = self.peer.sender() {
            link.outgoing.release_unused();
        }
    }

    /// Keeps the guest agent socket open while the guest runs here, and falls back to ACPI if a shutdown through the agent
    /// fails.
    fn update_agent(&mut self, engine: &Engine<P>) -> Result<(), Fatal> {
        if matches!(self.output.mode(), Mode::Parked | Mode::Ended)
            || self.forwarding_until.is_some()
        {
            engine.ports.close_agent();
        } else if !self.guest.lifecycle.is_halted()
            && let Some(failure) = engine.ports.open_agent()
        {
            tracing::warn!("{failure}; pressing the ACPI power button");
            self.guest.vm.press_power_button()?;
        }
        Ok(())
    }

    /// Waits for an event or the next deadline.
    fn wait(&self, engine: &Engine<P>) -> Result<Ready, Fatal> {
        let (link, now) = (self.peer.link(), engine.now());
        if let Some(until) = self.forwarding_until {
            let until = link.map_or(until, |link| until.min(link.next_check()));
            let timeout = until.saturating_duration_since(now);
            return (engine.ports).wait_as_forwarder(link, &engine.egress, timeout);
        }
        let interests = Interests {
            // While the output buffer is full, packets stay in the guest's socket.
            output: !self.output.buffer().is_full(),
            inbound: !self.ingress.is_blocked(),
            // A halted guest receives no input, because QEMU would write it to guest RAM.
            agent_input: !self.guest.lifecycle.is_halted(),
        };
        let timeout = self.next_deadline(now).saturating_duration_since(now);
        (engine.ports).wait_as_primary(&self.guest.vm, link, &engine.egress, interests, timeout)
    }
}
