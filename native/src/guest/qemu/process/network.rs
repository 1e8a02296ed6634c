//! Packet I/O with the guest.

use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixStream;

use super::Guest;
use crate::guest::qemu::net_sockets;
use crate::guest::{GuestError, Network};
use crate::sys::send_queue;

impl Network for Guest {
    fn receive(&self, into: &mut [u8]) -> io::Result<Option<usize>> {
        net_sockets::receive(&self.net, into)
    }

    fn deliver(&self, packet: &[u8]) -> io::Result<bool> {
        net_sockets::deliver(&self.net, packet)
    }

    fn has_room(&self) -> bool {
        self.net.has_room()
    }

    fn unread_input_bytes(&self) -> Vec<u64> {
        let unread = |socket| send_queue::unread_bytes(socket).map_or(0, u64::from);
        self.net.iter().map(unread).collect()
    }

    fn offloads(&self, interface: usize) -> u32 {
        self.clock.page().offloads(interface)
    }

    fn announce(&mut self) -> Result<(), GuestError> {
        net_sockets::announce(&mut self.monitor)
    }
}

impl Guest {
    /// The engine's end of the guest's network.
    pub fn net(&self) -> BorrowedFd<'_> {
        self.net.as_fd()
    }

    /// The socket that carries input to the guest agent, if the machine has the channel.
    pub fn agent_port(&self) -> Option<&UnixStream> {
        self.agent.as_ref().map(|port| &port.engine_end)
    }
}
