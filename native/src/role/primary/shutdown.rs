//! Guest power-off: releases the final output and ensures that no replica resumes the guest.

use super::{Engine, Halt, Mode, Ports, Primary};
use crate::control::Event;
use crate::link::LinkError;
use crate::report;
use crate::wire::{ControlKind, FrameKind, Header};

impl<P: Ports> Primary<P> {
    /// Handles a power-off, which ends the generation.
    pub(super) fn guest_ended(&mut self, engine: &mut Engine<P>) {
        self.halt = Some(Halt::PoweredOff);
        self.last_acked = false;
        // With a replica, the final output needs one more checkpoint. The secondary is notified after that.
        self.finish_shutdown_if_solo(engine);
    }

    /// Completes the shutdown if the guest has powered off and has no replica.
    pub(super) fn finish_shutdown_if_solo(&mut self, engine: &mut Engine<P>) {
        if self.halt == Some(Halt::PoweredOff) && matches!(self.output.mode(), Mode::Solo(_)) {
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

    pub(super) fn finish_shutdown(&mut self, engine: &Engine<P>) {
        self.output.end();
        self.close_link(engine);
        self.publish_status(engine);
        engine.events.send(Event::GuestEnded {
            generation: self.generation,
        });
    }

    /// Whether the guest has powered off and all of its output is released.
    pub(crate) fn is_over(&self) -> bool {
        self.halt == Some(Halt::PoweredOff) && self.last_acked
    }

    /// Notifies the secondary of the power-off once the final output is released.
    pub(super) fn announce_power_off(&mut self) {
        if self.is_over()
            && self.is_ready_for_checkpoint()
            && let Some(link) = self.peer.link_mut()
        {
            link.encoder()
                .control(ControlKind::End, self.generation, self.epoch, &[]);
            self.power_off_announced = true;
        }
    }

    pub(super) fn handle_end_ack(
        &mut self,
        engine: &Engine<P>,
        header: &Header,
    ) -> Result<(), LinkError> {
        if !self.power_off_announced || header.generation != self.generation {
            return Err(LinkError::UnexpectedFrame {
                found: FrameKind::EndAck,
                state: "no guest power-off was announced",
            });
        }
        self.finish_shutdown(engine);
        Ok(())
    }
}
