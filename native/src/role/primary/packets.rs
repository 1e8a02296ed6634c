//! Reads the guest's outgoing packets and passes them to the output commit.

use super::{Engine, Fatal, Ports, Primary};
use crate::guest::Network;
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

    pub(super) fn count_outputs(&mut self, engine: &Engine<P>, before: usize) {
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
