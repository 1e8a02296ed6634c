//! Pure decisions that depend on several parts of the primary.

use std::time::Instant;

use super::epoch::EpochBound;
use super::execution::PauseReasons;
use super::output_commit::InFlight;
use super::{Demotion, Engine, InitialSync, Mode, Ports, Primary};
use crate::checkpoint::{Commit, SyncMode};
use crate::control::{Role, State};
use crate::disk::Storage;
use crate::guest::{Devices, Memory};
use crate::limits::HEARTBEAT;
use crate::link::Link;
use crate::support::fault::{Fault, is_injected};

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

    pub(super) fn is_protected(&self) -> bool {
        self.state().1 == State::Protected && self.initial_sync.is_none()
    }

    /// Whether output waits for a replica that is not being rebuilt.
    pub(super) fn has_replica(&self) -> bool {
        self.output.is_replicated() && self.initial_sync.is_none()
    }

    /// Whether a responsive secondary could take over now. One that is still storing an epoch may yet fail at the same
    /// write, and would then give up its replica.
    pub(super) fn has_promotable_replica(&self) -> bool {
        let is_responsive = self.peer.link().is_some() && !self.peer.is_silent();
        self.has_replica()
            && is_responsive
            && (!self.output.awaits_peer_disks() || is_injected(Fault::KillBeforePeerStored))
    }

    /// Whether the secondary will receive every further disk write.
    pub(super) fn replicates_all_writes(&self) -> bool {
        self.output.is_replicated()
            && self.peer.is_confirmed()
            && !self.is_offered()
            && !self.guest.lifecycle.is_over()
    }

    /// A replacement would restart an initial sync, and disturb a switchover or a shutdown.
    pub(super) fn may_replace_link(&self) -> bool {
        let lifecycle = &self.guest.lifecycle;
        self.is_protected()
            && !lifecycle.is_demoting()
            && !lifecycle.is_halted()
            && !lifecycle.is_shutting_down()
    }

    pub(super) fn may_compare(&self, engine: &Engine<P>) -> bool {
        let lifecycle = &self.guest.lifecycle;
        engine.tuning.sync_mode == SyncMode::Compare
            && self.output.is_replicated()
            && !lifecycle.is_halted()
            && lifecycle.crash().is_none()
            && !lifecycle.is_demoting()
            && !self.drive_changes.is_active()
    }

    /// A switchover or a power-off ends the scrub, because the secondary's RAM then stops being a replica.
    pub(super) fn may_scrub(&self) -> bool {
        P::Vm::HAS_SCRUB
            && self.is_protected()
            && !self.guest.lifecycle.is_demoting()
            && !self.guest.lifecycle.is_halted()
            && self.peer.link().is_some()
    }

    pub(super) fn scrub_due(&self) -> Option<Instant> {
        self.scrub.due().filter(|_| self.may_scrub())
    }

    /// Whether the next checkpoint must halt the guest for a demotion.
    pub(super) fn is_leaving(&self) -> bool {
        (self.demotion.as_ref()).is_some_and(|demotion| !demotion.role_reversal.is_pending())
    }

    pub(super) fn is_offered(&self) -> bool {
        self.demotion.as_ref().is_some_and(Demotion::is_offered)
    }

    /// Whether a checkpoint can be taken now.
    pub(super) fn is_ready_for_checkpoint(&self) -> bool {
        self.has_replica()
            && (self.output.in_flight().is_none() || self.may_overlap())
            && !self.output.is_writing_back()
            && self.peer.is_idle()
            && !self.guest.lifecycle.is_power_off_announced()
    }

    /// Whether a checkpoint may start before the ack of the one in flight.
    fn may_overlap(&self) -> bool {
        let policy = &self.guest.policy;
        policy.wants_overlap()
            && policy.tuning().commit == Commit::Pipelined
            // Sending a large epoch would delay the output of the first.
            && !policy.is_large()
            && self.output.may_overlap()
            && self.peer.is_confirmed()
            && !self.guest.reasons().any()
            && !self.guest.lifecycle.is_halted()
            && !self.is_leaving()
    }

    pub(super) fn is_checkpoint_due(&self, engine: &Engine<P>) -> bool {
        (self.checkpoint_due()).is_some_and(|due| engine.now() >= due)
    }

    /// When the next checkpoint is due, if one can be taken. It is due immediately if it is the final one, if the guest
    /// is paused or if the disks or the comparison request it. Otherwise the policy decides.
    fn checkpoint_due(&self) -> Option<Instant> {
        let guest = &self.guest;
        let is_last = guest.lifecycle.is_halted() || self.is_leaving();
        if !self.is_ready_for_checkpoint()
            || (is_last && guest.lifecycle.is_final_released())
            || guest.vm.delays_save()
        {
            None
        } else if is_last
            || guest.reasons().any()
            || guest.disks().wants_checkpoint()
            || self.comparison.wants_checkpoint()
        {
            Some(guest.policy.last_capture())
        } else if self.comparison.is_active() {
            Some(guest.policy.bound_reached())
        } else {
            Some(guest.policy.due())
        }
    }

    /// The limits of the current epoch. There are none without a reusable replica, because the next connection starts
    /// an initial sync.
    pub(super) fn epoch_bound(&self) -> Option<EpochBound> {
        match (self.peer.link(), self.peer.replica_holder()) {
            (Some(_), _) => Some(EpochBound::Checkpoint),
            (None, Some(_)) => Some(EpochBound::Link),
            (None, None) => None,
        }
        .filter(|_| self.has_replica() && !self.guest.lifecycle.is_halted())
    }

    /// When the guest must start to wait for the checkpoint in flight.
    fn backlog_full_at(&self) -> Option<Instant> {
        let is_blocked = self.output.in_flight().is_some() && !self.is_ready_for_checkpoint();
        self.guest.policy.backlog_full_at().filter(|_| is_blocked)
    }

    /// The reasons for which the guest must be paused at `now`.
    pub(super) fn pause_reasons(
        &self,
        engine: &Engine<P>,
        now: Instant,
        for_throttle: bool,
    ) -> PauseReasons {
        let (earlier, policy) = (self.guest.reasons(), &self.guest.policy);
        let is_limited = !(self.guest.lifecycle).is_exempt_from_limits(self.peer.link().is_some());
        let frozen_since = self.frozen_since.filter(|_| is_limited);
        let ack_is_late = engine.tuning.commit == Commit::Sync && frozen_since.is_some();
        PauseReasons {
            for_output_buffer: is_limited && self.output.buffer().is_above_high_water(),
            for_ack: ack_is_late || (earlier.for_ack && self.output.in_flight().is_some()),
            ack_is_late,
            for_epoch: match self.epoch_bound() {
                // The next capture ends this pause.
                Some(EpochBound::Checkpoint) => {
                    earlier.for_epoch || (!self.is_ready_for_checkpoint() && policy.is_full(now))
                }
                Some(EpochBound::Link) => is_limited && policy.is_large(),
                None => false,
            },
            // The next capture ends this pause too. The guest runs while that capture waits for the disks.
            for_backlog: matches!(self.epoch_bound(), Some(EpochBound::Checkpoint))
                && !self.output.is_writing_back()
                && (earlier.for_backlog || self.backlog_full_at().is_some_and(|at| now >= at)),
            for_freeze: (frozen_since.zip(engine.tuning.freeze_timeout()))
                .is_some_and(|(since, timeout)| now.saturating_duration_since(since) >= timeout),
            for_throttle,
            for_memory: earlier.for_memory,
        }
    }

    /// The earliest time at which the event loop has work without an event.
    pub(crate) fn next_deadline(&self, now: Instant) -> Instant {
        let (guest, sync, bound) = (&self.guest, self.initial_sync.as_ref(), self.epoch_bound());
        let may_send = || {
            !self.output.is_writing_back()
                && !guest.disks().are_failing()
                && self.peer.is_idle()
                && !guest.vm.delays_save()
        };
        let has_age_limit =
            matches!(bound, Some(EpochBound::Checkpoint)) && !guest.vm.delays_save();
        // A demotion cannot advance until the disk write-back completes.
        let demotion = (self.demotion.as_ref())
            .filter(|_| !matches!(self.output.mode(), Mode::EnteringSolo(_)));
        let deadlines = [
            self.peer.link().map(Link::next_check),
            self.peer.next_poll(now),
            self.ingress.next_poll(now),
            sync.and_then(|sync| sync.next(now)).filter(|_| may_send()),
            sync.and_then(InitialSync::throttle_due),
            sync.and_then(InitialSync::pace_due),
            self.checkpoint_due(),
            self.comparison.deadline(),
            self.scrub_due(),
            (self.capture.has_early_writes()
                && self.output.is_writing_back()
                && self.peer.is_idle()
                && !guest.lifecycle.is_halted())
            .then_some(now),
            bound.and(self.idle.scan_due(&guest.policy)),
            guest.policy.full_at().filter(|_| has_age_limit),
            self.backlog_full_at().filter(|_| has_age_limit),
            demotion.map(|demotion| demotion.due(now)),
        ];
        (deadlines.into_iter().flatten()).fold(now + HEARTBEAT, Instant::min)
    }
}

/// What the simulator observes.
#[cfg(test)]
impl<P: Ports> Primary<P> {
    /// Whether the guest has powered off and all of its output is released.
    pub(crate) fn is_over(&self) -> bool {
        self.guest.lifecycle.is_over()
    }

    /// Whether the switchover is complete and this node only forwards inbound packets.
    pub(crate) fn is_forwarding(&self) -> bool {
        self.forwarding_until.is_some()
    }

    pub(crate) fn builds_replica(&self) -> bool {
        self.initial_sync.is_some()
    }

    pub(crate) fn held_packets(&self) -> usize {
        self.output.buffer().packets()
    }
}
