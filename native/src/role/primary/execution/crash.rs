//! Handles a guest that QEMU has stopped after a watchdog timeout or a panic.
//!
//! The event may be read during a checkpoint, while QEMU accepts no commands. The action therefore runs in a separate step.

use super::Execution;
use crate::control::ReplyHandle;
use crate::control::messages::CrashKind;
use crate::control::messages::Subsystem;
use crate::guest::{RunControl, RunState};
use crate::role::primary::{Engine, Fatal, Ports};
use crate::role::report_run_state;
use crate::spec::{CrashAction, WatchdogAction};
use crate::support::log_budget::LogBudget;

/// The guest can cause these events at will.
static RESETS: LogBudget = LogBudget::new();
static CRASHES: LogBudget = LogBudget::new();

pub(super) fn note_reset<P: Ports>(engine: &mut Engine<P>) {
    let now = engine.now();
    engine.statistics.record_reset(now);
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

impl<P: Ports> Execution<P> {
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
        self.lifecycle.record_crash(CrashKind::Watchdog, action);
    }

    pub(super) fn note_panic(&mut self, engine: &mut Engine<P>) {
        engine.statistics.record_crash();
        let action = engine.spec.machine.on_crash.unwrap_or_default();
        CRASHES.log(engine.now(), |suppressed| {
            tracing::warn!(?action, suppressed, "the guest panicked");
        });
        self.lifecycle.record_crash(CrashKind::Panic, action);
    }

    /// Replies with the guest's run state. For a crashed guest, that is QEMU's name for the crash.
    pub fn check(&mut self, reply: ReplyHandle) -> Result<(), Fatal> {
        let state = match self.lifecycle.crash() {
            Some(CrashKind::Watchdog) => RunState::Broken("watchdog".to_owned()),
            Some(CrashKind::Panic) => RunState::Broken("guest-panicked".to_owned()),
            None => self.vm.run_state()?,
        };
        report_run_state(state, reply);
        Ok(())
    }

    /// Performs the pending action, if there is one. Returns true if the guest stays paused for the operator.
    pub fn handle_crash(&mut self, engine: &Engine<P>) -> Result<bool, Fatal> {
        let Some(action) = self.lifecycle.take_crash_action() else {
            return Ok(false);
        };
        // The watchdog only requests a stop. QEMU drops that request if a checkpoint resumes the guest first.
        self.vm.pause()?;
        self.pause_timer.cancel();
        match action {
            CrashAction::Destroy => self.lifecycle.power_off(),
            CrashAction::Restart => {
                self.lifecycle.clear_crash();
                self.vm.reset()?;
                self.resume(engine)?;
            }
            CrashAction::Preserve => {
                let message = "the guest is paused after a panic or watchdog timeout; run kemari reset to boot it again";
                engine.report(Subsystem::Guest, message.to_owned(), None);
            }
        }
        Ok(action == CrashAction::Preserve)
    }
}
