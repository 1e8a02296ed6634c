//! Reboots and resets that the operator requests. The guest stays protected.
//!
//! A reboot is a shutdown request that is followed by a reset instead of the end of the guest. The request is not
//! replicated: on another node the guest powers off, and Pacemaker boots it again.

use super::shutdown::{NOT_RUNNING, ShutdownMode};
use crate::control::{ErrorCode, OkBody, ReplyHandle};
use crate::guest::{Devices, RunControl};
use crate::role::primary::{Engine, Fatal, Ports, Primary, alive};

impl<P: Ports> Primary<P> {
    pub(in crate::role::primary) fn reboot_guest(
        &mut self,
        engine: &mut Engine<P>,
        mode: ShutdownMode,
        reply: ReplyHandle,
    ) -> Result<(), Fatal> {
        let crashed = "the guest has crashed and cannot shut down; run kemari reset instead";
        if let Some(why) = self
            .why_no_restart()
            .or(self.lifecycle.crash().map(|_| crashed))
        {
            reply.error(ErrorCode::WrongRole, why);
            return Ok(());
        }
        tracing::info!("rebooting the guest at the operator's request");
        self.lifecycle.request_reboot();
        self.request_shutdown(engine, mode)?;
        reply.ok(OkBody::Empty);
        Ok(())
    }

    pub(in crate::role::primary) fn reset_guest(
        &mut self,
        engine: &mut Engine<P>,
        reply: ReplyHandle,
    ) -> Result<(), Fatal> {
        // QEMU completes all disk requests before it stops the guest.
        let stalled = "the guest's disks are full or unresponsive; repair the storage first";
        let is_stalled = self.are_disks_stalled();
        if let Some(why) = self.why_no_restart().or(is_stalled.then_some(stalled)) {
            reply.error(ErrorCode::WrongRole, why);
            return Ok(());
        }
        tracing::info!("resetting the guest at the operator's request");
        self.lifecycle.schedule_reset();
        self.reset_if_due(engine)?;
        reply.ok(OkBody::Empty);
        Ok(())
    }

    fn why_no_restart(&self) -> Option<&'static str> {
        if self.has_left() {
            Some(NOT_RUNNING)
        } else if self.lifecycle.is_shutting_down() {
            Some("the cluster is shutting the guest down; wait for it, or set force_stop=true")
        } else if self.demotion.is_some() {
            Some("a switchover is in progress; repeat the command when it has finished")
        } else {
            None
        }
    }

    /// Handles a power-off. The event may be read during a checkpoint, so the reset runs in a separate step.
    pub(in crate::role::primary) fn note_power_off(&mut self) {
        if self.lifecycle.is_rebooting() && self.why_no_restart().is_none() {
            self.lifecycle.schedule_reset();
        } else {
            tracing::info!(generation = self.generation, "the guest powered itself off");
            self.lifecycle.cancel_reboot();
            self.lifecycle.power_off();
        }
    }

    pub(in crate::role::primary) fn reset_if_due(
        &mut self,
        engine: &mut Engine<P>,
    ) -> Result<(), Fatal> {
        if !self.lifecycle.is_reset_due() {
            return Ok(());
        }
        self.guest.pause()?;
        // A power-off or a crash just before the pause must not affect the next boot.
        self.handle_events(engine);
        self.pause_timer.cancel();
        self.lifecycle.complete_reset();
        self.guest.reset()?;
        self.resume_guest(engine)?;
        self.finish_shutdown_if_solo(engine);
        self.publish_status(engine);
        Ok(())
    }

    /// Completes a reset on a hypervisor that needs a new machine for it.
    pub(in crate::role::primary) fn restart_if_due(
        &mut self,
        engine: &mut Engine<P>,
    ) -> Result<(), Fatal> {
        // Heartbeats cannot overtake queued data, and the secondary would time out without them.
        if !self.guest.needs_restart()
            || self.lifecycle.is_halted()
            || (self.peer.link().is_some() && !self.peer.is_idle())
        {
            return Ok(());
        }
        self.drain_outputs(engine)?;
        (self.guest).restart(&mut alive(engine, self.peer.sender()))?;
        self.guest.start_vnc();
        engine.publish_guest(&self.guest);
        Ok(())
    }
}
