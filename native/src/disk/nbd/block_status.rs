//! A connection that asks an NBD server which ranges read as zeroes.
//!
//! The query needs structured replies, which would also apply to reads. A separate connection keeps those simple.

use std::io::{Read, Write};
use std::ops::Range;
use std::os::unix::net::UnixStream;

use super::ProtocolError;
use super::client::request;
use super::client_handshake::{greet, option_reply, select_export, send_option};
use super::message::{Message, read, unexpected};
use super::numbers::{
    BLOCK_STATUS, CHUNK, CHUNK_BLOCK_STATUS, CHUNK_DONE, REPLY_ACK, REPLY_META_CONTEXT, REQ_ONE,
    SET_META_CONTEXT, STATE_ZERO, STRUCTURED_REPLY,
};
use crate::limits::NBD_OPTION_MAX_BYTES;

const CONTEXT: &str = "base:allocation";
/// Maximum length of one query.
const QUERY_MAX_BYTES: u32 = 2 << 30;

/// The first run of a queried range.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Run {
    /// Its length, which is not 0.
    pub bytes: u64,
    /// Whether it reads as zeroes.
    pub is_zero: bool,
}

/// The connection.
#[derive(Debug)]
pub struct BlockStatus(UnixStream);

impl BlockStatus {
    /// Negotiates the allocation context of the server's default export.
    ///
    /// # Errors
    /// A [`ProtocolError`], also if the server lacks the context.
    pub fn negotiate(mut stream: UnixStream) -> Result<Self, ProtocolError> {
        greet(&mut stream)?;
        send_option(&mut stream, STRUCTURED_REPLY, &[])?;
        expect_reply(&mut stream, REPLY_ACK)?;
        // An empty export name and one query.
        let length = u32::try_from(CONTEXT.len()).unwrap_or(u32::MAX);
        let mut payload = Message::new();
        payload.u32(0).u32(1).u32(length).0.extend(CONTEXT.bytes());
        send_option(&mut stream, SET_META_CONTEXT, &payload.0)?;
        expect_reply(&mut stream, REPLY_META_CONTEXT)?;
        expect_reply(&mut stream, REPLY_ACK)?;
        select_export(&mut stream)?;
        Ok(Self(stream))
    }

    /// Returns the run with which `range` starts, or `None` if the server reports an error.
    ///
    /// # Errors
    /// A [`ProtocolError`]. The connection is unusable afterwards.
    pub fn first_run(&mut self, range: &Range<u64>) -> Result<Option<Run>, ProtocolError> {
        let stream = &mut self.0;
        let length = u32::try_from(range.end - range.start).unwrap_or(u32::MAX);
        let length = length.min(QUERY_MAX_BYTES);
        stream.write_all(&request(BLOCK_STATUS, REQ_ONE, 0, range.start, length))?;
        let mut run = None;
        loop {
            let magic = u32::from_be_bytes(read(stream)?);
            if magic != CHUNK {
                return Err(unexpected("reply magic", magic));
            }
            let flags = u16::from_be_bytes(read(stream)?);
            let kind = u16::from_be_bytes(read(stream)?);
            let _cookie: [u8; 8] = read(stream)?;
            let payload_bytes = u32::from_be_bytes(read(stream)?);
            if payload_bytes > NBD_OPTION_MAX_BYTES {
                return Err(unexpected("reply length", payload_bytes));
            }
            let mut payload = vec![0; payload_bytes as usize];
            stream.read_exact(&mut payload)?;
            if kind == CHUNK_BLOCK_STATUS {
                let mut fields = &payload[..];
                let _context: [u8; 4] = read(&mut fields)?;
                let bytes = u32::from_be_bytes(read(&mut fields)?).min(length).into();
                let is_zero = u32::from_be_bytes(read(&mut fields)?) & STATE_ZERO != 0;
                run = (bytes > 0).then_some(Run { bytes, is_zero });
            }
            if flags & CHUNK_DONE != 0 {
                return Ok(run);
            }
        }
    }
}

fn expect_reply(stream: &mut UnixStream, wanted: u32) -> Result<(), ProtocolError> {
    match option_reply(stream)? {
        (kind, _) if kind == wanted => Ok(()),
        (kind, _) => Err(unexpected("option reply type", kind)),
    }
}
