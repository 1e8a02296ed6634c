//! Packet I/O with the guest.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;

use rustix::net::{RecvFlags, SendFlags};
use serde_json::json;

use super::Guest;
use crate::guest::qemu::agent_port::AgentPort;
use crate::guest::{GuestError, Network};
use crate::interfaces::Interfaces;

impl Network for Guest {
    fn receive(&self, into: &mut [u8]) -> io::Result<Option<usize>> {
        receive(&self.net, into)
    }

    fn deliver(&self, packet: &[u8]) -> io::Result<bool> {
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

    fn has_room(&self) -> bool {
        self.net.has_room()
    }

    fn offloads(&self, interface: usize) -> u32 {
        self.clock.page().offloads(interface)
    }

    fn announce(&mut self) -> Result<(), GuestError> {
        self.monitor.execute(
            "announce-self",
            &json!({"initial": 20, "max": 550, "rounds": 5, "step": 100}),
        )?;
        Ok(())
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

/// Combines the output of the NICs and of the guest agent channel into one packet stream.
pub(super) fn gather(
    nets: Vec<OwnedFd>,
    agent: Option<&AgentPort>,
) -> io::Result<Interfaces<OwnedFd>> {
    let agent = agent.map(|port| port.engine_end.try_clone()).transpose()?;
    Interfaces::with_agent(nets, agent.map(OwnedFd::from))
}

/// Implements [`Network::receive`] without borrowing the whole guest.
pub(super) fn receive(net: &Interfaces<OwnedFd>, into: &mut [u8]) -> io::Result<Option<usize>> {
    net.receive(into, |socket, frame| {
        match rustix::net::recv(socket, frame, RecvFlags::DONTWAIT) {
            Ok((length, _)) => Ok(Some(length)),
            Err(rustix::io::Errno::AGAIN | rustix::io::Errno::INTR) => Ok(None),
            Err(error) => Err(error.into()),
        }
    })
}
