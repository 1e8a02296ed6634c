//! Flow control: pauses the guest when it reaches a limit and resumes it when the limit clears.

use std::time::Instant;

use super::{Engine, Fatal, Mode, Ports, Primary};
use crate::checkpoint::Commit;
use crate::control::State;
use crate::control::messages::PausedFor;
use crate::disk::Storage;
use crate::fault::{Fault, makes};
use crate::guest::Vm;
use crate::limits::FROZEN_EPOCHS;

/// The reasons for which the guest is paused. It resumes when none is set.
#[expect(clippy::struct_excessive_bools, reason = "the reasons are independent")]
#[derive(Debug, Default)]
pub(super) struct Standing {
    /// The output buffer is nearly full.
    for_hold: bool,
    /// With `commit=sync`, the last checkpoint is unacknowledged or no checkpoint can be taken.
    for_ack: bool,
    /// The `commit=sync` pause is waiting for a reconnection.
    ack_is_late: bool,
    /// The current epoch reached its limit before the previous one completed.
    for_epoch: bool,
    /// `freeze_timeout` has expired.
    for_freeze: bool,
    /// The initial sync is throttling the guest.
    for_baseline: bool,
    /// The guest has been asked to shut down.
    leaves: bool,
    /// Number of pauses for the output buffer and for the epoch limit.
    times: [u64; 2],
    frozen_since: Option<Instant>,
}

impl Standing {
    /// Whether any reason is set.
    pub(super) fn still(&self) -> bool {
        self.for_hold || self.for_ack || self.for_epoch || self.for_freeze || self.for_baseline
    }

    /// Whether the guest is paused for a reason that outlasts a checkpoint.
    pub(super) fn is_long_pause(&self) -> bool {
        self.for_hold || self.for_freeze
    }

    pub(super) fn is_shutting_down(&self) -> bool {
        self.leaves
    }

    pub(super) fn set_shutting_down(&mut self, value: bool) {
        self.leaves = value;
    }

    /// Sets whether the guest stays paused until the checkpoint just captured is acknowledged.
    pub(super) fn set_awaiting_ack(&mut self, value: bool) {
        self.for_ack = value;
    }

    /// Clears the epoch-limit reason without resuming the guest.
    pub(super) fn clear_epoch_limit(&mut self) {
        self.for_epoch = false;
    }

    /// The reason shown in the status. Throttle pauses are omitted, because they are as brief as checkpoint pauses.
    pub(super) fn shown(&self) -> Option<PausedFor> {
        [
            (self.for_freeze, PausedFor::Freeze),
            (self.for_hold, PausedFor::Hold),
            (self.for_ack, PausedFor::Ack),
            (self.for_epoch, PausedFor::Epoch),
        ]
        .into_iter()
        .find_map(|(stands, why)| stands.then_some(why))
    }

    /// Counts a pause. Returns the count at powers of two, to limit the log rate.
    fn counted(&mut self, which: usize) -> Option<u64> {
        self.times[which] += 1;
        Some(self.times[which]).filter(|times| times.is_power_of_two())
    }
}

/// The limits that apply to the current epoch.
#[derive(Debug, Clone, Copy)]
pub(super) enum EpochBound {
    /// Connected: both age and dirty pages are limited.
    Checkpoint,
    /// Disconnected: there is no age limit, and the page limit is higher.
    Link,
}

impl<P: Ports> Primary<P> {
    /// Whether the guest is shutting down without a link. No limit pauses it then, because a paused guest cannot shut
    /// down.
    pub(super) fn leaves_alone(&self) -> bool {
        self.standing.leaves && self.peer.link().is_none()
    }

    /// Keeps the guest paused while the output buffer is above its high-water mark.
    pub(super) fn throttle(&mut self, engine: &Engine<P>) -> Result<(), Fatal> {
        if self.standing.leaves {
            self.guest.disks().set_unbounded(self.leaves_alone());
        }
        let full = self.output.buffer().is_above_high_water() && !self.leaves_alone();
        if full && !self.standing.for_hold {
            if let Some(times) = self.standing.counted(0) {
                tracing::warn!(
                    bytes = self.output.buffer().bytes(),
                    times,
                    "the output buffer is nearly full; pausing the guest until its output is acknowledged"
                );
            }
            self.standing.for_hold = true;
            self.stand_still(engine)?;
        } else if !full && self.standing.for_hold {
            self.standing.for_hold = false;
            self.run_on(engine)?;
        }
        Ok(())
    }

    /// Measures the current epoch when a scan is due. Pauses the guest if it reaches a limit while no checkpoint can be
    /// taken.
    pub(super) fn bound_epoch(&mut self, engine: &mut Engine<P>) -> Result<(), Fatal> {
        let Some(bound) = self.epoch_bound() else {
            return self.end_epoch_pause(engine);
        };
        self.policy.stretch(match bound {
            EpochBound::Checkpoint => 1,
            EpochBound::Link => FROZEN_EPOCHS,
        });
        let now = engine.now();
        if self.policy.look_due().is_some_and(|due| now >= due) {
            match self.look(engine)? {
                Ok(true) => self.policy.looked(self.capture.owed().count(), now),
                // The output buffer limit is about to pause the guest.
                Ok(false) => {}
                Err(error) => return self.lose_tracking(engine, error),
            }
        }
        let must_wait = match bound {
            EpochBound::Checkpoint => !self.is_ready_for_checkpoint() && self.policy.is_full(now),
            EpochBound::Link => self.policy.is_large() && !self.leaves_alone(),
        };
        match (must_wait, self.standing.for_epoch, bound) {
            (true, false, _) => {
                if let Some(times) = self.standing.counted(1) {
                    let until = match bound {
                        EpochBound::Checkpoint => "the previous checkpoint is acknowledged",
                        EpochBound::Link => "the link is restored",
                    };
                    tracing::warn!(
                        times,
                        pages = self.capture.owed().count(),
                        "epoch limit reached; pausing the guest until {until}"
                    );
                }
                self.standing.for_epoch = true;
                self.stand_still(engine)
            }
            // The link is down, and the epoch is within the limit for that case.
            (false, true, EpochBound::Link) => self.end_epoch_pause(engine),
            _ => Ok(()),
        }
    }

