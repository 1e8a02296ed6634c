//! Publishes the primary's status.

use super::epoch::InFlight;
use super::{Engine, Mode, Ports, Primary, RoleStatus};
use crate::control::messages::GuestState;
use crate::control::{Role, State};
use crate::disk::DiskReplicas;
use crate::guest::{Devices, GuestTime, RunControl};

impl<P: Ports> Primary<P> {
    /// The current role and state.
    pub(crate) fn state(&self) -> (Role, State) {
        match self.output.mode() {
            Mode::Solo(_) if self.initial_sync.is_some() => (Role::Primary, State::Syncing),
            Mode::Solo(_) | Mode::EnteringSolo(_) => (Role::Primary, State::Solo),
            Mode::Replicated if self.output.in_flight().is_some_and(InFlight::may_fall_back) => {
                (Role::Primary, State::Syncing)
            }
            Mode::Replicated if self.peer.is_confirmed() => (Role::Primary, State::Protected),
            Mode::Replicated => (Role::Primary, State::Frozen),
            Mode::Parked => (Role::Secondary, State::Parked),
            Mode::Ended => (Role::Primary, State::Ended),
        }
    }

    pub(super) fn publish_status(&self, engine: &Engine<P>) {
        let (role, state) = self.state();
        // A halted guest has no pause reason.
        let paused_for = (self.pause_reasons.shown()).filter(|_| !self.lifecycle.is_halted());
        let guest = match self.output.mode() {
            Mode::Ended => GuestState::Ended,
            _ if self.lifecycle.is_halted()
                || self.lifecycle.crash().is_some()
                || paused_for.is_some() =>
            {
                GuestState::Paused
            }
            _ => GuestState::Running,
        };
        engine.publish_status(RoleStatus {
            role,
            state,
            guest,
            generation: self.generation,
            epoch: self.output.acked_epoch(),
        });
        let disk_pending = self.guest.disks().unsent_bytes().unwrap_or(0);
        let progress = self.initial_sync.as_ref().map(|initial_sync| {
            initial_sync.progress(self.capture.pending(), disk_pending, engine.now())
        });
        let encoding = match self.output.mode() {
            Mode::Replicated => Some(self.capture.chooser().name()),
            Mode::Solo(_) | Mode::EnteringSolo(_) | Mode::Parked | Mode::Ended => None,
        };
        engine.shared_status.update(|status| {
            status.encoding = encoding;
            status.compare = self
                .comparison
                .status(engine.tuning.sync_mode)
                .filter(|_| role == Role::Primary);
            status.sync_progress = progress;
            status.paused_for = paused_for;
            status.checkpoint_bound = state == State::Protected && self.policy.is_bottleneck();
            status.suspend = self.guest.suspend().filter(|_| role == Role::Primary);
            status.crash = self.lifecycle.crash();
            status.held_packets = self.output.buffer().packets() as u64;
            status.held_bytes = self.output.buffer().bytes() as u64;
        });
    }

    /// Publishes the guest's clock lag and the share of time that it spends paused.
    pub(super) fn publish_guest_time(&mut self, engine: &Engine<P>) {
        let time = self.guest.time();
        if let Some(time) = time {
            self.paused_share.note(engine.now(), time.paused);
        } else if self.output.acked_epoch() > 0 {
            engine.report_error(
                "guest clocks stop during pauses: this QEMU reads the host clock in an unsupported way".to_owned(),
            );
        }
        let percent = self.paused_share.percent();
        let lag_ms = |time: GuestTime| u64::try_from(time.lag.as_millis()).unwrap_or(u64::MAX);
        engine.shared_status.update(|status| {
            (status.paused_percent, status.guest_lag_ms) = (percent, time.map(lag_ms));
        });
    }
}
