//! Blocking socket operations under a deadline.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::LinkError;
use crate::limits::DISCARD_MAX_BYTES;

/// First byte of a frame: the `K` of its magic.
pub(super) const FRAME_BYTE: u8 = b'K';

/// Peeks at the first byte from the peer.
pub(super) fn first_byte(socket: &TcpStream, deadline: Instant) -> Result<u8, LinkError> {
    let mut byte = [0];
    loop {
        socket.set_read_timeout(Some(remaining(deadline)?))?;
        match socket.peek(&mut byte) {
            Ok(0) => return Err(LinkError::Closed),
            Ok(_) => return Ok(byte[0]),
            Err(error) if is_timeout(&error) => _ = remaining(deadline)?,
            Err(error) => return Err(error.into()),
        }
    }
}

/// Discards input until the peer closes. Closing with unread data would reset the connection and could drop the last reply.
/// Stops at `deadline` or after more data than a legitimate peer sends.
pub(super) fn drain(mut socket: &TcpStream, deadline: Instant) {
    let _ = socket.flush();
    let _ = socket.shutdown(std::net::Shutdown::Write);
    let (mut bytes, mut discarded) = ([0; 4096], 0);
    while let Ok(remaining) = remaining(deadline)
        && discarded < DISCARD_MAX_BYTES
        && socket.set_read_timeout(Some(remaining)).is_ok()
    {
        match socket.read(&mut bytes) {
            Ok(0) => return,
            Ok(read) => discarded += read,
            Err(_) => {}
        }
    }
}

/// The time until the deadline.
///
/// # Errors
/// `TimedOut` if the deadline has passed.
pub(super) fn remaining(deadline: Instant) -> io::Result<Duration> {
    let remaining = deadline.saturating_duration_since(Instant::now());
    if remaining.is_zero() {
        Err(io::ErrorKind::TimedOut.into())
    } else {
        Ok(remaining)
    }
}

/// Whether a read or write merely timed out or was interrupted.
pub(super) fn is_timeout(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut | io::ErrorKind::Interrupted
    )
}

/// Returns whether the socket has become ready for one of the `flags` within `timeout`.
pub(super) fn wait_until_ready(
    socket: &TcpStream,
    flags: PollFlags,
    timeout: Duration,
) -> io::Result<bool> {
    let timeout = Timespec::try_from(timeout).map_err(io::Error::other)?;
    match poll(&mut [PollFd::new(socket, flags)], Some(&timeout)) {
        Ok(ready) => Ok(ready > 0),
        Err(rustix::io::Errno::INTR) => Ok(false),
        Err(error) => Err(error.into()),
    }
}