    /// The limits of the current epoch. There are none without a reusable replica, because the next connection starts
    /// an initial sync.
    pub(super) fn epoch_bound(&self) -> Option<EpochBound> {
        let is_bounded = matches!(self.output.mode(), Mode::Guarded)
            && self.halt.is_none()
            && self.baseline.is_none();
        match (self.peer.link(), self.peer.replica_holder()) {
            (Some(_), _) => Some(EpochBound::Checkpoint),
            (None, Some(_)) => Some(EpochBound::Link),
            (None, None) => None,
        }
        .filter(|_| is_bounded)
    }

    /// Pauses a guest that has been frozen for `freeze_timeout`. Its work is invisible to clients, its timers expire,
    /// and a failover would discard it all. The guest resumes when output can be released.
    pub(super) fn bound_freeze(&mut self, engine: &Engine<P>) -> Result<(), Fatal> {
        let too_long = if self.is_frozen() {
            let now = engine.now();
            let since = *self.standing.frozen_since.get_or_insert(now);
            let timeout = engine.tuning.freeze_timeout();
            let is_over = |timeout| now.saturating_duration_since(since) >= timeout;
            timeout.is_some_and(is_over) && !self.leaves_alone()
        } else {
            self.standing.frozen_since = None;
            false
        };
        match (too_long, self.standing.for_freeze) {
            (true, false) => {
                tracing::warn!(
                    after_ms = engine.tuning.freeze_timeout_ms,
                    "freeze_timeout expired; pausing the guest until {} reconnects or is confirmed outdated",
                    self.peer_name(engine)
                );
                self.standing.for_freeze = true;
                self.stand_still(engine)
            }
            (false, true) => {
                tracing::info!("ending the freeze_timeout pause");
                self.standing.for_freeze = false;
                self.run_on(engine)
            }
            _ => Ok(()),
        }
    }

    /// Clears the epoch-limit pause, after a capture or when the limit no longer applies.
    pub(super) fn end_epoch_pause(&mut self, engine: &Engine<P>) -> Result<(), Fatal> {
        if std::mem::take(&mut self.standing.for_epoch) {
            self.run_on(engine)?;
        }
        Ok(())
    }

    /// Whether the primary is in the frozen state and the guest is not halted.
    fn is_frozen(&self) -> bool {
        self.halt.is_none() && self.state().1 == State::Frozen
    }

    /// With `commit=sync`, keeps the guest paused until its checkpoint is acknowledged. After a disconnection, the
    /// pause lasts until an ack on a new link or until solo mode.
    pub(super) fn bound_sync(&mut self, engine: &Engine<P>) -> Result<(), Fatal> {
        let waits =
            engine.tuning.commit == Commit::Sync && self.is_frozen() && !self.leaves_alone();
        let waited = std::mem::replace(&mut self.standing.ack_is_late, waits);
        if waits && !waited {
            tracing::warn!(
                "commit is sync and the secondary is unavailable; pausing the guest until {} acknowledges a checkpoint or is confirmed outdated",
                self.peer_name(engine)
            );
        }
        let stands = waits || (self.standing.for_ack && self.output.in_flight().is_some());
        if std::mem::replace(&mut self.standing.for_ack, stands) == stands {
            return Ok(());
        }
        if stands {
            self.stand_still(engine)
        } else {
            self.run_on(engine)
        }
    }

    /// Pauses the guest. The caller has set a pause reason.
    fn stand_still(&mut self, engine: &Engine<P>) -> Result<(), Fatal> {
        self.guest.pause()?;
        self.policy.interrupted(engine.now());
        Ok(())
    }

    /// Resumes the guest unless it is halted or a pause reason remains.
    pub(super) fn run_on(&mut self, engine: &Engine<P>) -> Result<(), Fatal> {
        let goes_on = self.halt.is_none() || makes(Fault::RunOnAlthoughHalted);
        if goes_on && !self.standing.still() {
            // Checkpoints of a crashed guest continue at the normal rate.
            if self.crash.is_none() {
                self.guest.resume()?;
            }
            self.policy.resumed(engine.now());
        }
        Ok(())
    }

    /// Pauses or resumes the guest as the throttle requires. Lifts the throttle when no initial sync is in progress.
    pub(super) fn brake(&mut self, engine: &Engine<P>) -> Result<(), Fatal> {
        let now = engine.now();
        let brakes = (self.baseline.as_mut()).is_some_and(|baseline| baseline.brakes(now))
            && !self.guest.disks().refuse();
        if brakes && !self.standing.for_baseline {
            self.standing.for_baseline = true;
            self.stand_still(engine)?;
        } else if !brakes && self.standing.for_baseline {
            self.standing.for_baseline = false;
            self.run_on(engine)?;
        }
        Ok(())
    }
}
