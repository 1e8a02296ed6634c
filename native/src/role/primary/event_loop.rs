//! The primary's event loop.

use std::time::Instant;

use super::initial_sync::InitialSync;
use super::pause::EpochBound;
use super::{Engine, Fatal, Mode, Next, Ports, Primary, Ready};
use crate::disk::{ServedRole, Storage};
use crate::guest::{Devices, RunControl};
use crate::limits::HEARTBEAT;
use crate::role::{Interests, RoleServices, Runtime};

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
                engine.ports.kill(&self.guest);
                engine.ports.drop_in_background(self);
                return Ok(next);
            }
            Ok(next) => return Ok(next),
            // An I/O error is often seen before the VM's exit. Prefer the exit reason, which is more informative.
            Err(Fatal::Guest(error)) if engine.ports.has_exited(&self.guest, &error) => {
                self.guest.exit_error().into()
            }
            Err(fatal) => fatal,
        };
        engine.ports.prepare_exit();
        engine.failed_guest = Some(Box::new(self));
        Err(fatal)
    }

    fn event_loop(&mut self, engine: &mut Engine<P>) -> Result<Next<P>, Fatal> {
        let mut services =
            (engine.ports).start_services(&engine.spec, &self.guest, ServedRole::Primary);
        loop {
            self.update_agent(engine)?;
            let ready = self.wait(engine)?;
            if let Some(next) = self.step(engine, ready)? {
                return Ok(next);
            }
            let commits = engine.statistics.checkpoints() + self.comparison.matched_packets();
            services.tune_cpus(&engine.spec, &self.guest, commits);
        }
    }

    /// Keeps the guest agent socket open while the guest runs here, and falls back to ACPI if a shutdown through the agent
    /// fails.
    fn update_agent(&mut self, engine: &Engine<P>) -> Result<(), Fatal> {
        if matches!(self.output.mode(), Mode::Parked | Mode::Ended)
            || self.forwarding_until.is_some()
        {
            engine.ports.close_agent();
        } else if !self.lifecycle.is_halted()
            && let Some(failure) = engine.ports.open_agent()
        {
            tracing::warn!("{failure}; pressing the ACPI power button");
            self.guest.press_power_button()?;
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
            agent_input: !self.lifecycle.is_halted(),
        };
        let timeout = self.next_deadline(now).saturating_duration_since(now);
        (engine.ports).wait_as_primary(&self.guest, link, &engine.egress, interests, timeout)
    }
}

impl<P: Ports> Primary<P> {
    /// The earliest time at which the event loop has work without an event.
    pub(crate) fn next_deadline(&self, now: Instant) -> Instant {
        if self.peer.has_failed() {
            return now;
        }
        let mut deadline = now + HEARTBEAT;
        if let Some(due) = self.ingress.next_poll(now) {
            deadline = deadline.min(due);
        }
        if !self.output.is_writing_back()
            && !self.guest.disks().are_failing()
            && self.peer.is_idle()
            && let Some(next) =
                (self.initial_sync.as_ref()).and_then(|initial_sync| initial_sync.next(now))
            && !self.guest.delays_save()
        {
            deadline = deadline.min(next);
        }
        if let Some(due) = self
            .initial_sync
            .as_ref()
            .and_then(InitialSync::throttle_due)
        {
            deadline = deadline.min(due);
        }
        if let Some(due) = self.checkpoint_due() {
            deadline = deadline.min(due);
        }
        if let Some(due) = self.comparison.deadline() {
            deadline = deadline.min(due);
        }
        if let Some(bound) = self.epoch_bound() {
            let age = match bound {
                EpochBound::Checkpoint if !self.guest.delays_save() => self.policy.full_at(),
                EpochBound::Checkpoint | EpochBound::Link => None,
            };
            let bounds = [self.scan_due(), age];
            deadline = bounds.into_iter().flatten().fold(deadline, Instant::min);
        }
        // A demotion cannot advance until the disk write-back completes.
        if let Some(demotion) = &self.demotion
            && !matches!(self.output.mode(), Mode::EnteringSolo(_))
        {
            deadline = deadline.min(demotion.due());
        }
        if let Some(link) = self.peer.link() {
            deadline = deadline.min(link.next_check());
        }
        deadline
    }
}
