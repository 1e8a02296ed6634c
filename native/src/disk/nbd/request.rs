//! Requests and replies of the NBD transmission phase.

use std::io::{ErrorKind, Read};
use std::ops::Range;

use super::numbers::{
    DISCONNECT, FLUSH, FUA, NO_HOLE, READ, REPLY, REQUEST, TRIM, WRITE, WRITE_ZEROES,
};
use super::{Export, Failure, ProtocolError};
use crate::limits::DISK_REQUEST_MAX_BYTES;

/// A command whose bounds and alignment have been validated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// Read a byte range.
    Read(Range<u64>),
    /// Write the bytes that follow.
    Write {
        /// The byte range.
        range: Range<u64>,
        /// Whether to flush afterwards (FUA).
        flushes: bool,
    },
    /// Write zeroes.
    Zero {
        /// The byte range.
        range: Range<u64>,
        /// Whether the backend may deallocate the range.
        unmap: bool,
        /// Whether to flush afterwards (FUA).
        flushes: bool,
    },
    /// Deallocate a byte range.
    Trim {
        /// The byte range, which need not be aligned.
        range: Range<u64>,
        /// Whether to flush afterwards (FUA).
        flushes: bool,
    },
    /// Make all completed writes durable.
    Flush,
    /// Disconnect without a reply.
    Disconnect,
}

/// A request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Request {
    /// The client's request identifier.
    pub cookie: u64,
    /// The command, or the reason for rejecting it.
    pub command: Result<Command, Failure>,
    /// The payload length. The payload must be consumed even if the command is rejected.
    pub payload: u32,
}

impl Request {
    /// Reads the next request for `export`. Returns `None` if the client has disconnected.
    ///
    /// # Errors
    /// A [`ProtocolError`]. The stream is unusable afterwards.
    pub fn read(stream: &mut impl Read, export: &Export) -> Result<Option<Self>, ProtocolError> {
        let mut header = [0; 28];
        match stream.read_exact(&mut header) {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(None),
            received => received?,
        }
        Self::parse(&header, export).map(Some)
    }

    fn parse(header: &[u8; 28], export: &Export) -> Result<Self, ProtocolError> {
        let magic = u32::from_be_bytes(at(header, 0));
        if magic != REQUEST {
            return Err(ProtocolError::Unexpected {
                what: "request magic",
                value: magic.into(),
            });
        }
        let (flags, kind) = (
            u16::from_be_bytes(at(header, 4)),
            u16::from_be_bytes(at(header, 6)),
        );
        let cookie = u64::from_be_bytes(at(header, 8));
        let offset = u64::from_be_bytes(at(header, 16));
        let length = u32::from_be_bytes(at(header, 24));
        let payload = if kind == WRITE { length } else { 0 };
        if payload > DISK_REQUEST_MAX_BYTES {
            return Err(ProtocolError::Unexpected {
                what: "write length",
                value: payload.into(),
            });
        }
        let command = command(kind, flags, offset, length, export);
        Ok(Self {
            cookie,
            command,
            payload,
        })
    }
}

fn command(
    kind: u16,
    flags: u16,
    offset: u64,
    length: u32,
    export: &Export,
) -> Result<Command, Failure> {
    // Clients also set FUA on commands that do not write, where it has no effect.
    let possible = if kind == WRITE_ZEROES {
        FUA | NO_HOLE
    } else {
        FUA
    };
    if flags & !possible != 0 {
        return Err(Failure::Invalid);
    }
    match kind {
        DISCONNECT => return Ok(Command::Disconnect),
        FLUSH => return Ok(Command::Flush),
        READ | WRITE | TRIM | WRITE_ZEROES => {}
        _ => return Err(Failure::Invalid),
    }
    if export.read_only && kind != READ {
        return Err(Failure::NotPermitted);
    }
    let flushes = flags & FUA != 0;
    // QEMU forwards discard requests without aligning them.
    let block = if kind == TRIM { 1 } else { export.block_bytes };
    let range = range_of(offset, length, block)?;
    if range.end > export.bytes {
        // The protocol reserves ENOSPC for writes.
        return Err(match kind {
            READ | TRIM => Failure::Invalid,
            _ => Failure::NoSpace,
        });
    }
    match kind {
        READ if length > DISK_REQUEST_MAX_BYTES => Err(Failure::Invalid),
        READ => Ok(Command::Read(range)),
        WRITE => Ok(Command::Write { range, flushes }),
        TRIM if !export.trims => Err(Failure::Invalid),
        TRIM => Ok(Command::Trim { range, flushes }),
        _ => Ok(Command::Zero {
            range,
            unmap: flags & NO_HOLE == 0,
            flushes,
        }),
    }
}

