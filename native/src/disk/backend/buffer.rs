//! Aligned buffers for `O_DIRECT` I/O.

use std::ops::{Deref, DerefMut};

use crate::limits::PAGE_BYTES;

/// A zero-initialized buffer. It is page-aligned, which is sufficient for any disk.
#[derive(Debug)]
pub struct Buffer {
    memory: Vec<u8>,
    start: usize,
    bytes: usize,
}

impl Buffer {
    /// Allocates `bytes` bytes.
    pub fn new(bytes: usize) -> Self {
        let memory = vec![0; bytes + PAGE_BYTES - 1];
        let start = memory.as_ptr().align_offset(PAGE_BYTES);
        Self {
            memory,
            start,
            bytes,
        }
    }

    /// Sets the length to `bytes`. The contents are unspecified afterwards.
    pub fn resize(&mut self, bytes: usize) {
        if self.memory.len() < bytes + PAGE_BYTES - 1 {
            *self = Self::new(bytes);
        }
        self.bytes = bytes;
    }
}

impl Deref for Buffer {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.memory[self.start..][..self.bytes]
    }
}

impl DerefMut for Buffer {
    fn deref_mut(&mut self) -> &mut [u8] {
        &mut self.memory[self.start..][..self.bytes]
    }
}

/// Allows conversion to [`Bytes`](bytes::Bytes) without a copy, which preserves the alignment.
impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        self
    }
}
