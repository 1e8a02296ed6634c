//! Pauses and resumes the guest: for a limit, for a save, and for a failed disk request.
//!
//! The engine enforces `freeze_timeout` itself, because it knows that acks are missing even if the cluster software has died. The
//! default is longer than a successful fencing takes. After that an operator is needed, and a paused guest has less to lose.

use std::time::{Duration, Instant, SystemTime};

use super::Execution;
use crate::checkpoint::Stopwatch;
use crate::control::messages::PausedFor;
use crate::guest::{AfterSave, Devices, GuestError, RunControl};
use crate::role::primary::{Engine, Ports};
use crate::support::fault::{Fault, is_injected};

/// The reasons for which the guest is paused. It resumes when none is set.
#[expect(clippy::struct_excessive_bools, reason = "the reasons are independent")]
#[derive(Debug, Default, Clone, Copy)]
pub struct PauseReasons {
    /// The output buffer is above its high-water mark.
    pub for_output_buffer: bool,
    /// With `commit=sync`, the last checkpoint is unacknowledged or no checkpoint can be taken.
    pub for_ack: bool,
    /// The `commit=sync` pause is waiting for a reconnection. It lasts until an ack on a new link or until solo mode.
    pub ack_is_late: bool,
    /// The current epoch reached its limit while no checkpoint could be taken.
    pub for_epoch: bool,
    /// The guest writes faster than its pages are replicated, and waits for the checkpoint in flight.
    pub for_backlog: bool,
    /// `freeze_timeout` has expired. The work of a frozen guest is invisible to clients, its timers expire, and a failover
    /// would discard it all.
    pub for_freeze: bool,
    /// The initial sync is throttling the guest.
    pub for_throttle: bool,
    /// The node has no memory for further packets and disk writes.
    pub for_memory: bool,
}

impl PauseReasons {
    /// Whether any reason is set.
    pub fn any(self) -> bool {
        self.exceeds(Self::default())
    }

    /// Whether a reason is set that `earlier` lacks.
    fn exceeds(self, earlier: Self) -> bool {
        (self.for_output_buffer && !earlier.for_output_buffer)
            || (self.for_ack && !earlier.for_ack)
            || (self.for_epoch && !earlier.for_epoch)
            || (self.for_backlog && !earlier.for_backlog)
            || (self.for_freeze && !earlier.for_freeze)
            || (self.for_throttle && !earlier.for_throttle)
            || (self.for_memory && !earlier.for_memory)
    }

    /// Whether the guest is paused for a reason that outlasts a checkpoint.
    fn is_long_pause(self) -> bool {
        self.for_output_buffer || self.for_memory || self.for_freeze
    }

    /// The reason shown in the status. Throttle and backlog pauses are omitted, because they are as brief as checkpoint pauses.
    pub fn shown(self) -> Option<PausedFor> {
        [
            (self.for_freeze, PausedFor::Freeze),
            (self.for_output_buffer || self.for_memory, PausedFor::Hold),
            (self.for_ack, PausedFor::Ack),
            (self.for_epoch, PausedFor::Epoch),
        ]
        .into_iter()
        .find_map(|(is_paused, why)| is_paused.then_some(why))
    }
}

/// A pause for a save.
pub struct Pause {
    /// The time of the stop request.
    pub asked_at: Instant,
    /// The same time on the wall clock.
    pub paused_at: SystemTime,
    pub saved_at: Instant,
    pub stopwatch: Stopwatch,
}

impl<P: Ports> Execution<P> {
    pub fn reasons(&self) -> PauseReasons {
        self.reasons
    }

    /// Whether the guest is neither halted nor paused for a reason.
    pub fn may_run(&self) -> bool {
        (!self.lifecycle.is_halted() || is_injected(Fault::ResumeAfterHalt)) && !self.reasons.any()
    }

    /// Adopts `reasons`. Pauses the guest for a new reason, and resumes it when the last one has gone.
    pub fn reconcile(
        &mut self,
        engine: &Engine<P>,
        reasons: PauseReasons,
    ) -> Result<(), GuestError> {
        let earlier = std::mem::replace(&mut self.reasons, reasons);
        if reasons.exceeds(earlier) {
            self.pause(engine)?;
        } else if earlier.any() {
            self.resume(engine)?;
        }
        Ok(())
    }

    /// Sets whether the guest stays paused until the checkpoint just captured is acknowledged.
    pub fn set_awaiting_ack(&mut self, value: bool) {
        self.reasons.for_ack = value;
    }

    /// Pauses the guest until the checkpoint in flight is acknowledged.
    pub fn pause_for_backlog(&mut self, engine: &Engine<P>) -> Result<(), GuestError> {
        self.reconcile(
            engine,
            PauseReasons {
                for_backlog: true,
                ..self.reasons
            },
        )
    }

    /// Clears the reasons that a capture ends, without resuming the guest. Returns whether one was set.
    pub fn clear_epoch_limit(&mut self) -> bool {
        std::mem::take(&mut self.reasons.for_epoch) | std::mem::take(&mut self.reasons.for_backlog)
    }

    /// Keeps the guest paused while a failed request is retried under `error_policy='stop'`. Its own I/O timeouts would
    /// otherwise turn the wait into an error. QEMU completes the pause only when the request has succeeded.
    pub fn wait_for_disks(&mut self, engine: &mut Engine<P>) -> Result<(), GuestError> {
        self.pause(engine)?;
        self.handle_events(engine);
        self.resume(engine)
    }

    fn pause(&mut self, engine: &Engine<P>) -> Result<(), GuestError> {
        self.vm.pause()?;
        self.policy.interrupted(engine.now());
        Ok(())
    }

    /// Resumes the guest unless it is halted or a pause reason remains.
    pub fn resume(&mut self, engine: &Engine<P>) -> Result<(), GuestError> {
        if self.may_run() {
            // Checkpoints of a crashed guest continue at the normal rate.
            if !self.lifecycle.needs_reset() {
                self.vm.resume()?;
            }
            self.policy.resumed(engine.now());
        }
        Ok(())
    }

    /// Stops the guest and saves its devices. Its preparation began the pause `stopping_for` ago. If `resumes` is set, the
    /// guest runs again at the end of the capture.
    pub fn stop_and_save(
        &mut self,
        engine: &mut Engine<P>,
        stopping_for: Duration,
        resumes: bool,
    ) -> Result<Pause, GuestError> {
        let (now, wall) = (engine.now(), engine.wall());
        let asked_at = now.checked_sub(stopping_for).unwrap_or(now);
        let paused_at = wall.checked_sub(stopping_for).unwrap_or(wall);
        let mut stopwatch = Stopwatch::start(asked_at);
        self.vm.stop_and_save(if resumes {
            AfterSave::Resume
        } else {
            AfterSave::StayPaused
        })?;
        let saved_at = engine.now();
        // The guest may have powered off just before the pause. QEMU then keeps it stopped, and a checkpoint is final.
        self.handle_events(engine);
        (self.pause_timer).record_stop(&mut stopwatch, (asked_at, paused_at), saved_at);
        Ok(Pause {
            asked_at,
            paused_at,
            saved_at,
            stopwatch,
        })
    }

    /// Arms the pause measurement, which the resume event completes. Long pauses with other causes are not measured.
    pub fn time_pause(&mut self, pause: &Pause) {
        if !self.lifecycle.is_halted()
            && self.lifecycle.crash().is_none()
            && !self.reasons.is_long_pause()
        {
            self.pause_timer.arm(pause.paused_at, pause.stopwatch);
        }
    }
}
