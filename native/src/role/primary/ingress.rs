//! Delivers inbound packets to the guest, with back-pressure, and mirrors them to the secondary.

use std::time::{Duration, Instant};

use super::{Engine, Fatal, Mode, Ports, Primary};
use crate::guest::Network;
use crate::limits::{
    HEARTBEAT, INGRESS_BURST_BYTES, INGRESS_POLL_INTERVAL, MIRRORED_INPUTS_MAX_BYTES,
    MIRRORED_PACKET_MAX_BYTES, MIRRORING_BACKLOG_MAX_BYTES, PACKETS_PER_TURN,
};
use crate::wire::ControlKind;

/// Flow control for inbound packets.
#[derive(Debug, Default)]
pub(super) struct Ingress {
    /// Bytes mirrored to the secondary in the current epoch.
    mirrored: usize,
    /// Bytes delivered since the guest's socket was last seen to have space.
    delivered: usize,
    /// When the guest's socket was first seen to be full.
    full_since: Option<Instant>,
}

impl Ingress {
    /// Resets the mirroring budget.
    pub(super) fn start_epoch(&mut self) {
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
    pub(super) fn is_blocked(&self) -> bool {
        self.delivered >= INGRESS_BURST_BYTES
    }

    /// When to poll a full socket again. The interval grows, because a guest without a NIC driver never reads it.
    pub(super) fn next_poll(&self, now: Instant) -> Option<Instant> {
        let waited = self
            .full_since
            .map_or(Duration::ZERO, |since| now.saturating_duration_since(since));
        self.is_blocked()
            .then(|| now + (waited / 4).clamp(INGRESS_POLL_INTERVAL, HEARTBEAT))
    }
}

impl<P: Ports> Primary<P> {
    /// Delivers inbound packets to the guest and mirrors them to the secondary.
    ///
    /// Mirroring is best effort and outside any epoch, because senders retransmit packets lost in a failover. It lets
    /// the promoted guest reply without waiting for their exponential back-off.
    pub(super) fn deliver_inputs(&mut self, engine: &Engine<P>) -> Result<(), Fatal> {
        for _ in 0..PACKETS_PER_TURN {
            if !self.ingress.has_room_for_inputs(&self.guest, engine.now()) {
                break;
            }
            let offloads = |interface| self.guest.offloads(interface);
            let Some(length) = engine
                .egress
                .receive(&mut self.packet[..], &offloads)
                .map_err(Fatal::Tap)?
            else {
                break;
            };
            if !matches!(self.output.mode(), Mode::Parked | Mode::Ended) {
                self.ingress.delivered += length;
                // The packet is dropped if the guest's queue is full.
                let is_queued =
                    (self.guest.deliver(&self.packet[..length])).map_err(Fatal::Network)?;
                // The follower must get the same input.
                let is_withheld = !is_queued && self.comparison.is_active();
                if !is_withheld && !self.forward_to_follower(engine, length) {
                    self.mirror(length);
                }
            }
        }
        self.flush_link();
        Ok(())
    }

    /// Mirrors the packet just received. The per-epoch limit matches what the secondary retains and keeps a flood from
    /// starving checkpoints. It does not apply after a switchover, when there are no more checkpoints.
    pub(super) fn mirror(&mut self, length: usize) {
        let wanted = matches!(self.output.mode(), Mode::Replicated) && self.initial_sync.is_none();
        if let Some(link) = self.peer.sender()
            && wanted
            && length <= MIRRORED_PACKET_MAX_BYTES
            && (self.ingress.mirrored + length <= MIRRORED_INPUTS_MAX_BYTES
                || self.forwarding_until.is_some())
            && link.outgoing.pending_bytes() <= MIRRORING_BACKLOG_MAX_BYTES
        {
            self.ingress.mirrored += length;
            let packet = &self.packet[..length];
            link.encoder().control(
                ControlKind::Input,
                self.generation,
                self.output.acked_epoch(),
                packet,
            );
        }
    }
}
