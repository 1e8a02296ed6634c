//! Reboots and resets that the operator requests. QEMU keeps running, so checkpoints continue.
//!
//! A reboot is a shutdown request that is followed by a reset instead of the end of the guest. The request is not
//! replicated: on another node the guest powers off, and Pacemaker boots it again.

use super::commands::ShutdownMode;
use super::{Engine, Fatal, Mode, Ports, Primary};
use crate::control::{ErrorCode, OkBody, ReplyHandle};
use crate::guest::RunControl;

/// The progress of a reboot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reboot {
    /// The guest was asked to shut down.
    Requested,
    /// The guest is off, and QEMU refuses to resume it before a reset.
    ResetDue,
}

impl<P: Ports> Primary<P> {
    pub(super) fn reboot_guest(
        &mut self,
        engine: &mut Engine<P>,
        mode: ShutdownMode,
        reply: ReplyHandle,
    ) -> Result<(), Fatal> {
        let crashed = "the guest has crashed and cannot shut down; run kemari reset instead";
        if let Some(why) = self.why_no_restart().or(self.crash.map(|_| crashed)) {
            reply.error(ErrorCode::WrongRole, why);
            return Ok(());
        }
        tracing::info!("rebooting the guest at the operator's request");
        self.reboot.get_or_insert(Reboot::Requested);
        self.request_shutdown(engine, mode)?;
        reply.ok(OkBody::Empty);
        Ok(())
    }

    pub(super) fn reset_guest(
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
        self.reboot = Some(Reboot::ResetDue);
        self.reset_if_due(engine)?;
        reply.ok(OkBody::Empty);
        Ok(())
    }

    fn why_no_restart(&self) -> Option<&'static str> {
        if self.halt.is_some() || matches!(self.output.mode(), Mode::Parked | Mode::Ended) {
            Some("the guest is no longer running on this node")
        } else if self.pause_reasons.is_shutting_down() {
            Some("the cluster is shutting the guest down; wait for it, or set force_stop=true")
        } else if self.demotion.is_some() {
            Some("a switchover is in progress; repeat the command when it has finished")
        } else {
            None
        }
    }

    /// Handles a power-off. The event may be read during a checkpoint, so the reset runs in a separate step.
    pub(super) fn note_power_off(&mut self, engine: &mut Engine<P>) {
        if self.reboot.is_some() && self.why_no_restart().is_none() {
            self.reboot = Some(Reboot::ResetDue);
        } else {
            tracing::info!(generation = self.generation, "the guest powered itself off");
            self.reboot = None;
            self.guest_ended(engine);
        }
    }

    pub(super) fn reset_if_due(&mut self, engine: &mut Engine<P>) -> Result<(), Fatal> {
        if self.reboot != Some(Reboot::ResetDue) || self.halt.is_some() {
            return Ok(());
        }
        self.guest.pause()?;
        // A power-off or a crash just before the pause must not affect the next boot.
        self.handle_events(engine);
        (self.pause, self.reboot, self.crash) = (None, None, None);
        self.guest.reset()?;
        self.resume_guest(engine)?;
        self.publish_status(engine);
        Ok(())
    }
}
