//! The sync link's byte stream: plain TCP or TLS.

use std::io::{self, IoSlice, Read, Write};
use std::net::TcpStream;
use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

use rustix::event::PollFlags;

use super::blocking::wait_until_ready;
use super::rdma::BackgroundClose;
use super::secure::SecureStream;
use super::{Transport, rdma};
use crate::sys::send_queue::{limit_unsent_bytes, unsent_bytes};
use crate::sys::smc;
use crate::sys::tcp_info::{self, TcpInfo};

/// A connection to the other engine.
#[derive(Debug)]
pub enum Channel {
    /// Unencrypted, unauthenticated TCP.
    Plain(TcpStream),
    /// TLS.
    Secure(Box<SecureStream>),
}

impl Channel {
    /// The underlying TCP socket.
    pub fn socket(&self) -> &TcpStream {
        match self {
            Self::Plain(socket) => socket,
            Self::Secure(stream) => stream.socket(),
        }
    }

    /// Switches the socket to nonblocking mode after the handshake.
    pub(super) fn establish(&self) -> io::Result<()> {
        let socket = self.socket();
        socket.set_read_timeout(None)?;
        socket.set_write_timeout(None)?;
        socket.set_nonblocking(true)?;
        disable_pacing(socket);
        Ok(())
    }
}

/// Selects CUBIC congestion control. A checkpoint is one burst on a dedicated link, and output waits until it arrives. A
/// pacing algorithm such as BBR, the default on some hosts, would spread the burst over several round trips.
fn disable_pacing(socket: &TcpStream) {
    if let Err(error) = rustix::net::sockopt::set_tcp_congestion(socket, "cubic") {
        tracing::info!(%error, "failed to select CUBIC congestion control for the sync link; using the host default");
    }
}

impl Transport for Channel {
    fn wait_writable(&mut self, timeout: Duration) -> io::Result<()> {
        wait_until_ready(self.socket(), PollFlags::OUT, timeout).map(drop)
    }

    fn wait_readable(&mut self, timeout: Duration) -> io::Result<()> {
        wait_until_ready(self.socket(), PollFlags::IN, timeout).map(drop)
    }

    fn allow_sender_thread(&mut self) {
        if let Self::Secure(stream) = self {
            stream.allow_sender_thread();
        }
    }

    fn is_thread_sending(&self) -> bool {
        matches!(self, Self::Secure(stream) if stream.queued_bytes() > 0)
    }

    fn wants_write(&self) -> bool {
        match self {
            Self::Plain(_) => false,
            Self::Secure(stream) => stream.wants_write(),
        }
    }

    fn queued_bytes(&self) -> u32 {
        let for_thread = match self {
            Self::Plain(_) => 0,
            Self::Secure(stream) => u32::try_from(stream.queued_bytes()).unwrap_or(0),
        };
        unsent_bytes(self.socket()).unwrap_or(0) + for_thread
    }

    fn limit_queue(&self, bytes: Option<usize>) {
        if let Err(error) = limit_unsent_bytes(self.socket(), bytes) {
            tracing::debug!(%error, "failed to limit the send queue of the sync link");
        }
    }

    fn tcp_info(&self) -> Option<TcpInfo> {
        // Under SMC-R, the kernel describes the TCP connection that only set the link up.
        (!smc::is_active(self.socket())).then(|| tcp_info::sample(self.socket()).ok())?
    }

    fn rdma_obstacle(&self) -> Option<String> {
        rdma::obstacle(self.socket())
    }

    fn background_close(&self) -> Option<BackgroundClose> {
        BackgroundClose::of(self.socket())
    }
}

impl Read for Channel {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.read(into),
            Self::Secure(stream) => stream.read(into),
        }
    }
}

impl Write for Channel {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.write(bytes),
            Self::Secure(stream) => stream.write(bytes),
        }
    }

    fn write_vectored(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.write_vectored(pieces),
            Self::Secure(stream) => stream.write_vectored(pieces),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Plain(socket) => socket.flush(),
            Self::Secure(stream) => stream.flush(),
        }
    }
}

impl AsFd for Channel {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket().as_fd()
    }
}
