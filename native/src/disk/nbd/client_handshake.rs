//! The client side of the NBD handshake.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;

use super::message::{Message, read, unexpected};
use super::numbers::{
    FIXED_NEWSTYLE, GO, GREETING, INFO_BLOCK_SIZE, INFO_EXPORT, NO_ZEROES, OPTION, OPTION_REPLY,
    READ_ONLY, REPLY_ACK, REPLY_INFO, SEND_FLUSH, SEND_TRIM, SEND_WRITE_ZEROES,
};
use super::{Export, ProtocolError};
use crate::limits::{DISK_REQUEST_MAX_BYTES, NBD_OPTION_MAX_BYTES, NBD_OPTIONS_MAX};

/// The minimum block size.
const SECTOR_BYTES: u32 = 512;

/// Answers the server's greeting. Options follow.
pub(super) fn greet(stream: &mut UnixStream) -> Result<(), ProtocolError> {
    expect_magic(stream, "server magic", GREETING)?;
    expect_magic(stream, "server magic", OPTION)?;
    let flags = u16::from_be_bytes(read(stream)?);
    if flags & FIXED_NEWSTYLE == 0 {
        return Err(unexpected("server flags", flags.into()));
    }
    Ok(stream.write_all(&u32::from(flags & (FIXED_NEWSTYLE | NO_ZEROES)).to_be_bytes())?)
}

fn expect_magic(
    stream: &mut UnixStream,
    what: &'static str,
    wanted: u64,
) -> Result<(), ProtocolError> {
    match u64::from_be_bytes(read(stream)?) {
        value if value == wanted => Ok(()),
        value => Err(ProtocolError::Unexpected { what, value }),
    }
}

pub(super) fn send_option(
    stream: &mut UnixStream,
    option: u32,
    payload: &[u8],
) -> Result<(), ProtocolError> {
    let length = u32::try_from(payload.len()).expect("the option length fits in u32");
    let mut message = Message::new();
    message
        .u64(OPTION)
        .u32(option)
        .u32(length)
        .0
        .extend(payload);
    Ok(stream.write_all(&message.0)?)
}

/// Reads the type and the payload of one reply to an option.
pub(super) fn option_reply(stream: &mut UnixStream) -> Result<(u32, Vec<u8>), ProtocolError> {
    expect_magic(stream, "option reply magic", OPTION_REPLY)?;
    let _option: [u8; 4] = read(stream)?;
    let kind = u32::from_be_bytes(read(stream)?);
    let length = u32::from_be_bytes(read(stream)?);
    if length > NBD_OPTION_MAX_BYTES {
        return Err(unexpected("option reply length", length));
    }
    let mut data = vec![0; length as usize];
    stream.read_exact(&mut data)?;
    Ok((kind, data))
}

/// Ends the handshake with `NBD_OPT_GO` for the default export. Also returns the largest payload that the server accepts.
pub(super) fn select_export(stream: &mut UnixStream) -> Result<(Export, u32), ProtocolError> {
    // An empty name and one information request.
    let mut payload = Message::new();
    payload.u32(0).u16(1).u16(INFO_BLOCK_SIZE);
    send_option(stream, GO, &payload.0)?;
    let mut size = None;
    let mut block_bytes = SECTOR_BYTES;
    let mut payload_max_bytes = DISK_REQUEST_MAX_BYTES;
    for _ in 0..NBD_OPTIONS_MAX {
        let (kind, data) = option_reply(stream)?;
        match (kind, data.split_first_chunk()) {
            (REPLY_ACK, _) => break,
            (REPLY_INFO, Some((kind, mut rest))) => match u16::from_be_bytes(*kind) {
                INFO_EXPORT => {
                    let bytes = u64::from_be_bytes(read(&mut rest)?);
                    size = Some((bytes, u16::from_be_bytes(read(&mut rest)?)));
                }
                INFO_BLOCK_SIZE => {
                    block_bytes = u32::from_be_bytes(read(&mut rest)?).max(SECTOR_BYTES);
                    let _preferred: [u8; 4] = read(&mut rest)?;
                    let offered = u32::from_be_bytes(read(&mut rest)?);
                    let usable = offered.min(DISK_REQUEST_MAX_BYTES);
                    if usable < block_bytes {
                        return Err(unexpected("maximum payload", offered));
                    }
                    payload_max_bytes = usable - usable % block_bytes;
                }
                _ => {}
            },
            _ => return Err(unexpected("option reply type", kind)),
        }
    }
    let (bytes, flags) = size.ok_or_else(|| unexpected("number of export size replies", 0))?;
    let read_only = flags & READ_ONLY != 0;
    if !read_only && flags & (SEND_FLUSH | SEND_WRITE_ZEROES) != SEND_FLUSH | SEND_WRITE_ZEROES {
        return Err(unexpected(
            "transmission flags (flush and write-zeroes are required)",
            flags.into(),
        ));
    }
    let export = Export {
        bytes,
        block_bytes,
        read_only,
        trims: flags & SEND_TRIM != 0,
    };
    Ok((export, payload_max_bytes))
}
