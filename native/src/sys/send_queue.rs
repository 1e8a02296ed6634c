//! The length of a TCP socket's send queue.

use std::io;
use std::net::TcpStream;

use rustix::ioctl::{Getter, Opcode, ioctl};

/// From `linux/sockios.h`.
const SIOCOUTQNSD: Opcode = 0x894B;

/// The number of bytes that the kernel has accepted but not transmitted yet.
///
/// # Errors
/// The error from ioctl(2).
pub fn unsent_bytes(socket: &TcpStream) -> io::Result<u32> {
    // SAFETY: this request writes one int, which is never negative.
    Ok(unsafe { ioctl(socket, Getter::<SIOCOUTQNSD, u32>::new()) }?)
}
