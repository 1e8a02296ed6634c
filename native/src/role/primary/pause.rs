//! Flow control: pauses the guest when it reaches a limit and resumes it when the limit clears.

use std::time::Instant;

use super::{Engine, Failure, Fatal, Mode, Ports, Primary};
use crate::checkpoint::Commit;
use crate::control::State;
use crate::control::messages::PausedFor;
use crate::disk::Storage;
use crate::fault::{Fault, is_injected};
use crate::guest::dirty::Purpose;
use crate::guest::{Devices, RunControl};
use crate::limits::FROZEN_EPOCHS;

/// The reasons for which the guest is paused. It resumes when none is set.
#[expect(clippy::struct_excessive_bools, reason = "the reasons are independent")]
#[derive(Debug, Default)]
pub(super) struct PauseReasons {
    /// The output buffer is nearly full.
    for_output_buffer: bool,
    /// With `commit=sync`, the last checkpoint is unacknowledged or no checkpoint can be taken.
    for_ack: bool,
    /// The `commit=sync` pause is waiting for a reconnection.
    ack_is_late: bool,
    /// The current epoch reached its limit before the previous one completed.
    for_epoch: bool,
    /// `freeze_timeout` has expired.
    for_freeze: bool,
    /// The initial sync is throttling the guest.
    for_throttle: bool,
    /// Number of pauses for the output buffer and for the epoch limit.
    times: [u64; 2],
    frozen_since: Option<Instant>,
}

impl PauseReasons {
    /// Whether any reason is set.
    pub(super) fn any(&self) -> bool {
        self.for_output_buffer
            || self.for_ack
            || self.for_epoch
            || self.for_freeze
            || self.for_throttle
    }

    /// Whether the guest is paused for a reason that outlasts a checkpoint.
    pub(super) fn is_long_pause(&self) -> bool {
        self.for_output_buffer || self.for_freeze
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
            (self.for_output_buffer, PausedFor::Hold),
            (self.for_ack, PausedFor::Ack),
            (self.for_epoch, PausedFor::Epoch),
        ]
        .into_iter()
        .find_map(|(is_paused, why)| is_paused.then_some(why))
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
    pub(super) fn is_shutting_down_disconnected(&self) -> bool {
        self.lifecycle.is_shutting_down() && self.peer.link().is_none()
    }

    /// Keeps the guest paused while the output buffer is above its high-water mark.
    pub(super) fn enforce_buffer_limit(&mut self, engine: &Engine<P>) -> Result<(), Fatal> {
        if self.lifecycle.is_shutting_down() {
            self.guest
                .disks()
                .set_unbounded(self.is_shutting_down_disconnected());
        }
        let full =
            self.output.buffer().is_above_high_water() && !self.is_shutting_down_disconnected();
        if full && !self.pause_reasons.for_output_buffer {
            if let Some(times) = self.pause_reasons.counted(0) {
                tracing::warn!(
                    bytes = self.output.buffer().bytes(),
                    times,
                    "the output buffer is nearly full; pausing the guest until its output is acknowledged"
                );
            }
            self.pause_reasons.for_output_buffer = true;
            self.pause_guest(engine)?;
        } else if !full && self.pause_reasons.for_output_buffer {
            self.pause_reasons.for_output_buffer = false;
            self.resume_guest(engine)?;
        }
        Ok(())
    }

    /// Measures the current epoch when a scan is due. Pauses the guest if it reaches a limit while no checkpoint can be
    /// taken.
    pub(super) fn enforce_epoch_limit(&mut self, engine: &mut Engine<P>) -> Result<(), Failure> {
        self.observe_activity(engine);
        let Some(bound) = self.epoch_bound() else {
            return Ok(self.end_epoch_pause(engine)?);
        };
        self.policy.scale_page_limit(match bound {
            EpochBound::Checkpoint => 1,
            EpochBound::Link => FROZEN_EPOCHS,
        });
        let now = engine.now();
        if self.scan_due().is_some_and(|due| now >= due) {
            // After an incomplete scan, the output buffer limit pauses the guest.
            if self.scan_dirty_pages(engine, Purpose::Count)? {
                self.policy.record_scan(self.capture.pending().count(), now);
            }
            self.finish_scan(engine);
        }
        let must_wait = match bound {
            EpochBound::Checkpoint => !self.is_ready_for_checkpoint() && self.policy.is_full(now),
            EpochBound::Link => self.policy.is_large() && !self.is_shutting_down_disconnected(),
        };
        match (must_wait, self.pause_reasons.for_epoch, bound) {
            (true, false, _) => {
                if let Some(times) = self.pause_reasons.counted(1) {
                    let until = match bound {
                        EpochBound::Checkpoint => "the previous checkpoint is acknowledged",
                        EpochBound::Link => "the link is restored",
                    };
                    tracing::warn!(
                        times,
                        pages = self.capture.pending().count(),
                        "epoch limit reached; pausing the guest until {until}"
                    );
                }
                self.pause_reasons.for_epoch = true;
                Ok(self.pause_guest(engine)?)
            }
            // The link is down, and the epoch is within the limit for that case.
            (false, true, EpochBound::Link) => Ok(self.end_epoch_pause(engine)?),
            _ => Ok(()),
        }
    }

