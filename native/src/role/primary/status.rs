//! Publishes the primary's status.

use super::epoch::capture::InFlight;
use super::{Engine, Face, Mode, Ports, Primary};
use crate::control::messages::GuestState;
use crate::control::{Role, State};
use crate::disk::Copies;
use crate::guest::Vm;

impl<P: Ports> Primary<P> {
    /// The current role and state.
    pub(crate) fn state(&self) -> (Role, State) {
        match &self.mode {
            Mode::Solo(_) if self.baseline.is_some() => (Role::Primary, State::Syncing),
            Mode::Solo(_) | Mode::Settling(_) => (Role::Primary, State::Solo),
            Mode::Guarded if self.in_flight.as_ref().is_some_and(InFlight::may_fall_back) => {
                (Role::Primary, State::Syncing)
            }
            Mode::Guarded if self.link.as_ref().is_some_and(|link| link.confirmed) => {
                (Role::Primary, State::Protected)
            }
            Mode::Guarded => (Role::Primary, State::Frozen),
            Mode::Parked => (Role::Secondary, State::Parked),
            Mode::Ended => (Role::Primary, State::Ended),
        }
    }

    pub(super) fn show(&self, engine: &Engine<P>) {
        let (role, state) = self.state();
        // A halted guest has no pause reason.
        let paused_for = self.halt.map_or_else(|| self.standing.shown(), |_| None);
        let guest = match &self.mode {
            Mode::Ended => GuestState::Ended,
            _ if self.halt.is_some() || self.crash.is_some() || paused_for.is_some() => {
                GuestState::Paused
            }
            _ => GuestState::Running,
        };
        engine.show(Face {
            role,
            state,
            guest,
            generation: self.generation,
            epoch: self.epoch,
        });
        let lacking = self.guest.disks().lacking().unwrap_or(0);
        let progress = self
            .baseline
            .as_ref()
            .map(|baseline| baseline.progress(&self.owed, lacking, engine.now()));
        let encoding = match &self.mode {
            Mode::Guarded => Some(self.measured.chooser.settled().shown()),
            Mode::Solo(_) | Mode::Settling(_) | Mode::Parked | Mode::Ended => None,
        };
        engine.board.update(|status| {
            status.encoding = encoding;
            status.sync_progress = progress;
            status.paused_for = paused_for;
            status.held_packets = self.hold.packets() as u64;
            status.held_bytes = self.hold.bytes() as u64;
        });
    }
}
