//! Reads the guest's outgoing packets into the output buffer.

use super::OutputCommit;
use crate::guest::Network;
use crate::limits::{NET_SOCKET_BYTES, PACKETS_PER_TURN};
use crate::role::primary::{Engine, Execution, Fatal, Ports};

impl OutputCommit {
    /// Reads a batch of outgoing packets from the guest.
    pub fn read<P: Ports>(
        &mut self,
        engine: &mut Engine<P>,
        guest: &mut Execution<P>,
    ) -> Result<(), Fatal> {
        self.read_while(engine, guest, |packets, _| packets < PACKETS_PER_TURN)?;
        Ok(())
    }

    /// Reads up to one socket buffer of output before a pause. When the socket is full, QEMU queues packets internally
    /// and drops them if the guest stops. Freeing space lets QEMU flush that queue first.
    pub fn drain_before_pause<P: Ports>(
        &mut self,
        engine: &mut Engine<P>,
        guest: &mut Execution<P>,
    ) -> Result<(), Fatal> {
        self.read_while(engine, guest, |_, bytes| bytes < NET_SOCKET_BYTES)?;
        Ok(())
    }

    /// Reads the paused guest's remaining output, which belongs to the ending epoch. The socket's size bounds the loop.
    ///
    /// Returns false if the output buffer filled up. The rest stays in the socket and joins a later epoch, which is
    /// safe because that checkpoint includes this one.
    pub fn drain<P: Ports>(
        &mut self,
        engine: &mut Engine<P>,
        guest: &mut Execution<P>,
    ) -> Result<bool, Fatal> {
        self.read_while(engine, guest, |_, _| true)
    }

    /// Reads while `wants_more` holds for the packets and bytes read so far. Returns true if that empties the socket.
    fn read_while<P: Ports>(
        &mut self,
        engine: &mut Engine<P>,
        guest: &mut Execution<P>,
        wants_more: impl Fn(usize, usize) -> bool,
    ) -> Result<bool, Fatal> {
        let (before, mut packets, mut bytes) = (self.buffer.packets(), 0, 0);
        let is_empty = loop {
            if !wants_more(packets, bytes) || self.buffer.is_full() {
                break false;
            }
            let Some(length) = (guest.vm.receive(&mut guest.packet)).map_err(Fatal::Network)?
            else {
                break true;
            };
            self.push(&mut engine.egress, &guest.packet[..length]);
            (packets, bytes) = (packets + 1, bytes + length);
        };
        self.count_packets(engine, guest, before);
        Ok(is_empty)
    }

    /// Records the arrival of the packets that the buffer has gained since it held `before`.
    pub fn count_packets<P: Ports>(
        &mut self,
        engine: &Engine<P>,
        guest: &mut Execution<P>,
        before: usize,
    ) {
        let joined = u32::try_from(self.buffer.packets() - before).unwrap_or(u32::MAX);
        let now = engine.now();
        if joined > 0 {
            self.note_buffered(now);
        }
        guest.policy.output(joined, now);
    }
}
