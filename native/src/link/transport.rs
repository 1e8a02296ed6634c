//! The byte stream under a link: a real or simulated connection.

use std::io::{self, Read, Write};
use std::time::Duration;

use super::rdma::BackgroundClose;
use crate::sys::tcp_info::TcpInfo;

/// A bidirectional, nonblocking byte stream. Reads and writes return `WouldBlock` instead of waiting. `flush` does so while
/// the transport buffers unsent data.
pub trait Transport: Read + Write {
    /// Waits until the stream is writable or `timeout` expires. Both cases return `Ok`.
    ///
    /// # Errors
    /// Any error from the wait. The connection is then unusable.
    fn wait_writable(&mut self, timeout: Duration) -> io::Result<()>;

    /// Like [`Transport::wait_writable`], until the stream has data. By default, the transport cannot wait.
    ///
    /// # Errors
    /// See [`Transport::wait_writable`].
    fn wait_readable(&mut self, _timeout: Duration) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Lets a thread encrypt and send large writes, if the transport can.
    fn allow_sender_thread(&mut self) {}

    /// Whether that thread has unsent data.
    fn is_thread_sending(&self) -> bool {
        false
    }

    /// Whether the transport buffers unsent data. If so, the peer cannot have received the last byte.
    fn wants_write(&self) -> bool;

    /// The number of written bytes that still wait in the kernel or for the sender thread, or 0 if that is unknown.
    fn queued_bytes(&self) -> u32 {
        0
    }

    /// Limits those bytes, if the transport can. `None` restores the host's default.
    fn limit_queue(&self, _bytes: Option<usize>) {}

    /// The kernel's view of the connection, or `None` if that is unknown.
    fn tcp_info(&self) -> Option<TcpInfo> {
        None
    }

    /// Why the stream does not use RDMA, or `None` if it does.
    fn rdma_obstacle(&self) -> Option<String> {
        Some("this transport has no RDMA".to_owned())
    }

    /// A value to drop after the stream, if closing the stream could block.
    fn background_close(&self) -> Option<BackgroundClose> {
        None
    }
}
