//! Packet I/O with the guest.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;

use rustix::net::{RecvFlags, SendFlags};

use super::Guest;
use crate::guest::agent_port::AgentPort;
use crate::interfaces::Interfaces;

impl Guest {
    /// The engine's end of the guest's network.
    pub fn net(&self) -> BorrowedFd<'_> {
        self.net.as_fd()
    }

    /// Takes one packet that the guest sent; `None` if none is waiting.
    ///
    /// # Errors
    /// Returns the error from recv(2).
    pub fn receive(&self, into: &mut [u8]) -> io::Result<Option<usize>> {
        receive(&self.net, into)
    }

    /// Delivers a packet to the guest. If the queue is full, drops the packet and returns false.
    ///
    /// # Errors
    /// Returns the error from send(2).
    pub fn deliver(&self, packet: &[u8]) -> io::Result<bool> {
        let Some((socket, frame)) = self.net.address(packet) else {
            return Ok(false);
        };
        match rustix::net::send(socket, frame, SendFlags::DONTWAIT | SendFlags::NOSIGNAL) {
            Ok(_) => Ok(true),
            Err(
                rustix::io::Errno::AGAIN
                | rustix::io::Errno::NOBUFS
                | rustix::io::Errno::CONNREFUSED,
            ) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// The socket that carries input to the guest agent, if the machine has the channel.
    pub fn agent_port(&self) -> Option<&UnixStream> {
        self.agent.as_ref().map(|port| &port.engine_end)
    }

    /// Discards the input for the guest agent that QEMU has not read yet.
    pub fn discard_agent_input(&self) {
        if let Some(port) = &self.agent {
            port.discard_input();
        }
    }

    /// Whether QEMU's receive queues have room for more packets.
    pub fn has_room(&self) -> bool {
        self.net.has_room()
    }

    /// The receive offloads that the guest's driver accepts on `interface` (`TUN_F_*` in `linux/if_tun.h`).
    pub fn offloads(&self, interface: usize) -> u32 {
        self.clock.page().offloads(interface)
    }
}

/// Combines the output of the NICs and of the guest agent channel into one packet stream.
pub(super) fn gather(
    nets: Vec<OwnedFd>,
    agent: Option<&AgentPort>,
) -> io::Result<Interfaces<OwnedFd>> {
    let agent = agent.map(|port| port.engine_end.try_clone()).transpose()?;
    Interfaces::with_agent(nets, agent.map(OwnedFd::from))
}

/// Implements [`Guest::receive`] without borrowing the whole guest.
pub(super) fn receive(net: &Interfaces<OwnedFd>, into: &mut [u8]) -> io::Result<Option<usize>> {
    net.receive(into, |socket, frame| {
        match rustix::net::recv(socket, frame, RecvFlags::DONTWAIT) {
            Ok((length, _)) => Ok(Some(length)),
            Err(rustix::io::Errno::AGAIN | rustix::io::Errno::INTR) => Ok(None),
            Err(error) => Err(error.into()),
        }
    })
}
