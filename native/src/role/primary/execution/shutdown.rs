//! Asks the guest to power off, or forces it off.

use super::Execution;
use crate::guest::RunControl;
use crate::role::primary::{Engine, Fatal, Ports};

pub(super) const NOT_RUNNING: &str = "the guest is no longer running on this node";

/// Why a command is refused, if it is.
pub type Refusal = Option<&'static str>;

/// How the guest is asked to shut down.
#[derive(Clone, Copy)]
pub enum ShutdownMode {
    Acpi,
    Agent,
}

impl<P: Ports> Execution<P> {
    pub fn shut_down(
        &mut self,
        engine: &mut Engine<P>,
        mode: ShutdownMode,
    ) -> Result<Refusal, Fatal> {
        if self.lifecycle.crash().is_some() || self.lifecycle.cancel_reboot() {
            // The paused guest cannot react to a request.
            return self.force_off(engine);
        }
        if self.lifecycle.is_halted() {
            return Ok(Some(NOT_RUNNING));
        }
        self.lifecycle.request_shutdown();
        self.request_shutdown(engine, mode)?;
        Ok(None)
    }

    pub(super) fn request_shutdown(
        &mut self,
        engine: &Engine<P>,
        mode: ShutdownMode,
    ) -> Result<(), Fatal> {
        match (mode, &engine.spec.machine.guest_agent) {
            (ShutdownMode::Agent, Some(_)) => engine.ports.request_agent_shutdown(),
            (ShutdownMode::Agent, None) => {
                tracing::warn!(
                    "shutdown_mode is agent, but the domain XML has no guest agent channel; pressing the ACPI power button"
                );
                self.vm.press_power_button()?;
            }
            (ShutdownMode::Acpi, _) => self.vm.press_power_button()?,
        }
        Ok(())
    }

    /// Forces the guest off, so that no node resumes it. Its final output is released as after a normal power-off.
    pub fn force_off(&mut self, engine: &mut Engine<P>) -> Result<Refusal, Fatal> {
        if self.lifecycle.is_halted() {
            return Ok(Some(NOT_RUNNING));
        }
        self.vm.pause()?;
        // The guest may have just powered off.
        self.handle_events(engine);
        if !self.lifecycle.is_halted() {
            tracing::info!(
                generation = self.generation,
                "forcing the guest off at the supervisor's request"
            );
            self.lifecycle.power_off();
        }
        Ok(None)
    }
}
