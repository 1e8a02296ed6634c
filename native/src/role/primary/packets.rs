//! Reads the guest's outgoing packets and passes them to the output commit.

use std::ops::ControlFlow;

use super::{Engine, Failure, Fatal, Ports, Primary};
use crate::clock::Clock;
use crate::fault::{Fault, is_injected};
use crate::guest::dirty::Purpose;
use crate::guest::{Memory, Network};
use crate::limits::{NET_SOCKET_BYTES, PACKETS_PER_TURN};

impl<P: Ports> Primary<P> {
    /// Reads a batch of outgoing packets from the guest.
    pub(super) fn read_outputs(&mut self, engine: &mut Engine<P>) -> Result<(), Fatal> {
        let before = self.output.buffer().packets();
        for _ in 0..PACKETS_PER_TURN {
            if self.output.buffer().is_full() || self.read_output(engine)?.is_none() {
                break;
            }
        }
        self.count_outputs(engine, before);
        Ok(())
    }

    /// Reads the paused guest's remaining output, which belongs to the ending epoch. The socket's size bounds the loop.
    ///
    /// Returns false if the output buffer filled up. The rest stays in the socket and joins a later epoch, which is
    /// safe because that checkpoint includes this one.
    pub(super) fn drain_outputs(&mut self, engine: &mut Engine<P>) -> Result<bool, Fatal> {
        let before = self.output.buffer().packets();
        let all_taken = loop {
            if self.output.buffer().is_full() {
                break false;
            }
            if self.read_output(engine)?.is_none() {
                break true;
            }
        };
        self.count_outputs(engine, before);
        Ok(all_taken)
    }

    fn count_outputs(&mut self, engine: &Engine<P>, before: usize) {
        let joined = u32::try_from(self.output.buffer().packets() - before).unwrap_or(u32::MAX);
        let now = engine.now();
        if joined > 0 {
            self.output.note_buffered(now);
        }
        self.policy.output(joined, now);
    }

    /// Reads up to one socket buffer of output before a pause. When the socket is full, QEMU queues packets internally
    /// and drops them if the guest stops. Freeing space lets QEMU flush that queue first.
    pub(super) fn drain_before_pause(&mut self, engine: &mut Engine<P>) -> Result<(), Fatal> {
        let before = self.output.buffer().packets();
        let mut taken = 0;
        while taken < NET_SOCKET_BYTES
            && !self.output.buffer().is_full()
            && let Some(length) = self.read_output(engine)?
        {
            taken += length;
        }
        self.count_outputs(engine, before);
        Ok(())
    }

    /// Adds the running guest's dirty pages to the pending set. A scan can be slow (`guest/dirty/compare.rs`), so this
    /// keeps reading guest output. Returns false if the output buffer reached its high-water mark. The scan is then
    /// incomplete, and the guest must be paused first.
    pub(super) fn scan_dirty_pages(
        &mut self,
        engine: &mut Engine<P>,
        purpose: Purpose,
    ) -> Result<bool, Failure> {
        let before = self.output.buffer().packets();
        let drains = !is_injected(Fault::NoDrainDuringScan);
        let runs = drains && !self.lifecycle.is_halted() && !self.pause_reasons.any();
        let is_stopped_when_full = runs && !self.is_shutting_down_disconnected();
        let Self {
            guest,
            capture,
            peer,
            output,
            packet,
            ..
        } = self;
        let mut failed = None;
        let found = guest.scan_dirty(capture.pending_mut(), purpose, &mut |receive| {
            engine.shared_status.beat();
            if let Some(link) = peer.sender() {
                link.send_heartbeat(engine.clock.now());
            }
            let mut taken = 0;
            while runs && taken < NET_SOCKET_BYTES && !output.buffer().is_above_high_water() {
                match receive(&mut packet[..]) {
                    Ok(Some(length)) => {
                        output.push(&mut engine.egress, &packet[..length]);
                        taken += length;
                    }
                    Ok(None) => break,
                    Err(error) => {
                        failed = Some(error);
                        return ControlFlow::Break(());
                    }
                }
            }
            if is_stopped_when_full && output.buffer().is_above_high_water() {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        });
        self.count_outputs(engine, before);
        match failed {
            Some(error) => Err(Fatal::Network(error).into()),
            None => Ok(found.map_err(Failure::Tracking)?.is_continue()),
        }
    }

    /// Reads one packet, if available, and returns its length.
    fn read_output(&mut self, engine: &mut Engine<P>) -> Result<Option<usize>, Fatal> {
        let length = (self.guest.receive(&mut self.packet[..])).map_err(Fatal::Network)?;
        if let Some(length) = length {
            let packet = &self.packet[..length];
            self.output.push(&mut engine.egress, packet);
        }
        Ok(length)
    }
}
