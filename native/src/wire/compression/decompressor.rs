//! Decompresses incoming payloads.

use std::fmt;

use lz4_flex::block::decompress_into;
use xxhash_rust::xxh3::xxh3_64;
use zstd::bulk::Decompressor;

use super::super::cursor::Cursor;
use super::super::limits::MAX_PAYLOAD;
use super::{Codec, CompressionError};

/// Decompresses payloads. Buffers are allocated on first use and reused.
#[derive(Default)]
pub(in super::super) struct PayloadDecompressor {
    buffer: Vec<u8>,
    plain_bytes: usize,
    zstd: Option<Decompressor<'static>>,
}

impl fmt::Debug for PayloadDecompressor {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "PayloadDecompressor({} bytes)",
            self.buffer.len()
        )
    }
}

impl PayloadDecompressor {
    /// Decompresses one payload. [`PayloadDecompressor::plain`] returns the result.
    pub(in super::super) fn decompress(
        &mut self,
        codec: Codec,
        compressed: &[u8],
    ) -> Result<(), CompressionError> {
        let found = compressed.len();
        let mut rest = Cursor::new(compressed);
        let head = rest.u32().zip(rest.u64());
        let (plain, expected) = head.ok_or(CompressionError::Truncated { found })?;
        let bytes = plain as usize;
        if bytes > MAX_PAYLOAD || bytes <= found {
            return Err(CompressionError::Length {
                compressed: found,
                plain,
            });
        }
        if self.buffer.len() < bytes {
            self.buffer.resize(bytes, 0);
        }
        self.plain_bytes = bytes;
        let output = &mut self.buffer[..bytes];
        let decompressed = match codec {
            Codec::Lz4 => decompress_into(rest.rest(), output).ok(),
            Codec::Zstd => {
                if self.zstd.is_none() {
                    self.zstd = Decompressor::new().ok();
                }
                self.zstd
                    .as_mut()
                    .and_then(|zstd| zstd.decompress_to_buffer(rest.rest(), output).ok())
            }
        };
        if decompressed != Some(bytes) {
            return Err(CompressionError::Corrupt { codec, plain });
        }
        match xxh3_64(self.plain()) {
            found if found == expected => Ok(()),
            found => Err(CompressionError::Checksum { expected, found }),
        }
    }

    /// The most recently decompressed payload.
    pub(in super::super) fn plain(&self) -> &[u8] {
        &self.buffer[..self.plain_bytes]
    }
}
