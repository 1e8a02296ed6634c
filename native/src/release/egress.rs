//! Wraps the network device so that sending requires a permit.

use std::io;
use std::os::fd::{AsFd, BorrowedFd};

use super::permit::{Acked, Matched, Promoted, Solo};
use crate::network::SourceAddress;
use crate::output_buffer::{OutputBuffer, PacketLog};

/// A non-blocking packet device: the TAP devices or a simulation. See [`crate::support::interfaces`] for the packet format.
pub trait Device {
    /// Name of the device that `packet` is routed to.
    fn name(&self, packet: &[u8]) -> &str;

    /// Sends one packet.
    ///
    /// # Errors
    /// If the device fails. The packet is dropped.
    fn send(&self, packet: &[u8]) -> io::Result<()>;

    /// Receives one inbound packet, if available.
    ///
    /// # Errors
    /// If the device fails.
    fn receive(&self, into: &mut [u8]) -> io::Result<Option<usize>>;

    /// Sets the offloads allowed on inbound packets. `offloads` maps an interface number to its flags.
    ///
    /// # Errors
    /// If the device rejects the flags.
    fn set_offloads(&self, _offloads: &dyn Fn(usize) -> u32) -> io::Result<()> {
        Ok(())
    }

    /// Claims the guest's addresses on this host, or gives them up. Sends nothing.
    ///
    /// # Errors
    /// If the device fails. A later call tries again.
    fn set_active(&self, _is_active: bool) -> io::Result<()> {
        Ok(())
    }

    /// Notes what an announcement needs to know about a packet that the guest has sent on another node.
    fn observe(&self, _packet: &[u8]) {}

    /// Notes that the sender of a packet is outside the guest.
    fn observe_inbound(&self, _packet: &[u8]) {}

    /// Whether the packet has one of the guest's source addresses.
    fn is_from_guest(&self, _packet: &[u8]) -> bool {
        false
    }

    /// The guest's source addresses, with the numbers of their interfaces.
    fn addresses(&self) -> Vec<(u8, SourceAddress)> {
        Vec::new()
    }

    /// Replaces those addresses.
    fn set_addresses(&self, _addresses: &[(u8, SourceAddress)]) {}

    /// Inbound packets that make the guest report its multicast groups.
    fn membership_queries(&self) -> Vec<Vec<u8>> {
        Vec::new()
    }
}

/// The guest's connection to the network.
#[derive(Debug)]
pub struct Egress<D> {
    device: D,
    released: u64,
    refused: u64,
    has_failed_to_switch: bool,
}

impl<D: Device> Egress<D> {
    /// Takes over an open device.
    pub fn new(device: D) -> Self {
        Self {
            device,
            released: 0,
            refused: 0,
            has_failed_to_switch: false,
        }
    }

    /// Releases the output of an acknowledged epoch, in order.
    pub fn release_epoch(&mut self, permit: &Acked, hold: &mut OutputBuffer) {
        hold.settle(permit.epoch(), |packet| self.emit(packet));
    }

    /// Releases the oldest packets of the current epoch, which the follower has produced too.
    pub fn release_matched(&mut self, permit: &Matched, hold: &mut OutputBuffer) {
        hold.settle_oldest(permit.packets(), |packet| self.emit(packet));
    }

    /// Releases all buffered output on entering solo mode.
    pub fn release_all(&mut self, _permit: &Solo, hold: &mut OutputBuffer) {
        hold.settle_all(|log| self.emit_all(log));
    }

    /// Releases one packet without buffering.
    pub fn release_packet(&mut self, _permit: &Solo, packet: &[u8]) {
        self.emit(packet);
    }

    /// Resends acknowledged output that the former primary may not have released. Networks permit duplicates.
    pub fn replay(&mut self, _permit: Promoted, log: &PacketLog) {
        self.emit_all(log);
    }

    /// Receives one inbound packet, if available. `offloads` gives the guest's offload flags for each interface.
    ///
    /// # Errors
    /// If the device fails.
    pub fn receive(
        &self,
        into: &mut [u8],
        offloads: &dyn Fn(usize) -> u32,
    ) -> io::Result<Option<usize>> {
        self.device.set_offloads(offloads)?;
        self.device.receive(into)
    }

    /// Tells the device whether the guest runs on this node. Each role calls this in every step, which retries a failure.
    /// A failure is not fatal, because this node may have the only copy of the guest.
    pub fn set_active(&mut self, is_active: bool) {
        let outcome = self.device.set_active(is_active);
        if let Err(error) = &outcome
            && !self.has_failed_to_switch
        {
            tracing::warn!(%error, "failed to switch a network port; retrying");
        }
        self.has_failed_to_switch = outcome.is_err();
    }

    /// Shows the device a packet from a checkpoint. Sends nothing.
    pub fn observe(&self, packet: &[u8]) {
        self.device.observe(packet);
    }

    /// Shows the device an inbound packet. Only the primary calls this, because other nodes receive the guest's own broadcasts.
    pub fn observe_inbound(&self, packet: &[u8]) {
        self.device.observe_inbound(packet);
    }

    /// Whether a packet that a secondary has received is the guest's own. The guest must not get it back, because a bridge in
    /// the guest would then look for the sender outside.
    pub fn is_from_guest(&self, packet: &[u8]) -> bool {
        self.device.is_from_guest(packet)
    }

    /// See [`Device::addresses`].
    pub fn addresses(&self) -> Vec<(u8, SourceAddress)> {
        self.device.addresses()
    }

    /// See [`Device::set_addresses`].
    pub fn set_addresses(&self, addresses: &[(u8, SourceAddress)]) {
        self.device.set_addresses(addresses);
    }

    /// Inbound packets for a promoted guest. Its answers tell snooping switches where its multicast groups are now.
    pub fn membership_queries(&self) -> Vec<Vec<u8>> {
        self.device.membership_queries()
    }

    /// Packets released since the engine started.
    pub fn released(&self) -> u64 {
        self.released
    }

    fn emit_all(&mut self, log: &PacketLog) {
        for packet in log.iter() {
            self.emit(packet);
        }
    }

    fn emit(&mut self, packet: &[u8]) {
        match self.device.send(packet) {
            Ok(()) => self.released += 1,
            Err(error) => {
                // Treat this as ordinary packet loss. Log only at powers of two.
                self.refused += 1;
                if self.refused.is_power_of_two() {
                    tracing::warn!(tap = self.device.name(packet), count = self.refused, %error, "failed to write a packet to the TAP device");
                }
            }
        }
    }
}

impl<D: AsFd> AsFd for Egress<D> {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.device.as_fd()
    }
}
