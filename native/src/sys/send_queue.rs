//! The length of a socket's send queue.

use std::io;
use std::net::TcpStream;
use std::os::fd::{AsRawFd, OwnedFd};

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

/// Makes writes block while more than `bytes` are unsent. `None` restores the host's default.
///
/// # Errors
/// The error from setsockopt(2).
pub fn limit_unsent_bytes(socket: &TcpStream, bytes: Option<usize>) -> io::Result<()> {
    let value = i32::try_from(bytes.unwrap_or(0)).unwrap_or(i32::MAX);
    let (level, name) = (libc::IPPROTO_TCP, libc::TCP_NOTSENT_LOWAT);
    // SAFETY: the kernel reads the four bytes of `value`.
    match unsafe {
        libc::setsockopt(
            socket.as_raw_fd(),
            level,
            name,
            (&raw const value).cast(),
            4,
        )
    } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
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
