//! Handles a guest that QEMU has stopped after a watchdog timeout or a panic.
//!
//! The event may be read during a checkpoint, while QEMU accepts no commands. The action therefore runs in a separate step.

use super::{Engine, Fatal, Ports, Primary};
use crate::control::messages::CrashKind;
use crate::guest::RunControl;
use crate::log_budget::LogBudget;
use crate::spec::{CrashAction, WatchdogAction};

/// While this exists, the engine does not resume the guest.
#[derive(Debug, Clone, Copy)]
pub(super) struct Crash {
    pub(super) kind: CrashKind,
    /// QEMU's name for the run state.
    pub(super) run_state: &'static str,
    /// The action, until it has been performed.
    pending: Option<CrashAction>,
}

/// The guest can cause these events at will.
static RESETS: LogBudget = LogBudget::new();
static CRASHES: LogBudget = LogBudget::new();

pub(super) fn note_reset<P: Ports>(engine: &Engine<P>) {
    RESETS.log(engine.now(), |suppressed| {
        tracing::info!(suppressed, "the guest was reset");
    });
}

pub(super) fn note_crash_kernel<P: Ports>(engine: &mut Engine<P>) {
    engine.statistics.record_crash();
    CRASHES.log(engine.now(), |suppressed| {
        tracing::warn!(
            suppressed,
            "the guest panicked and is starting its crash kernel"
        );
    });
}

impl<P: Ports> Primary<P> {
    pub(super) fn note_watchdog(&mut self, engine: &mut Engine<P>) {
        engine.statistics.record_crash();
        let action = engine.spec.machine.on_watchdog;
        CRASHES.log(engine.now(), |suppressed| {
            let action = action.map(tracing::field::debug);
            tracing::warn!(action, suppressed, "the guest's watchdog expired");
        });
        let action = match action {
            Some(WatchdogAction::Poweroff) => CrashAction::Destroy,
            Some(WatchdogAction::Pause) => CrashAction::Preserve,
            // QEMU performs the other actions, and the guest keeps running.
            _ => return,
        };
        self.crash = Some(Crash {
            kind: CrashKind::Watchdog,
            run_state: "watchdog",
            pending: Some(action),
        });
    }

    pub(super) fn note_panic(&mut self, engine: &mut Engine<P>) {
        engine.statistics.record_crash();
        let action = engine.spec.machine.on_crash.unwrap_or_default();
        CRASHES.log(engine.now(), |suppressed| {
            tracing::warn!(?action, suppressed, "the guest panicked");
        });
        self.crash = Some(Crash {
            kind: CrashKind::Panic,
            run_state: "guest-panicked",
            pending: Some(action),
        });
    }

    /// Performs the pending action, if there is one.
    pub(super) fn handle_crash(&mut self, engine: &mut Engine<P>) -> Result<(), Fatal> {
        // After its final checkpoint the guest must not change.
        let crash = self.crash.as_mut().filter(|_| self.halt.is_none());
        let Some(action) = crash.and_then(|crash| crash.pending.take()) else {
            return Ok(());
        };
        // The watchdog only requests a stop. QEMU drops that request if a checkpoint resumes the guest first.
        self.guest.pause()?;
        self.pause = None;
        match action {
            CrashAction::Destroy => self.guest_ended(engine),
            CrashAction::Restart => {
                self.crash = None;
                self.guest.reset()?;
                self.resume_guest(engine)?;
            }
            CrashAction::Preserve => {
                engine.report_error("the guest is paused after a panic or watchdog timeout; run kemari reset to boot it again".to_owned());
                self.publish_status(engine);
            }
        }
        Ok(())
    }
}
