//! Whether the guest may still run on this host. Performs no I/O.
//!
//! ```text
//!            ┌──────────────────────────── reset ─────────────────────────────┐
//!            ▼                                                                │
//!         running ── reboot ──► reboot requested ── power-off ──► reset due ──┤
//!            ├────── watchdog timeout or panic ─────────────────► crashed ────┘
//!            ├────── shutdown request ──► shutting down
//!            │
//!   any ── power-off, forced off ──► powered off ──► final output released ──► announced to the secondary
//!   any ── final checkpoint, park ─► demoted ──────► final output released ──► offered (see `switchover`)
//!                                       └── promote of the parked guest ──► running, or crashed
//! ```
//! A *halted* guest is powered off or demoted. The engine neither resumes nor resets it. A new initial sync requires another
//! final checkpoint, and a new link requires another announcement.

use crate::control::messages::CrashKind;
use crate::spec::CrashAction;

/// Why the guest will not resume on this host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Halt {
    /// The guest powered off or was forced off.
    PoweredOff,
    /// The node is being demoted.
    Demoted,
}

/// The progress of a reboot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reboot {
    /// The guest was asked to shut down.
    Requested,
    /// The guest is off, and QEMU refuses to resume it before a reset.
    ResetDue,
}

/// The watchdog timeout or panic that keeps the guest paused.
#[derive(Debug, Clone, Copy)]
struct Crash {
    kind: CrashKind,
    /// The action, until it has been performed.
    pending: Option<CrashAction>,
}

/// Owns the guest's halt, crash, reboot and shutdown state.
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
#[derive(Debug, Default)]
pub struct Lifecycle {
    halt: Option<Halt>,
    crash: Option<Crash>,
    reboot: Option<Reboot>,
    /// The cluster has asked the guest to shut down.
    is_shutting_down: bool,
    /// The cluster has asked for a demotion.
    is_demoting: bool,
    /// The secondary has acknowledged the final checkpoint of the halted guest, and its output is released.
    is_final_released: bool,
    /// The secondary has been notified of the power-off on the current link.
    is_announced: bool,
}

impl Lifecycle {
    /// Whether the guest must not resume on this host.
    pub fn is_halted(&self) -> bool {
        self.halt.is_some()
    }

    pub fn is_powered_off(&self) -> bool {
        self.halt == Some(Halt::PoweredOff)
    }

    pub fn is_shutting_down(&self) -> bool {
        self.is_shutting_down
    }

    /// Whether the guest is shutting down without a link. No limit pauses it then, because a paused guest cannot shut down.
    pub fn is_exempt_from_limits(&self, has_link: bool) -> bool {
        self.is_shutting_down && !has_link
    }

    pub fn is_demoting(&self) -> bool {
        self.is_demoting
    }

    pub fn is_final_released(&self) -> bool {
        self.is_final_released
    }

    /// Whether the guest has powered off and all of its output is released.
    pub fn is_over(&self) -> bool {
        self.is_powered_off() && self.is_final_released
    }

    pub fn is_power_off_announced(&self) -> bool {
        self.is_announced
    }

    pub fn crash(&self) -> Option<CrashKind> {
        self.crash.map(|crash| crash.kind)
    }

    /// Whether the vCPUs must stay stopped until a reset.
    pub fn needs_reset(&self) -> bool {
        self.crash.is_some() || self.reboot == Some(Reboot::ResetDue)
    }

    pub(super) fn is_rebooting(&self) -> bool {
        self.reboot.is_some()
    }

    pub(super) fn is_reset_due(&self) -> bool {
        self.reboot == Some(Reboot::ResetDue) && !self.is_halted()
    }

    pub(super) fn request_shutdown(&mut self) {
        self.is_shutting_down = true;
    }

    /// Records a power-off. The final checkpoint is still to come.
    pub fn power_off(&mut self) {
        self.halt = Some(Halt::PoweredOff);
        self.is_final_released = false;
    }

    pub fn request_demotion(&mut self) {
        self.is_demoting = true;
    }

    /// Ends a demotion that has found no peer.
    pub fn park(&mut self) {
        self.demote();
        self.is_demoting = false;
    }

    /// Halts the guest for a demotion, unless it has powered off.
    pub fn demote(&mut self) {
        self.halt.get_or_insert(Halt::Demoted);
    }

    /// Lets a parked guest run again.
    pub fn unpark(&mut self) {
        self.halt = None;
        self.is_shutting_down = false;
    }

    /// Records that the output of a checkpoint is released. `is_final` means that the replica has the halted guest's state.
    pub fn complete_checkpoint(&mut self, is_final: bool) {
        self.is_final_released = is_final;
    }

    /// Records the start of an initial sync. The new replica lacks the final checkpoint.
    pub fn begin_initial_sync(&mut self) {
        self.is_final_released = false;
    }

    pub fn announce_power_off(&mut self) {
        self.is_announced = true;
    }

    /// Records a disconnection. The secondary may have missed the announcement.
    pub fn lose_link(&mut self) {
        self.is_announced = false;
    }

    pub(super) fn record_crash(&mut self, kind: CrashKind, action: CrashAction) {
        let pending = Some(action);
        self.crash = Some(Crash { kind, pending });
    }

    /// Returns the action for a crash, once. A halted guest gets none, because it must not change after its final checkpoint.
    pub(super) fn take_crash_action(&mut self) -> Option<CrashAction> {
        let crash = self.crash.as_mut().filter(|_| self.halt.is_none())?;
        crash.pending.take()
    }

    pub(super) fn clear_crash(&mut self) {
        self.crash = None;
    }

    pub(super) fn request_reboot(&mut self) {
        self.reboot.get_or_insert(Reboot::Requested);
    }

    /// Cancels a reboot. Returns true if the guest had already powered off for it.
    pub(super) fn cancel_reboot(&mut self) -> bool {
        self.reboot.take() == Some(Reboot::ResetDue)
    }

    pub(super) fn schedule_reset(&mut self) {
        self.reboot = Some(Reboot::ResetDue);
    }

    /// Records a reset, which ends both a reboot and a crash.
    pub(super) fn complete_reset(&mut self) {
        (self.reboot, self.crash) = (None, None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn halted_guest_gets_no_crash_action_and_no_reset() {
        let mut lifecycle = Lifecycle::default();
        lifecycle.record_crash(CrashKind::Panic, CrashAction::Restart);
        lifecycle.schedule_reset();
        lifecycle.demote();
        assert!(lifecycle.take_crash_action().is_none() && !lifecycle.is_reset_due());
        lifecycle.unpark();
        assert!(lifecycle.needs_reset() && lifecycle.is_reset_due());
        assert!(lifecycle.take_crash_action().is_some());
        assert!(lifecycle.take_crash_action().is_none());
        lifecycle.complete_reset();
        assert!(!lifecycle.needs_reset());
    }

    #[test]
    fn power_off_during_a_demotion_needs_another_final_checkpoint() {
        let mut lifecycle = Lifecycle::default();
        lifecycle.demote();
        lifecycle.complete_checkpoint(true);
        assert!(!lifecycle.is_over());
        lifecycle.power_off();
        lifecycle.demote();
        assert!(lifecycle.is_powered_off() && !lifecycle.is_over());
        lifecycle.complete_checkpoint(true);
        assert!(lifecycle.is_over());
        lifecycle.begin_initial_sync();
        assert!(!lifecycle.is_over());
    }
}
