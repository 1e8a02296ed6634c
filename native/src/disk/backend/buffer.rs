//! Aligned buffers for `O_DIRECT` I/O.

use std::ops::{Deref, DerefMut};
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::pool::{POOLED_MIN_BYTES, Pool};
use crate::limits::{DISK_HOLD_BYTES, PAGE_BYTES};

/// An engine serves one guest, so pooled memory never holds another guest's data.
static POOL: Mutex<Pool> = Mutex::new(Pool::new(DISK_HOLD_BYTES));

fn pool() -> MutexGuard<'static, Pool> {
    POOL.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A page-aligned buffer. That alignment is sufficient for any disk.
#[derive(Debug)]
pub struct Buffer {
    memory: Vec<u8>,
    start: usize,
    bytes: usize,
    is_pooled: bool,
}

impl Buffer {
    /// Allocates `bytes` zeroed bytes.
    pub fn new(bytes: usize) -> Self {
        Self::within(vec![0; bytes + PAGE_BYTES - 1], bytes, false)
    }

    /// Allocates `bytes` bytes with unspecified contents for a guest's write. Large buffers reuse memory.
    pub fn for_write(bytes: usize) -> Self {
        if bytes < POOLED_MIN_BYTES {
            return Self::new(bytes);
        }
        let padded = bytes + PAGE_BYTES - 1;
        let reused = pool().take(padded);
        Self::within(reused.unwrap_or_else(|| vec![0; padded]), bytes, true)
    }

    fn within(memory: Vec<u8>, bytes: usize, is_pooled: bool) -> Self {
        let start = memory.as_ptr().align_offset(PAGE_BYTES);
        Self {
            memory,
            start,
            bytes,
            is_pooled,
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

impl Drop for Buffer {
    fn drop(&mut self) {
        if self.is_pooled {
            pool().put(std::mem::take(&mut self.memory));
        }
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
