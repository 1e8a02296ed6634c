//! Aligned buffers for `O_DIRECT` I/O.

use std::ops::{Deref, DerefMut};
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::pool::Pool;
use crate::limits::{DISK_BULK_MIN_BYTES, DISK_HOLD_BYTES, PAGE_BYTES};
use crate::sys::private_memory::PrivateBuffer;

/// An engine serves one guest, so pooled memory never holds another guest's data.
static POOL: Mutex<Pool<PrivateBuffer>> = Mutex::new(Pool::new(DISK_HOLD_BYTES));

fn pool() -> MutexGuard<'static, Pool<PrivateBuffer>> {
    POOL.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the memory of the unused buffers to the kernel. Returns false if there was none.
pub fn free_unused_buffers() -> bool {
    pool().clear()
}

/// A page-aligned buffer. That alignment is sufficient for any disk.
#[derive(Debug)]
pub struct Buffer {
    /// Used unless `pooled` is set.
    heap: Vec<u8>,
    /// A mapping of its own. The allocator would keep freed memory for the thread that allocated it.
    pooled: Option<PrivateBuffer>,
    start: usize,
    bytes: usize,
}

impl Buffer {
    /// Allocates `bytes` zeroed bytes.
    pub fn new(bytes: usize) -> Self {
        let heap = vec![0; bytes + PAGE_BYTES - 1];
        Self {
            start: heap.as_ptr().align_offset(PAGE_BYTES),
            heap,
            pooled: None,
            bytes,
        }
    }

    /// Allocates `bytes` bytes with unspecified contents, for a guest's write, a resync or the window. Large buffers reuse memory.
    pub fn for_write(bytes: usize) -> Self {
        if bytes < DISK_BULK_MIN_BYTES {
            return Self::new(bytes);
        }
        let mapped_bytes = bytes.next_multiple_of(PAGE_BYTES);
        let reused = pool().take(mapped_bytes);
        match reused.map_or_else(|| PrivateBuffer::prefaulted(mapped_bytes), Ok) {
            Ok(memory) => Self {
                heap: Vec::new(),
                pooled: Some(memory),
                start: 0,
                bytes,
            },
            Err(error) => {
                tracing::debug!(%error, "failed to map a disk buffer; using the heap");
                Self::new(bytes)
            }
        }
    }

    /// Sets the length to `bytes`. The contents are unspecified afterwards.
    pub fn resize(&mut self, bytes: usize) {
        if self.memory().len() < self.start + bytes {
            *self = Self::new(bytes);
        }
        self.bytes = bytes;
    }

    fn memory(&self) -> &[u8] {
        self.pooled.as_deref().unwrap_or(&self.heap)
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        if let Some(memory) = self.pooled.take() {
            pool().put(memory);
        }
    }
}

impl Deref for Buffer {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.memory()[self.start..][..self.bytes]
    }
}

impl DerefMut for Buffer {
    fn deref_mut(&mut self) -> &mut [u8] {
        let memory = self.pooled.as_deref_mut().unwrap_or(&mut self.heap);
        &mut memory[self.start..][..self.bytes]
    }
}

/// Allows conversion to [`Bytes`](bytes::Bytes) without a copy, which preserves the alignment.
impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        self
    }
}