    /// The limits of the current epoch. There are none without a reusable replica, because the next connection starts
    /// an initial sync.
    pub(super) fn epoch_bound(&self) -> Option<EpochBound> {
        let is_bounded = matches!(self.output.mode(), Mode::Replicated)
            && !self.lifecycle.is_halted()
            && self.initial_sync.is_none();
        match (self.peer.link(), self.peer.replica_holder()) {
            (Some(_), _) => Some(EpochBound::Checkpoint),
            (None, Some(_)) => Some(EpochBound::Link),
            (None, None) => None,
        }
        .filter(|_| is_bounded)
    }

    /// Pauses a guest that has been frozen for `freeze_timeout`. Its work is invisible to clients, its timers expire,
    /// and a failover would discard it all. The guest resumes when output can be released.
    pub(super) fn enforce_freeze_timeout(&mut self, engine: &Engine<P>) -> Result<(), Fatal> {
        let too_long = if self.is_frozen() {
            let now = engine.now();
            let since = *self.pause_reasons.frozen_since.get_or_insert(now);
            let timeout = engine.tuning.freeze_timeout();
            let is_over = |timeout| now.saturating_duration_since(since) >= timeout;
            timeout.is_some_and(is_over) && !self.is_shutting_down_disconnected()
        } else {
            self.pause_reasons.frozen_since = None;
            false
        };
        match (too_long, self.pause_reasons.for_freeze) {
            (true, false) => {
                tracing::warn!(
                    after_ms = engine.tuning.freeze_timeout_ms,
                    "freeze_timeout expired; pausing the guest until {} reconnects or is confirmed outdated",
                    self.peer_name()
                );
                self.pause_reasons.for_freeze = true;
                self.pause_guest(engine)
            }
            (false, true) => {
                tracing::info!("ending the freeze_timeout pause");
                self.pause_reasons.for_freeze = false;
                self.resume_guest(engine)
            }
            _ => Ok(()),
        }
    }

    /// Clears the epoch-limit pause, after a capture or when the limit no longer applies.
    pub(super) fn end_epoch_pause(&mut self, engine: &Engine<P>) -> Result<(), Fatal> {
        if std::mem::take(&mut self.pause_reasons.for_epoch) {
            self.resume_guest(engine)?;
        }
        Ok(())
    }

    /// Whether the primary is in the frozen state and the guest is not halted.
    fn is_frozen(&self) -> bool {
        !self.lifecycle.is_halted() && self.state().1 == State::Frozen
    }

    /// With `commit=sync`, keeps the guest paused until its checkpoint is acknowledged. After a disconnection, the
    /// pause lasts until an ack on a new link or until solo mode.
    pub(super) fn enforce_sync_commit(&mut self, engine: &Engine<P>) -> Result<(), Fatal> {
        let waits = engine.tuning.commit == Commit::Sync
            && self.is_frozen()
            && !self.is_shutting_down_disconnected();
        let waited = std::mem::replace(&mut self.pause_reasons.ack_is_late, waits);
        if waits && !waited {
            tracing::warn!(
                "commit is sync and the secondary is unavailable; pausing the guest until {} acknowledges a checkpoint or is confirmed outdated",
                self.peer_name()
            );
        }
        let is_paused = waits || (self.pause_reasons.for_ack && self.output.in_flight().is_some());
        if std::mem::replace(&mut self.pause_reasons.for_ack, is_paused) == is_paused {
            return Ok(());
        }
        if is_paused {
            self.pause_guest(engine)
        } else {
            self.resume_guest(engine)
        }
    }

    /// Keeps the guest paused while a failed request is retried under `error_policy='stop'`. Its own I/O timeouts would
    /// otherwise turn the wait into an error. QEMU completes the pause only when the request has succeeded.
    pub(super) fn enforce_error_policy(&mut self, engine: &mut Engine<P>) -> Result<(), Fatal> {
        if !self.guest.disks().wants_pause() || self.lifecycle.is_halted() {
            return Ok(());
        }
        self.report_disk_error(engine);
        self.publish_disk_health(engine);
        self.pause_guest(engine)?;
        self.handle_events(engine);
        self.finish_shutdown_if_solo(engine);
        self.resume_guest(engine)
    }

    /// Pauses the guest. The caller has set a pause reason.
    fn pause_guest(&mut self, engine: &Engine<P>) -> Result<(), Fatal> {
        self.guest.pause()?;
        self.policy.interrupted(engine.now());
        Ok(())
    }

    /// Resumes the guest unless it is halted or a pause reason remains.
    pub(super) fn resume_guest(&mut self, engine: &Engine<P>) -> Result<(), Fatal> {
        let continues = !self.lifecycle.is_halted() || is_injected(Fault::ResumeAfterHalt);
        if continues && !self.pause_reasons.any() {
            // Checkpoints of a crashed guest continue at the normal rate.
            if !self.lifecycle.needs_reset() {
                self.guest.resume()?;
            }
            self.policy.resumed(engine.now());
        }
        Ok(())
    }

    /// Pauses or resumes the guest as the throttle requires. Lifts the throttle when no initial sync is in progress.
    pub(super) fn apply_throttle(&mut self, engine: &Engine<P>) -> Result<(), Fatal> {
        let now = engine.now();
        let throttles = (self.initial_sync.as_mut())
            .is_some_and(|initial_sync| initial_sync.throttles(now))
            && !self.guest.disks().are_failing();
        if throttles && !self.pause_reasons.for_throttle {
            self.pause_reasons.for_throttle = true;
            self.pause_guest(engine)?;
        } else if !throttles && self.pause_reasons.for_throttle {
            self.pause_reasons.for_throttle = false;
            self.resume_guest(engine)?;
        }
        Ok(())
    }
}
