//! Blocking frame I/O for the handshake, under a single deadline.

use std::io::{self, Write};
use std::time::Instant;

use super::blocking::remaining;
use super::{Channel, LinkError};
use crate::wire::{Filled, Frame, FrameReader, Outgoing, Progress};

/// Waits for the next frame and passes it to `take`.
pub(super) fn receive<T>(
    channel: &mut Channel,
    reader: &mut FrameReader,
    deadline: Instant,
    take: impl FnOnce(Frame<'_>) -> T,
) -> Result<T, LinkError> {
    loop {
        // Only a complete frame borrows the reader, so the loop can keep filling a partial one.
        if reader.buffered_bytes() > 0
            && let Some(frame) = reader.next()?
        {
            return Ok(take(frame));
        }
        channel
            .socket()
            .set_read_timeout(Some(remaining(deadline)?))?;
        match reader.fill(channel)? {
            Filled::Progress | Filled::Full => {}
            Filled::Eof => return Err(LinkError::Closed),
            Filled::WouldBlock => _ = remaining(deadline)?,
        }
    }
}

/// Sends everything in `outgoing`.
pub(super) fn send(
    channel: &mut Channel,
    outgoing: &mut Outgoing,
    deadline: Instant,
) -> Result<(), LinkError> {
    channel
        .socket()
        .set_write_timeout(Some(remaining(deadline)?))?;
    match outgoing.write_to(channel, &[])? {
        // The socket is blocking, so `WouldBlock` means that the deadline has passed.
        Progress::Done => Ok(channel.flush()?),
        Progress::Pending => Err(io::Error::from(io::ErrorKind::TimedOut).into()),
    }
}
