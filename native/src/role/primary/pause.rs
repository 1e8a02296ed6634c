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
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct PauseReasons {
    /// The output buffer is above its high-water mark.
    pub for_output_buffer: bool,
    /// With `commit=sync`, the last checkpoint is unacknowledged or no checkpoint can be taken.
    pub for_ack: bool,
    /// The `commit=sync` pause is waiting for a reconnection. It lasts until an ack on a new link or until solo mode.
    pub ack_is_late: bool,
    /// The current epoch reached its limit while no checkpoint could be taken.
    pub for_epoch: bool,
    /// `freeze_timeout` has expired. The work of a frozen guest is invisible to clients, its timers expire, and a failover
    /// would discard it all.
    pub for_freeze: bool,
    /// The initial sync is throttling the guest.
    pub for_throttle: bool,
}

impl PauseReasons {
    /// Whether any reason is set.
    pub(super) fn any(self) -> bool {
        self.exceeds(Self::default())
    }

    /// Whether a reason is set that `earlier` lacks.
    fn exceeds(self, earlier: Self) -> bool {
        (self.for_output_buffer && !earlier.for_output_buffer)
            || (self.for_ack && !earlier.for_ack)
            || (self.for_epoch && !earlier.for_epoch)
            || (self.for_freeze && !earlier.for_freeze)
            || (self.for_throttle && !earlier.for_throttle)
    }

    /// Whether the guest is paused for a reason that outlasts a checkpoint.
    pub(super) fn is_long_pause(self) -> bool {
        self.for_output_buffer || self.for_freeze
    }

    /// The reason shown in the status. Throttle pauses are omitted, because they are as brief as checkpoint pauses.
    pub(super) fn shown(self) -> Option<PausedFor> {
        [
            (self.for_freeze, PausedFor::Freeze),
            (self.for_output_buffer, PausedFor::Hold),
            (self.for_ack, PausedFor::Ack),
            (self.for_epoch, PausedFor::Epoch),
        ]
        .into_iter()
        .find_map(|(is_paused, why)| is_paused.then_some(why))
    }
}

/// Counts the pauses of one kind.
#[derive(Debug, Default)]
pub(super) struct PauseCount(u64);

