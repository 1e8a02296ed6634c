//! Encoding and decoding helpers for NBD fields.

use std::io::Read;

use super::ProtocolError;

/// Reads exactly `N` bytes.
///
/// # Errors
/// A [`ProtocolError`] if the connection fails.
pub fn read<const N: usize>(stream: &mut impl Read) -> Result<[u8; N], ProtocolError> {
    let mut bytes = [0; N];
    stream.read_exact(&mut bytes)?;
    Ok(bytes)
}

/// Creates the error for an invalid 32-bit field.
pub fn unexpected(what: &'static str, value: u32) -> ProtocolError {
    ProtocolError::Unexpected {
        what,
        value: value.into(),
    }
}

/// Builds a message from big-endian integers.
#[derive(Debug)]
pub struct Message(pub Vec<u8>);

impl Message {
    /// Creates an empty message.
    pub fn new() -> Self {
        Self(Vec::with_capacity(32))
    }

    pub fn u16(&mut self, value: u16) -> &mut Self {
        self.0.extend(value.to_be_bytes());
        self
    }

    pub fn u32(&mut self, value: u32) -> &mut Self {
        self.0.extend(value.to_be_bytes());
        self
    }

    pub fn u64(&mut self, value: u64) -> &mut Self {
        self.0.extend(value.to_be_bytes());
        self
    }
}
