//! Captures all Ethernet frames in the network namespace.

use std::os::fd::OwnedFd;

use rustix::net::sockopt::set_socket_recv_buffer_size_force;
use rustix::net::{AddressFamily, Protocol, RecvFlags, SocketFlags, SocketType, recv, socket_with};

use super::GUEST_MACS;

/// `ETH_P_ALL` in network byte order (packet(7)).
const EVERY_PROTOCOL: u32 = 0x0003_u16.to_be() as u32;

/// Receive buffer size, including the kernel's per-frame overhead.
const BUFFER_BYTES: usize = 128 << 20;
/// Longest frame that the guest's card sends.
const FRAME_MAX_BYTES: usize = 70_000;

/// A packet socket on all interfaces.
pub struct Sniffer {
    socket: OwnedFd,
}

impl Sniffer {
    /// Starts the capture.
    pub fn new() -> Self {
        let protocol = std::num::NonZero::new(EVERY_PROTOCOL).map(Protocol::from_raw);
        let socket = socket_with(
            AddressFamily::PACKET,
            SocketType::RAW,
            SocketFlags::CLOEXEC,
            protocol,
        );
        let socket = socket.expect("a packet socket");
        // Avoid drops between reads.
        set_socket_recv_buffer_size_force(&socket, BUFFER_BYTES).expect("a large buffer");
        Self { socket }
    }

    /// Counts guest frames since the last read. After a buffer overflow, the count is too low but never zero.
    pub fn guest_frames(&self) -> usize {
        self.take_frames().len()
    }

    /// Returns guest frames since the last read. A frame appears once per interface that it crosses.
    pub fn take_frames(&self) -> Vec<Vec<u8>> {
        let mut frames = self.take_frames_of_all();
        frames.retain(|frame| GUEST_MACS.iter().any(|mac| frame[6..12] == *mac));
        frames
    }

    /// Returns frames from all senders since the last read.
    pub fn take_frames_of_all(&self) -> Vec<Vec<u8>> {
        let (mut frames, mut frame) = (Vec::new(), vec![0; FRAME_MAX_BYTES]);
        while let Ok((length, _)) = recv(&self.socket, &mut frame[..], RecvFlags::DONTWAIT) {
            if length >= 12 {
                frames.push(frame[..length].to_vec());
            }
        }
        frames
    }
}
