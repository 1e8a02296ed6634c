//! The destinations of released output on a real host: the TAP devices and the guest agent socket.

use std::cell::RefCell;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::rc::Rc;

use super::{AgentServer, Device};
use crate::network::{Port, SourceAddress};
use crate::support::interfaces::{Interfaces, agent_bytes, packet_of};

/// Routes each packet by its interface number.
#[derive(Debug)]
pub struct HostDevice {
    /// One port for each NIC.
    pub ports: Interfaces<Port>,
    /// Shared with the primary's event loop, which serves the clients.
    pub agent: Rc<RefCell<AgentServer>>,
}

impl Device for HostDevice {
    fn name(&self, packet: &[u8]) -> &str {
        let port = self.ports.address(packet).map(|(port, _)| port);
        port.unwrap_or(self.ports.first()).tap().name()
    }

    fn send(&self, packet: &[u8]) -> io::Result<()> {
        if let Some(bytes) = agent_bytes(packet) {
            self.agent.borrow_mut().send(bytes);
            return Ok(());
        }
        // The handshake has verified that both hosts have the same interfaces.
        let (port, frame) = self.ports.address(packet).ok_or(io::ErrorKind::NotFound)?;
        port.send(frame)
    }

    fn receive(&self, into: &mut [u8]) -> io::Result<Option<usize>> {
        self.ports
            .receive(into, |port, frame| port.tap().receive(frame))
    }

    fn set_offloads(&self, offloads: &dyn Fn(usize) -> u32) -> io::Result<()> {
        let mut ports = self.ports.iter().enumerate();
        ports.try_for_each(|(number, port)| port.tap().set_offloads(offloads(number)))
    }

    fn set_active(&self, is_active: bool) -> io::Result<()> {
        // One failed port must not disconnect the others.
        let mut outcome = Ok(());
        for port in self.ports.iter() {
            outcome = outcome.and(port.set_active(is_active));
        }
        outcome
    }

    fn observe(&self, packet: &[u8]) {
        if let Some((port, frame)) = self.ports.address(packet) {
            port.observe(frame);
        }
    }

    fn observe_inbound(&self, packet: &[u8]) {
        if let Some((port, frame)) = self.ports.address(packet) {
            port.observe_inbound(frame);
        }
    }

    fn is_from_guest(&self, packet: &[u8]) -> bool {
        (self.ports.address(packet)).is_some_and(|(port, frame)| port.is_from_guest(frame))
    }

    fn addresses(&self) -> Vec<(u8, SourceAddress)> {
        let of_port = |(port, number): (&Port, u8)| std::iter::repeat(number).zip(port.addresses());
        self.ports.iter().zip(0..).flat_map(of_port).collect()
    }

    fn set_addresses(&self, addresses: &[(u8, SourceAddress)]) {
        for (port, number) in self.ports.iter().zip(0..) {
            let own = addresses
                .iter()
                .filter(|(interface, _)| *interface == number);
            port.set_addresses(own.map(|(_, address)| *address));
        }
    }

    fn membership_queries(&self) -> Vec<Vec<u8>> {
        let of_port = |(port, number): (&Port, u8)| {
            let frames = port.membership_queries().into_iter();
            frames.map(move |frame| packet_of(number, &frame))
        };
        self.ports.iter().zip(0..).flat_map(of_port).collect()
    }
}

impl AsFd for HostDevice {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.ports.as_fd()
    }
}
