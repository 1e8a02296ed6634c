//! Packets between the guest and the world.

use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use super::{Engine, Fatal, Mode, Ports, Primary};
use crate::clock::Clock;
use crate::fault::{Fault, makes};
use crate::guest::{GuestError, Vm};
use crate::hold::Hold;
use crate::interfaces::agent_bytes;
use crate::limits::{
    GIVEN_AT_ONCE_BYTES, HEARTBEAT, MIRRORED_INPUTS_MAX_BYTES, MIRRORED_PACKET_MAX_BYTES,
    MIRRORING_BACKLOG_MAX_BYTES, NET_SOCKET_BYTES, PACKETS_PER_TURN, ROOM_LOOK,
};
use crate::release::{Device, Outlet};
use crate::wire::ControlKind;

/// Buffers an outgoing packet, or releases it immediately in solo mode.
fn pass_on<D: Device>(mode: &Mode, hold: &mut Hold, outlet: &mut Outlet<D>, packet: &[u8]) {
    match mode {
        Mode::Solo(permit) => outlet.release_packet(permit, packet),
        Mode::Guarded | Mode::Settling(_) => hold.push(packet),
        Mode::Parked | Mode::Ended => {}
    }
}

impl<P: Ports> Primary<P> {
    /// Reads a batch of outgoing packets from the guest.
    pub(super) fn take_outputs(&mut self, engine: &mut Engine<P>) -> Result<(), Fatal> {
        let before = self.hold.packets();
        for _ in 0..PACKETS_PER_TURN {
            if self.hold.is_full() || self.take_output(engine)?.is_none() {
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
        let before = self.hold.packets();
        let all_taken = loop {
            if self.hold.is_full() {
                break false;
            }
            if self.take_output(engine)?.is_none() {
                break true;
            }
        };
        self.count_outputs(engine, before);
        Ok(all_taken)
    }

    /// Whether the sealed epoch contains guest agent output. QEMU continues a blocked write to the channel even while the guest is
    /// stopped, and that modifies guest RAM. Such an epoch therefore cannot be the final one.
    pub(super) fn agent_may_send_more(&self) -> bool {
        self.hold
            .sealed()
            .iter()
            .any(|packet| agent_bytes(packet).is_some())
    }

    fn count_outputs(&mut self, engine: &Engine<P>, before: usize) {
        let joined = u32::try_from(self.hold.packets() - before).unwrap_or(u32::MAX);
        self.policy.output(joined, engine.now());
    }

    /// Reads up to one socket buffer of output before a pause. When the socket is full, QEMU queues packets internally
    /// and drops them if the guest stops. Freeing space lets QEMU flush that queue first.
    pub(super) fn make_room(&mut self, engine: &mut Engine<P>) -> Result<(), Fatal> {
        let before = self.hold.packets();
        let mut taken = 0;
        while taken < NET_SOCKET_BYTES
            && !self.hold.is_full()
            && let Some(length) = self.take_output(engine)?
        {
            taken += length;
        }
        self.count_outputs(engine, before);
        Ok(())
    }

    /// Reads one packet, if available, and returns its length.
    fn take_output(&mut self, engine: &mut Engine<P>) -> Result<Option<usize>, Fatal> {
        let length = (self.guest.receive(&mut self.packet[..])).map_err(Fatal::Network)?;
        if let Some(length) = length {
            let packet = &self.packet[..length];
            pass_on(&self.mode, &mut self.hold, &mut engine.outlet, packet);
        }
        Ok(length)
    }

    /// Adds the running guest's dirty pages to the pending set. A scan can be slow (`guest/dirty/compare.rs`), so this
    /// keeps reading guest output. Returns false if the output buffer reached its high-water mark. The scan is then
    /// incomplete, and the guest must be paused first.
    pub(super) fn look(
        &mut self,
        engine: &mut Engine<P>,
    ) -> Result<Result<bool, GuestError>, Fatal> {
        let before = self.hold.packets();
        let drains = !makes(Fault::NoDrainWhileLooking);
        let runs = drains && self.halt.is_none() && !self.standing.still();
        let is_stopped_when_full = runs && !self.leaves_alone();
        let Self {
            guest,
            owed,
            link,
            mode,
            hold,
            packet,
            ..
        } = self;
        let mut failed = None;
        let found = guest.look_for_dirty(owed, &mut |receive| {
            engine.board.beat();
            if let Some(link) = link {
                link.say_alive(engine.clock.now());
            }
            let mut taken = 0;
            while runs && taken < NET_SOCKET_BYTES && !hold.is_above_high_water() {
                match receive(&mut packet[..]) {
                    Ok(Some(length)) => {
                        pass_on(mode, hold, &mut engine.outlet, &packet[..length]);
                        taken += length;
                    }
                    Ok(None) => break,
                    Err(error) => {
                        failed = Some(error);
                        return ControlFlow::Break(());
                    }
                }
            }
            if is_stopped_when_full && hold.is_above_high_water() {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        });
        self.count_outputs(engine, before);
        match failed {
            Some(error) => Err(Fatal::Network(error)),
            None => Ok(found.map(|found| found.is_continue())),
        }
    }

    /// Delivers inbound packets to the guest and mirrors them to the secondary.
    ///
    /// Mirroring is best effort and outside any epoch, because senders retransmit packets lost in a failover. It lets
    /// the promoted guest reply without waiting for their exponential back-off.
    pub(super) fn take_inputs(&mut self, engine: &mut Engine<P>) -> Result<(), Fatal> {
        for _ in 0..PACKETS_PER_TURN {
            if !self.has_room_for_inputs(engine.now()) {
                break;
            }
            let offloads = |interface| self.guest.offloads(interface);
            let Some(length) = engine
                .outlet
                .receive(&mut self.packet[..], &offloads)
                .map_err(Fatal::Tap)?
            else {
                break;
            };
            if !matches!(self.mode, Mode::Parked | Mode::Ended) {
                self.given += length;
                // The packet is dropped if the guest's queue is full.
                self.guest
                    .deliver(&self.packet[..length])
                    .map_err(Fatal::Network)?;
                self.mirror(length);
            }
        }
        self.flush_link(engine);
        Ok(())
    }

    /// Whether the guest has taken enough of what it was given to be given more. Else it waits in the TAP device, which tells the
    /// sender's side, and is not lost here.
    fn has_room_for_inputs(&mut self, now: Instant) -> bool {
        // It is not asked for every packet.
        if self.inputs_wait() {
            if self.guest.has_room() {
                (self.given, self.crowded_since) = (0, None);
            } else {
                self.crowded_since.get_or_insert(now);
            }
        }
        !self.inputs_wait()
    }

    /// Whether what the world has sent waits for the guest.
    pub(super) fn inputs_wait(&self) -> bool {
        self.given >= GIVEN_AT_ONCE_BYTES
    }

    /// When to look next whether the guest has room, if something waits: the longer it had none, the later. One without a driver
    /// never has.
    pub(super) fn room_look(&self, now: Instant) -> Option<Instant> {
        let waited = self
            .crowded_since
            .map_or(Duration::ZERO, |since| now.saturating_duration_since(since));
        self.inputs_wait()
            .then(|| now + (waited / 4).clamp(ROOM_LOOK, HEARTBEAT))
    }

    /// Mirrors the packet just received. The per-epoch limit matches what the secondary retains and keeps a flood from
    /// starving checkpoints. It does not apply after a switchover, when there are no more checkpoints.
    pub(super) fn mirror(&mut self, length: usize) {
        let wanted = matches!(self.mode, Mode::Guarded) && self.baseline.is_none();
        if let Some(link) = &mut self.link
            && wanted
            && length <= MIRRORED_PACKET_MAX_BYTES
            && (self.mirrored + length <= MIRRORED_INPUTS_MAX_BYTES
                || self.forwarding_until.is_some())
            && link.outgoing.pending_bytes() <= MIRRORING_BACKLOG_MAX_BYTES
        {
            self.mirrored += length;
            let packet = &self.packet[..length];
            link.encoder()
                .control(ControlKind::Input, self.generation, self.epoch, packet);
        }
    }
}
