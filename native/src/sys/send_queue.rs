//! The length of a socket's send queue.

use std::io;
use std::net::TcpStream;
use std::os::fd::OwnedFd;

use rustix::ioctl::{Getter, Opcode, ioctl};

/// From `linux/sockios.h`.
const SIOCOUTQ: Opcode = 0x5411;
const SIOCOUTQNSD: Opcode = 0x894B;

/// The number of bytes that the kernel has accepted but not transmitted yet.
///
/// # Errors
/// The error from ioctl(2).
pub fn unsent_bytes(socket: &TcpStream) -> io::Result<u32> {
    // SAFETY: this request writes one int, which is never negative.
    Ok(unsafe { ioctl(socket, Getter::<SIOCOUTQNSD, u32>::new()) }?)
}

/// The number of bytes that the kernel has accepted and the peer has not acknowledged yet.
///
/// # Errors
/// The error from ioctl(2).
pub fn unacked_bytes(socket: &TcpStream) -> io::Result<u32> {
    // SAFETY: this request writes one int, which is never negative.
    Ok(unsafe { ioctl(socket, Getter::<SIOCOUTQ, u32>::new()) }?)
}

/// The memory of the datagrams that were sent on a Unix socket and that its peer has not read.
///
/// # Errors
/// The error from ioctl(2).
pub fn unread_bytes(socket: &OwnedFd) -> io::Result<u32> {
    // SAFETY: this request writes one int, which is never negative.
    Ok(unsafe { ioctl(socket, Getter::<SIOCOUTQ, u32>::new()) }?)
}
