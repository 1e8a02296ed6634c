//! The destinations of released output on a real host: the TAP devices and the guest agent socket.

use std::cell::RefCell;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::rc::Rc;

use super::{AgentServer, Device};
use crate::interfaces::{Interfaces, agent_bytes};
use crate::sys::interface::Tap;

/// Routes each packet by its interface number.
#[derive(Debug)]
pub struct HostDevice {
    /// One TAP device for each NIC.
    pub taps: Interfaces<Tap>,
    /// Shared with the primary's event loop, which serves the clients.
    pub agent: Rc<RefCell<AgentServer>>,
}

impl Device for HostDevice {
    fn name(&self, packet: &[u8]) -> &str {
        let tap = self.taps.address(packet).map(|(tap, _)| tap);
        tap.unwrap_or(self.taps.first()).name()
    }

    fn send(&self, packet: &[u8]) -> io::Result<()> {
        if let Some(bytes) = agent_bytes(packet) {
            self.agent.borrow_mut().send(bytes);
            return Ok(());
        }
        // The handshake has verified that both hosts have the same interfaces.
        let (tap, frame) = self.taps.address(packet).ok_or(io::ErrorKind::NotFound)?;
        tap.send(frame)
    }

    fn receive(&self, into: &mut [u8]) -> io::Result<Option<usize>> {
        self.taps.receive(into, Tap::receive)
    }

    fn set_offloads(&self, offloads: &dyn Fn(usize) -> u32) -> io::Result<()> {
        let mut taps = self.taps.iter().enumerate();
        taps.try_for_each(|(number, tap)| tap.set_offloads(offloads(number)))
    }
}

impl AsFd for HostDevice {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.taps.as_fd()
    }
}