/// Returns the requested range if it is block-aligned and not empty.
fn range_of(offset: u64, length: u32, block: u32) -> Result<Range<u64>, Failure> {
    let end = offset.checked_add(length.into()).ok_or(Failure::Invalid)?;
    let block = u64::from(block);
    let is_aligned = length > 0 && offset.is_multiple_of(block) && end.is_multiple_of(block);
    is_aligned.then_some(offset..end).ok_or(Failure::Invalid)
}

/// Encodes a simple reply header. For a read, the data follows it.
pub fn reply(cookie: u64, outcome: Result<(), Failure>) -> [u8; 16] {
    let mut head = [0; 16];
    head[..4].copy_from_slice(&REPLY.to_be_bytes());
    head[4..8].copy_from_slice(&outcome.map_or_else(Failure::number, |()| 0).to_be_bytes());
    head[8..].copy_from_slice(&cookie.to_be_bytes());
    head
}

fn at<const N: usize>(header: &[u8; 28], place: usize) -> [u8; N] {
    header[place..place + N]
        .try_into()
        .expect("the slice has N bytes")
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXPORT: Export = Export {
        bytes: 8192,
        block_bytes: 512,
        read_only: false,
        trims: true,
    };

    fn request(kind: u16, flags: u16, offset: u64, length: u32) -> Vec<u8> {
        let mut bytes = REQUEST.to_be_bytes().to_vec();
        bytes.extend(flags.to_be_bytes());
        bytes.extend(kind.to_be_bytes());
        bytes.extend(7u64.to_be_bytes());
        bytes.extend(offset.to_be_bytes());
        bytes.extend(length.to_be_bytes());
        bytes
    }

    fn decode(bytes: &[u8], export: &Export) -> Result<Command, Failure> {
        let request = Request::read(&mut &bytes[..], export).expect("read a request");
        let request = request.expect("the client is connected");
        assert_eq!(request.cookie, 7);
        request.command
    }

    #[test]
    fn unaligned_and_out_of_bounds_requests_are_rejected() {
        let ask = |kind, offset, length| decode(&request(kind, 0, offset, length), &EXPORT);
        assert_eq!(ask(READ, 512, 7680), Ok(Command::Read(512..8192)));
        assert_eq!(ask(READ, 8192, 512), Err(Failure::Invalid));
        assert_eq!(ask(TRIM, 8192, 512), Err(Failure::Invalid));
        assert_eq!(ask(WRITE_ZEROES, 8192, 512), Err(Failure::NoSpace));
        assert_eq!(ask(WRITE, 7680, 1024), Err(Failure::NoSpace));
        assert_eq!(ask(WRITE, u64::MAX - 511, 512), Err(Failure::Invalid));
        assert_eq!(ask(WRITE, 100, 512), Err(Failure::Invalid));
        assert_eq!(ask(WRITE_ZEROES, 0, 100), Err(Failure::Invalid));
        assert_eq!(ask(READ, 0, 0), Err(Failure::Invalid));
        assert_eq!(ask(9, 0, 512), Err(Failure::Invalid));
    }

    #[test]
    fn command_flags_are_decoded() {
        let ask = |kind, flags| decode(&request(kind, flags, 0, 512), &EXPORT);
        let zeroes = |unmap, flushes| {
            Ok(Command::Zero {
                range: 0..512,
                unmap,
                flushes,
            })
        };
        assert_eq!(ask(WRITE_ZEROES, 0), zeroes(true, false));
        assert_eq!(ask(WRITE_ZEROES, NO_HOLE | FUA), zeroes(false, true));
        let (range, flushes) = (0..512, true);
        assert_eq!(ask(TRIM, FUA), Ok(Command::Trim { range, flushes }));
        assert_eq!(ask(WRITE, NO_HOLE), Err(Failure::Invalid));
    }

    #[test]
    fn read_only_export_rejects_writes() {
        let export = Export {
            read_only: true,
            trims: false,
            ..EXPORT
        };
        for kind in [WRITE, TRIM, WRITE_ZEROES] {
            let refused = decode(&request(kind, 0, 0, 512), &export);
            assert_eq!(refused, Err(Failure::NotPermitted));
        }
    }

    #[test]
    fn eof_or_malformed_request_ends_connection() {
        let read = |bytes: &[u8]| Request::read(&mut &bytes[..], &EXPORT);
        assert!(matches!(read(&[]), Ok(None)));
        assert!(matches!(read(&request(READ, 0, 0, 512)[..20]), Ok(None)));
        assert!(matches!(
            read(&[0; 28]),
            Err(ProtocolError::Unexpected { .. })
        ));
        let endless = request(WRITE, 0, 0, DISK_REQUEST_MAX_BYTES + 1);
        assert!(matches!(
            read(&endless),
            Err(ProtocolError::Unexpected { .. })
        ));
    }
}
