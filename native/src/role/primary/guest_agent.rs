//! Serves the guest agent socket from the primary's event loop on a real host.

use std::os::unix::net::UnixStream;

use super::{Engine, Fatal, Mode, Primary};
use crate::guest::RunControl;
use crate::host::Host;

impl Primary<Host> {
    /// The guest agent channel. A halted guest receives no input, because QEMU would write it to guest RAM.
    pub(super) fn agent_port(&self) -> Option<&UnixStream> {
        self.guest.agent_port().filter(|_| self.halt.is_none())
    }

    /// Keeps the socket open while the guest runs here, and falls back to ACPI if a shutdown through the agent fails.
    pub(super) fn update_agent(&mut self, engine: &Engine<Host>) -> Result<(), Fatal> {
        let mut agent = engine.ports.agent.borrow_mut();
        if matches!(self.output.mode(), Mode::Parked | Mode::Ended)
            || self.forwarding_until.is_some()
        {
            agent.close();
        } else if self.halt.is_none() {
            agent.open();
            if let Some(failure) = agent.take_shutdown_failure(engine.now()) {
                tracing::warn!("{failure}; pressing the ACPI power button");
                self.guest.press_power_button()?;
            }
        }
        Ok(())
    }
}
