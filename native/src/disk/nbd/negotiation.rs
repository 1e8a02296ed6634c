//! The server side of the NBD handshake.

use std::io::{Read, Write};

use super::message::{Message, read, unexpected};
use super::numbers::{
    ABORT, EXPORT_NAME, FIXED_NEWSTYLE, GO, GREETING, HAS_FLAGS, INFO, INFO_BLOCK_SIZE,
    INFO_EXPORT, LIST, NO_ZEROES, OPTION, OPTION_REPLY, READ_ONLY, REPLY_ACK, REPLY_INFO,
    REPLY_INVALID, REPLY_SERVER, REPLY_UNSUPPORTED, SEND_FLUSH, SEND_FUA, SEND_TRIM,
    SEND_WRITE_ZEROES,
};
use super::{Export, ProtocolError};
use crate::limits::{DISK_REQUEST_MAX_BYTES, NBD_OPTION_MAX_BYTES, NBD_OPTIONS_MAX};

/// The result of the handshake.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// Requests follow.
    Serve,
    /// The client aborted the handshake.
    Left,
}

impl Export {
    fn flags(&self) -> u16 {
        let writable = SEND_FLUSH | SEND_FUA | SEND_WRITE_ZEROES;
        let trims = if self.trims { SEND_TRIM } else { 0 };
        HAS_FLAGS
            | if self.read_only {
                READ_ONLY
            } else {
                writable | trims
            }
    }
}

/// Offers `export` to a new client. The export name is ignored, because each socket serves one disk.
///
/// # Errors
/// A [`ProtocolError`] if the client violates the protocol or disconnects.
pub fn negotiate(
    stream: &mut (impl Read + Write),
    export: &Export,
) -> Result<Outcome, ProtocolError> {
    let mut greeting = Message::new();
    greeting
        .u64(GREETING)
        .u64(OPTION)
        .u16(FIXED_NEWSTYLE | NO_ZEROES);
    stream.write_all(&greeting.0)?;
    let flags = u32::from_be_bytes(read(stream)?);
    if flags & !u32::from(FIXED_NEWSTYLE | NO_ZEROES) != 0 || flags & u32::from(FIXED_NEWSTYLE) == 0
    {
        return Err(unexpected("client flags", flags));
    }
    for _ in 0..NBD_OPTIONS_MAX {
        let magic = u64::from_be_bytes(read(stream)?);
        if magic != OPTION {
            return Err(ProtocolError::Unexpected {
                what: "option magic",
                value: magic,
            });
        }
        let option = u32::from_be_bytes(read(stream)?);
        let length = u32::from_be_bytes(read(stream)?);
        if length > NBD_OPTION_MAX_BYTES {
            return Err(unexpected("option length", length));
        }
        let mut data = [0; NBD_OPTION_MAX_BYTES as usize];
        let data = &mut data[..length as usize];
        stream.read_exact(data)?;
        match option {
            EXPORT_NAME => {
                let mut answer = Message::new();
                answer.u64(export.bytes).u16(export.flags());
                if flags & u32::from(NO_ZEROES) == 0 {
                    answer.0.extend([0; 124]);
                }
                stream.write_all(&answer.0)?;
                return Ok(Outcome::Serve);
            }
            ABORT => {
                // The client may disconnect without waiting for the reply.
                let _ = answer(stream, option, REPLY_ACK, &[]);
                return Ok(Outcome::Left);
            }
            LIST if data.is_empty() => {
                // List one export with an empty name.
                answer(stream, option, REPLY_SERVER, &[0; 4])?;
                answer(stream, option, REPLY_ACK, &[])?;
            }
            INFO | GO if is_valid_info_request(data) => {
                let mut info = Message::new();
                info.u16(INFO_EXPORT).u64(export.bytes).u16(export.flags());
                answer(stream, option, REPLY_INFO, &info.0)?;
                let mut info = Message::new();
                let preferred = export.block_bytes.max(4096);
                info.u16(INFO_BLOCK_SIZE)
                    .u32(export.block_bytes)
                    .u32(preferred)
                    .u32(DISK_REQUEST_MAX_BYTES);
                answer(stream, option, REPLY_INFO, &info.0)?;
                answer(stream, option, REPLY_ACK, &[])?;
                if option == GO {
                    return Ok(Outcome::Serve);
                }
            }
            LIST | INFO | GO => answer(stream, option, REPLY_INVALID, &[])?,
            _ => answer(stream, option, REPLY_UNSUPPORTED, &[])?,
        }
    }
    Err(ProtocolError::Unexpected {
        what: "option count",
        value: u64::from(NBD_OPTIONS_MAX),
    })
}

/// Validates an `INFO` or `GO` payload: a length-prefixed name and a counted list of information requests.
fn is_valid_info_request(data: &[u8]) -> bool {
    let Some((length, rest)) = data.split_first_chunk() else {
        return false;
    };
    let Some(rest) = rest.get(u32::from_be_bytes(*length) as usize..) else {
        return false;
    };
    let Some((count, requests)) = rest.split_first_chunk() else {
        return false;
    };
    requests.len() == 2 * usize::from(u16::from_be_bytes(*count))
}

fn answer(
    stream: &mut impl Write,
    option: u32,
    kind: u32,
    data: &[u8],
) -> Result<(), ProtocolError> {
    let length = u32::try_from(data.len()).expect("the reply length fits in u32");
    let mut message = Message::new();
    message
        .u64(OPTION_REPLY)
        .u32(option)
        .u32(kind)
        .u32(length)
        .0
        .extend(data);
    Ok(stream.write_all(&message.0)?)
}
