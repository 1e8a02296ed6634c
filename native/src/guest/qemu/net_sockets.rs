//! Packet I/O on the engine's ends of QEMU's network sockets.

use std::io;
use std::os::fd::OwnedFd;

use rustix::net::{RecvFlags, SendFlags};
use serde_json::json;

use crate::guest::error::GuestError;
use crate::guest::qemu::agent_port::AgentPort;
use crate::guest::qemu::monitor::Monitor;
use crate::support::interfaces::Interfaces;

/// Combines the output of the NICs and of the guest agent channel into one packet stream.
pub(in crate::guest) fn gather(
    nets: Vec<OwnedFd>,
    agent: Option<&AgentPort>,
) -> io::Result<Interfaces<OwnedFd>> {
    let agent = agent.map(|port| port.engine_end.try_clone()).transpose()?;
    Interfaces::with_agent(nets, agent.map(OwnedFd::from))
}

/// Takes one packet that the guest sent, if one is waiting.
pub(in crate::guest) fn receive(
    net: &Interfaces<OwnedFd>,
    into: &mut [u8],
) -> io::Result<Option<usize>> {
    net.receive(into, |socket, frame| {
        match rustix::net::recv(socket, frame, RecvFlags::DONTWAIT) {
            Ok((length, _)) => Ok(Some(length)),
            Err(rustix::io::Errno::AGAIN | rustix::io::Errno::INTR) => Ok(None),
            Err(error) => Err(error.into()),
        }
    })
}

/// Delivers a packet to the guest. If the queue is full, drops the packet and returns false.
pub(in crate::guest) fn deliver(net: &Interfaces<OwnedFd>, packet: &[u8]) -> io::Result<bool> {
    let Some((socket, frame)) = net.address(packet) else {
        return Ok(false);
    };
    match rustix::net::send(socket, frame, SendFlags::DONTWAIT | SendFlags::NOSIGNAL) {
        Ok(_) => Ok(true),
        Err(
            rustix::io::Errno::AGAIN | rustix::io::Errno::NOBUFS | rustix::io::Errno::CONNREFUSED,
        ) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Makes QEMU announce the guest's addresses to the network's switches.
pub(in crate::guest) fn announce(monitor: &mut Monitor) -> Result<(), GuestError> {
    monitor.execute(
        "announce-self",
        &json!({"initial": 20, "max": 550, "rounds": 5, "step": 100}),
    )?;
    Ok(())
}
