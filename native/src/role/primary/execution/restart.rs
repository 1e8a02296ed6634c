//! Reboots and resets that the operator requests. The guest stays protected.
//!
//! A reboot is a shutdown request that is followed by a reset instead of the end of the guest. The request is not
//! replicated: on another node the guest powers off, and Pacemaker boots it again.

use super::Execution;
use super::shutdown::{NOT_RUNNING, Refusal, ShutdownMode};
use crate::disk::Storage;
use crate::guest::{Devices, RunControl};
use crate::role::primary::{Engine, Fatal, Ports};

impl<P: Ports> Execution<P> {
    pub fn reboot(&mut self, engine: &Engine<P>, mode: ShutdownMode) -> Result<Refusal, Fatal> {
        let crashed = "the guest has crashed and cannot shut down; run kemari reset instead";
        let refusal = (self.why_no_restart()).or(self.lifecycle.crash().map(|_| crashed));
        if refusal.is_none() {
            tracing::info!("rebooting the guest at the operator's request");
            self.lifecycle.request_reboot();
            self.request_shutdown(engine, mode)?;
        }
        Ok(refusal)
    }

    /// Schedules a reset for [`Self::reset_if_due`].
    pub fn request_reset(&mut self) -> Refusal {
        // QEMU completes all disk requests before it stops the guest.
        let stalled = "the guest's disks are full or unresponsive; repair the storage first";
        let journaled =
            "the guest's disks wait for the failover journal; try again after its merge";
        let stalled = if self.disks().has_journal() {
            journaled
        } else {
            stalled
        };
        let is_stalled = self.disks().are_failing() || self.disks().hung_for().is_some();
        let refusal = self.why_no_restart().or(is_stalled.then_some(stalled));
        if refusal.is_none() {
            tracing::info!("resetting the guest at the operator's request");
            self.lifecycle.schedule_reset();
        }
        refusal
    }

    fn why_no_restart(&self) -> Refusal {
        if self.lifecycle.is_halted() {
            Some(NOT_RUNNING)
        } else if self.lifecycle.is_shutting_down() {
            Some("the cluster is shutting the guest down; wait for it, or set force_stop=true")
        } else if self.lifecycle.is_demoting() {
            Some("a switchover is in progress; repeat the command when it has finished")
        } else {
            None
        }
    }

    /// Handles a power-off. The event may be read during a checkpoint, so the reset runs in a separate step.
    pub(super) fn note_power_off(&mut self) {
        if self.lifecycle.is_rebooting() && self.why_no_restart().is_none() {
            self.lifecycle.schedule_reset();
        } else {
            tracing::info!(generation = self.generation, "the guest powered itself off");
            self.lifecycle.cancel_reboot();
            self.lifecycle.power_off();
        }
    }

    /// Returns whether it has reset the guest.
    pub fn reset_if_due(&mut self, engine: &mut Engine<P>) -> Result<bool, Fatal> {
        if !self.lifecycle.is_reset_due() {
            return Ok(false);
        }
        self.vm.pause()?;
        // A power-off or a crash just before the pause must not affect the next boot.
        self.handle_events(engine);
        self.pause_timer.cancel();
        self.lifecycle.complete_reset();
        self.vm.reset()?;
        self.resume(engine)?;
        Ok(true)
    }

    /// Completes a reset on a hypervisor that needs a new machine for it. Calls `alive` periodically.
    pub fn restart(&mut self, engine: &Engine<P>, alive: &mut dyn FnMut()) -> Result<(), Fatal> {
        self.vm.restart(alive)?;
        self.vm.start_vnc();
        engine.publish_guest(&self.vm);
        Ok(())
    }
}
