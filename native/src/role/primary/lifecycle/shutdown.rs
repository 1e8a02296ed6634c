//! Guest shutdown: requests the power-off, releases the final output and ensures that no replica resumes the guest.

use crate::control::{ErrorCode, Event, OkBody, ReplyHandle};
use crate::guest::RunControl;
use crate::link::LinkError;
use crate::report;
use crate::role::primary::{Engine, Fatal, Mode, Ports, Primary};
use crate::wire::{ControlKind, FrameKind, Header};

pub(super) const NOT_RUNNING: &str = "the guest is no longer running on this node";

/// How the guest is asked to shut down.
#[derive(Clone, Copy)]
pub enum ShutdownMode {
    Acpi,
    Agent,
}

impl<P: Ports> Primary<P> {
    /// Whether the guest is halted, parked or ended.
    pub(super) fn has_left(&self) -> bool {
        self.lifecycle.is_halted() || matches!(self.output.mode(), Mode::Parked | Mode::Ended)
    }

    pub(in crate::role::primary) fn shut_down(
        &mut self,
        engine: &mut Engine<P>,
        mode: ShutdownMode,
        reply: ReplyHandle,
    ) -> Result<(), Fatal> {
        if self.lifecycle.crash().is_some() || self.lifecycle.cancel_reboot() {
            // The paused guest cannot react to a request.
            return self.end_guest(engine, reply);
        }
        if self.has_left() {
            reply.error(ErrorCode::WrongRole, NOT_RUNNING);
            return Ok(());
        }
        self.lifecycle.request_shutdown();
        self.request_shutdown(engine, mode)?;
        reply.ok(OkBody::Empty);
        Ok(())
    }

    pub(super) fn request_shutdown(
        &mut self,
        engine: &mut Engine<P>,
        mode: ShutdownMode,
    ) -> Result<(), Fatal> {
        match (mode, &engine.spec.machine.guest_agent) {
            (ShutdownMode::Agent, Some(_)) => engine.ports.request_agent_shutdown(),
            (ShutdownMode::Agent, None) => {
                tracing::warn!(
                    "shutdown_mode is agent, but the domain XML has no guest agent channel; pressing the ACPI power button"
                );
                self.guest.press_power_button()?;
            }
            (ShutdownMode::Acpi, _) => self.guest.press_power_button()?,
        }
        Ok(())
    }

    /// Forces the guest off, so that no node resumes it. Its final output is released as after a normal power-off.
    pub(in crate::role::primary) fn end_guest(
        &mut self,
        engine: &mut Engine<P>,
        reply: ReplyHandle,
    ) -> Result<(), Fatal> {
        if self.has_left() {
            reply.error(ErrorCode::WrongRole, NOT_RUNNING);
            return Ok(());
        }
        self.guest.pause()?;
        // The guest may have just powered off.
        self.handle_events(engine);
        if !self.lifecycle.is_halted() {
            tracing::info!(
                generation = self.generation,
                "forcing the guest off at the supervisor's request"
            );
            self.lifecycle.power_off();
        }
        self.finish_shutdown_if_solo(engine);
        reply.ok(OkBody::Empty);
        Ok(())
    }

    /// Completes the shutdown if the guest has powered off and has no replica. With a replica, the final output needs one more
    /// checkpoint. The secondary is notified after that.
    pub(in crate::role::primary) fn finish_shutdown_if_solo(&mut self, engine: &mut Engine<P>) {
        if self.lifecycle.is_powered_off() && matches!(self.output.mode(), Mode::Solo(_)) {
            // Drain the socket now, because `Mode::Ended` drops all output.
            if let Err(error) = self.drain_outputs(engine) {
                engine.report_error(format!(
                    "failed to read the guest's final packets: {}",
                    report::chain(&error)
                ));
            }
            self.finish_shutdown(engine);
        }
    }

    pub(in crate::role::primary) fn finish_shutdown(&mut self, engine: &mut Engine<P>) {
        self.output.end();
        self.close_link(engine, None);
        self.publish_status(engine);
        engine.events.send(Event::GuestEnded {
            generation: self.generation,
        });
    }

    /// Whether the guest has powered off and all of its output is released.
    pub(crate) fn is_over(&self) -> bool {
        self.lifecycle.is_over()
    }

    /// Notifies the secondary of the power-off once the final output is released.
    pub(in crate::role::primary) fn announce_power_off(&mut self) {
        if self.is_over()
            && self.is_ready_for_checkpoint()
            && let Some(link) = self.peer.sender()
        {
            link.encoder().control(
                ControlKind::End,
                self.generation,
                self.output.acked_epoch(),
                &[],
            );
            self.lifecycle.announce_power_off();
        }
    }

    pub(in crate::role::primary) fn handle_end_ack(
        &mut self,
        engine: &mut Engine<P>,
        header: &Header,
    ) -> Result<(), LinkError> {
        if !self.lifecycle.is_power_off_announced() || header.generation != self.generation {
            return Err(LinkError::UnexpectedFrame {
                found: FrameKind::EndAck,
                state: "no guest power-off was announced",
            });
        }
        self.finish_shutdown(engine);
        Ok(())
    }
}