impl PauseCount {
    /// Counts a pause if one `begins`. Returns the count at powers of two, to limit the log rate.
    fn note(&mut self, begins: bool) -> Option<u64> {
        self.0 += u64::from(begins);
        (begins && self.0.is_power_of_two()).then_some(self.0)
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

    /// Measures the current epoch when a scan is due.
    pub(super) fn measure_epoch(&mut self, engine: &mut Engine<P>) -> Result<(), Failure> {
        self.observe_activity(engine);
        self.policy.scale_page_limit(match self.epoch_bound() {
            None => return Ok(()),
            Some(EpochBound::Checkpoint) => 1,
            Some(EpochBound::Link) => FROZEN_EPOCHS,
        });
        let now = engine.now();
        if self.scan_due().is_some_and(|due| now >= due) {
            // After an incomplete scan, the output buffer limit pauses the guest.
            if self.scan_dirty_pages(engine, Purpose::Count)? {
                self.policy.record_scan(self.capture.pending().count(), now);
            }
            self.finish_scan(engine);
        }
        Ok(())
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

    /// Pauses or resumes the guest as the limits require.
    pub(super) fn enforce_limits(&mut self, engine: &Engine<P>) -> Result<(), Fatal> {
        let now = engine.now();
        let is_frozen = !self.lifecycle.is_halted() && self.state().1 == State::Frozen;
        self.frozen_since = is_frozen.then(|| self.frozen_since.unwrap_or(now));
        if self.lifecycle.is_shutting_down() {
            (self.guest.disks()).set_unbounded(self.is_shutting_down_disconnected());
        }
        let for_throttle = self.throttles(now);
        let reasons = self.pause_reasons(engine, now, for_throttle);
        self.log_pauses(engine, reasons);
        self.reconcile(engine, reasons)
    }

    /// The reasons for which the guest must be paused at `now`.
    fn pause_reasons(&self, engine: &Engine<P>, now: Instant, for_throttle: bool) -> PauseReasons {
        let (earlier, is_limited) = (self.pause_reasons, !self.is_shutting_down_disconnected());
        let frozen_since = self.frozen_since.filter(|_| is_limited);
        let ack_is_late = engine.tuning.commit == Commit::Sync && frozen_since.is_some();
        PauseReasons {
            for_output_buffer: is_limited && self.output.buffer().is_above_high_water(),
            for_ack: ack_is_late || (earlier.for_ack && self.output.in_flight().is_some()),
            ack_is_late,
            for_epoch: match self.epoch_bound() {
                // The next capture ends this pause.
                Some(EpochBound::Checkpoint) => {
                    earlier.for_epoch
                        || (!self.is_ready_for_checkpoint() && self.policy.is_full(now))
                }
                Some(EpochBound::Link) => is_limited && self.policy.is_large(),
                None => false,
            },
            for_freeze: (frozen_since.zip(engine.tuning.freeze_timeout()))
                .is_some_and(|(since, timeout)| now.saturating_duration_since(since) >= timeout),
            for_throttle,
        }
    }

    fn log_pauses(&mut self, engine: &Engine<P>, reasons: PauseReasons) {
        let earlier = self.pause_reasons;
        if reasons.ack_is_late && !earlier.ack_is_late {
            tracing::warn!(
                "commit is sync and the secondary is unavailable; pausing the guest until {} acknowledges a checkpoint or is confirmed outdated",
                self.peer_name()
            );
        }
        if let Some(times) = (self.epoch_pauses).note(reasons.for_epoch && !earlier.for_epoch) {
            let until = match self.peer.link() {
                Some(_) => "the previous checkpoint is acknowledged",
                None => "the link is restored",
            };
            tracing::warn!(
                times,
                pages = self.capture.pending().count(),
                "epoch limit reached; pausing the guest until {until}"
            );
        }
        let has_filled = reasons.for_output_buffer && !earlier.for_output_buffer;
        if let Some(times) = self.buffer_pauses.note(has_filled) {
            tracing::warn!(
                bytes = self.output.buffer().bytes(),
                times,
                "the output buffer is nearly full; pausing the guest until its output is acknowledged"
            );
        }
        match (earlier.for_freeze, reasons.for_freeze) {
            (false, true) => tracing::warn!(
                after_ms = engine.tuning.freeze_timeout_ms,
                "freeze_timeout expired; pausing the guest until {} reconnects or is confirmed outdated",
                self.peer_name()
            ),
            (true, false) => tracing::info!("ending the freeze_timeout pause"),
            _ => {}
        }
    }

    /// Adopts `reasons`. Pauses the guest for a new reason, and resumes it when the last one has gone.
    fn reconcile(&mut self, engine: &Engine<P>, reasons: PauseReasons) -> Result<(), Fatal> {
        let earlier = std::mem::replace(&mut self.pause_reasons, reasons);
        if reasons.exceeds(earlier) {
            self.pause_guest(engine)
        } else if earlier.any() {
            self.resume_guest(engine)
        } else {
            Ok(())
        }
    }

    /// Clears the epoch-limit pause after a capture.
    pub(super) fn end_epoch_pause(&mut self, engine: &Engine<P>) -> Result<(), Fatal> {
        if std::mem::take(&mut self.pause_reasons.for_epoch) {
            self.resume_guest(engine)?;
        }
        Ok(())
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

    /// Pauses the guest.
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

    /// Whether the initial sync pauses the guest at `now`.
    fn throttles(&mut self, now: Instant) -> bool {
        (self.initial_sync.as_mut()).is_some_and(|initial_sync| initial_sync.throttles(now))
            && !self.guest.disks().are_failing()
    }

    /// Pauses or resumes the guest as the throttle requires. Lifts the throttle when no initial sync is in progress.
    pub(super) fn apply_throttle(&mut self, engine: &Engine<P>) -> Result<(), Fatal> {
        let mut reasons = self.pause_reasons;
        reasons.for_throttle = self.throttles(engine.now());
        self.reconcile(engine, reasons)
    }
}
