//! Delivers inbound packets to the guest, with back-pressure, and mirrors them to the secondary.

use std::time::{Duration, Instant};

use super::{Comparison, Engine, Execution, Fatal, Mode, OutputCommit, Peer, PeerLink, Ports};
use crate::guest::Network;
use crate::limits::{
    HEARTBEAT, INGRESS_BURST_BYTES, INGRESS_POLL_INTERVAL, MIRRORED_INPUTS_MAX_BYTES,
    MIRRORED_PACKET_MAX_BYTES, MIRRORING_BACKLOG_MAX_BYTES, PACKETS_PER_TURN,
};
use crate::wire::ControlKind;

/// Flow control for inbound packets.
#[derive(Debug, Default)]
pub struct Ingress {
    /// Bytes mirrored to the secondary in the current epoch.
    mirrored: usize,
    /// Bytes delivered since the guest's socket was last seen to have space.
    delivered: usize,
    /// When the guest's socket was first seen to be full.
    full_since: Option<Instant>,
}

impl Ingress {
    /// Resets the mirroring budget.
    pub fn start_epoch(&mut self) {
        self.mirrored = 0;
    }

    /// Whether the guest can accept more packets. If not, they stay in the TAP device, which applies back-pressure.
    fn has_room_for_inputs(&mut self, guest: &impl Network, now: Instant) -> bool {
        // Poll the socket once per batch instead of once per packet.
        if self.is_blocked() {
            if guest.has_room() {
                (self.delivered, self.full_since) = (0, None);
            } else {
                self.full_since.get_or_insert(now);
            }
        }
        !self.is_blocked()
    }

    /// Whether delivery is suspended until the guest's socket has space.
    pub fn is_blocked(&self) -> bool {
        self.delivered >= INGRESS_BURST_BYTES
    }

    /// When to poll a full socket again. The interval grows, because a guest without a NIC driver never reads it.
    pub fn next_poll(&self, now: Instant) -> Option<Instant> {
        let waited = self
            .full_since
            .map_or(Duration::ZERO, |since| now.saturating_duration_since(since));
        self.is_blocked()
            .then(|| now + (waited / 4).clamp(INGRESS_POLL_INTERVAL, HEARTBEAT))
    }

    /// Delivers inbound packets to the guest, and queues copies for the secondary if it `has_replica`.
    ///
    /// Mirroring is best effort and outside any epoch, because senders retransmit packets lost in a failover. It lets
    /// the promoted guest reply without waiting for their exponential back-off.
    pub fn deliver<P: Ports>(
        &mut self,
        engine: &Engine<P>,
        guest: &mut Execution<P>,
        output: &OutputCommit,
        peer: &mut Peer<P>,
        comparison: &mut Comparison,
        has_replica: bool,
    ) -> Result<(), Fatal> {
        for _ in 0..PACKETS_PER_TURN {
            if !self.has_room_for_inputs(&guest.vm, engine.now()) {
                break;
            }
            let offloads = |interface| guest.vm.offloads(interface);
            let received = engine.egress.receive(&mut guest.packet, &offloads);
            let Some(length) = received.map_err(Fatal::Tap)? else {
                break;
            };
            if matches!(output.mode(), Mode::Parked | Mode::Ended) {
                continue;
            }
            self.delivered += length;
            let packet = &guest.packet[..length];
            engine.egress.observe_inbound(packet);
            // The packet is dropped if the guest's queue is full.
            let is_queued = guest.vm.deliver(packet).map_err(Fatal::Network)?;
            // The follower must get the same input.
            let is_withheld = !is_queued && comparison.is_active();
            // The limit matches what the secondary retains, and keeps a flood from starving checkpoints.
            let fits = self.mirrored + length <= MIRRORED_INPUTS_MAX_BYTES;
            if !is_withheld && !comparison.forward(engine, peer, packet) && has_replica && fits {
                self.mirrored += mirror(guest, output, peer, length);
            }
        }
        Ok(())
    }
}

/// Queues a copy of the packet just received, unless it is too large or the link is busy. Returns the bytes queued.
pub fn mirror<P: Ports>(
    guest: &Execution<P>,
    output: &OutputCommit,
    peer: &mut Peer<P>,
    length: usize,
) -> usize {
    let has_room =
        |link: &mut PeerLink<P>| link.outgoing.pending_bytes() <= MIRRORING_BACKLOG_MAX_BYTES;
    if length > MIRRORED_PACKET_MAX_BYTES || !peer.sender().is_some_and(has_room) {
        return 0;
    }
    let (generation, epoch) = (guest.generation(), output.acked_epoch());
    peer.queue(
        ControlKind::Input,
        generation,
        epoch,
        &guest.packet[..length],
    );
    length
}
