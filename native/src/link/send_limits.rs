//! Limits with which an initial sync leaves the link to other guests.

use std::io::{self, Write};

/// The default limits nothing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SendLimits {
    /// The bytes that the link may still write.
    pub allowance: Option<usize>,
    /// The unsent bytes above which the kernel accepts no more.
    pub queue_bytes: Option<usize>,
}

/// Behaves like a full socket once it has written `allowance` bytes.
pub(super) struct Limited<'a, T> {
    pub(super) transport: &'a mut T,
    pub(super) allowance: &'a mut usize,
}

impl<T: Write> Write for Limited<'_, T> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if *self.allowance == 0 {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let written = (self.transport).write(&bytes[..bytes.len().min(*self.allowance)])?;
        *self.allowance -= written;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.transport.flush()
    }
}
