//! The sync link: the TCP connection between the engines. The primary connects, and the secondary listens.

mod blocking;
mod channel;
mod connect;
mod dialer;
mod handshake;
mod handshake_io;
mod heartbeat;
mod listener;
pub(crate) mod log_limiter;
mod rate_limiter;
mod rdma;
mod reason;
pub mod secure;
mod send_limits;
mod transfer;
mod transport;

use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::time::{Duration, Instant};

use self::heartbeat::{HeartbeatMonitor, Verdict};
use self::send_limits::Limited;
use crate::limits::HEARTBEAT;
use crate::support::clock::Clock;
use crate::sys::tcp_info::TcpInfo;
use crate::wire::limits::{HEADER_BYTES, PROTOCOL_MIN};
use crate::wire::{
    ControlKind, Encoder, Filled, FrameError, FrameReader, Outgoing, Progress, Refuse, SendState,
};

#[cfg(test)]
mod tests;

pub use channel::Channel;
#[cfg(test)]
pub(crate) use dialer::queue_hello;
pub use dialer::{Dial, DialError, Dialed, Dialer, HelloReply, parse_hello_reply};
pub use handshake::{HandshakeError, Opened, answer, call};
#[cfg(test)]
pub(crate) use listener::parse_hello;
pub use listener::{Accept, Fetcher, IncomingPeer, ListenError, Listener};
pub use secure::{Key, KeyError, SecureError};
pub use send_limits::SendLimits;
pub use transport::Transport;

/// Why a link failed or was closed.
#[derive(Debug, thiserror::Error)]
pub enum LinkError {
    /// The peer closed the connection.
    #[error("the peer closed the connection")]
    Closed,
    /// The kernel reported a failure.
    #[error("the connection failed")]
    Io(#[from] io::Error),
    /// The peer sent an invalid frame.
    #[error("the peer sent a bad frame")]
    Frame(#[from] FrameError),
    /// The peer sent an invalid transaction.
    #[error("the peer sent an invalid transaction")]
    Violation(#[from] crate::wire::Violation),
    /// The peer sent invalid initial sync pages.
    #[error("the peer sent invalid initial sync pages")]
    Pages(#[from] crate::wire::PagesError),
    /// The base of a delta does not match the replica.
    #[error("{base} of the replica does not match the peer's delta base")]
    BaseMismatch {
        /// The mismatched base.
        base: crate::wire::Committed,
    },
    /// The peer sent an invalid JSON payload.
    #[error("failed to parse a message from the peer")]
    Message(#[from] crate::wire::HelloError),
    /// The peer sent a frame that is not allowed in the current state.
    #[error("the peer sent {found:?} while {state}")]
    UnexpectedFrame {
        /// The received frame kind.
        found: crate::wire::FrameKind,
        /// The current state, as a clause that follows "while".
        state: &'static str,
    },
    /// The connection is open, but the peer is unresponsive.
    #[error("the peer has not {what} for {} ms", .waited.as_millis())]
    Silent {
        /// The expected action, as a phrase that follows "has not".
        what: &'static str,
        /// The elapsed time.
        waited: Duration,
    },
    /// The received data does not fit in this node's memory.
    #[error("this node has no memory for a receive buffer of more than {mib} MiB")]
    NoMemory {
        /// The size that the buffer had reached.
        mib: usize,
    },
    /// The secondary has closed the link to get a resync.
    #[error("this node needs a resync to rewrite an unreadable range of a disk")]
    UnreadableDisk,
    /// Reading a local disk for resync failed.
    #[error("failed to read a local disk for resync")]
    Copy(#[source] io::Error),
    /// The supervisor has confirmed that the peer is down.
    #[error("the peer stopped responding and is confirmed down")]
    Gone,
    /// The handshake failed.
    #[error(transparent)]
    Handshake(#[from] HandshakeError),
    /// TLS setup failed.
    #[error(transparent)]
    Secure(#[from] SecureError),
    /// The peer refused the handshake.
    #[error("the peer refused the handshake: {}", .0.message)]
    Refused(Refuse),
    /// A new connection replaced this one.
    #[error("the peer has reconnected")]
    Replaced,
    /// This node reported the replica built over this link as outdated.
    #[error("the replica's generation is marked outdated on this node")]
    Outdated,
}

impl LinkError {
    /// See [`Self::UnexpectedFrame`].
    pub fn unexpected(found: crate::wire::FrameKind, state: &'static str) -> Self {
        Self::UnexpectedFrame { found, state }
    }

    /// The error category, for rate-limited logging.
    fn kind(&self) -> &'static str {
        match self {
            Self::Io(error) if blocking::is_timeout(error) => "silent",
            Self::Closed => "closed",
            Self::Io(_) => "failed",
            Self::Frame(FrameError::Version { .. }) => "version",
            Self::Frame(FrameError::Session { .. }) => "session",
            Self::Handshake(HandshakeError::Key(_)) => "own-key",
            Self::Handshake(_) => "transport",
            Self::Secure(SecureError::KeyMismatch { .. } | SecureError::KeyRefused { .. }) => "key",
            Self::Secure(_) => "tls",
            _ => "protocol",
        }
    }
}

/// An established connection. Neither reads nor writes block.
#[derive(Debug)]
pub struct Link<T> {
    transport: T,
    /// The receive buffer.
    pub reader: FrameReader,
    /// The send queue.
    pub outgoing: Outgoing,
    /// Whether the peer has sent an ack on this connection, which confirms that it is alive.
    pub confirmed: bool,
    /// The negotiated protocol version.
    pub protocol: u16,
    direction: SendState,
    /// The write position, and when it last advanced or the queue was empty.
    progress: (Written, Instant),
    /// Number of reads that found data.
    arrivals: u64,
    heartbeat: HeartbeatMonitor,
    limits: SendLimits,
    /// Declared after `transport`, so that it is dropped later.
    _close: Option<rdma::BackgroundClose>,
}

/// Bytes written from [`Outgoing`], and whether the transport still buffers some of them.
type Written = (u64, bool);

impl<T: Transport> Link<T> {
    /// See [`Transport::rdma_obstacle`].
    pub fn rdma_obstacle(&self) -> Option<String> {
        self.transport.rdma_obstacle()
    }

    /// Creates a link from a completed handshake.
    pub fn new(opened: Opened<T>, now: Instant) -> Self {
        let heartbeat = HeartbeatMonitor::new(opened.outgoing.bytes_written(), now);
        Self {
            _close: opened.channel.background_close(),
            transport: opened.channel,
            reader: opened.reader,
            outgoing: opened.outgoing,
            confirmed: false,
            protocol: PROTOCOL_MIN,
            direction: opened.direction,
            progress: ((0, false), now),
            arrivals: 0,
            heartbeat,
            limits: SendLimits::default(),
        }
    }

    /// Sets the protocol version from `Welcome`.
    #[must_use]
    pub fn with_protocol(mut self, protocol: u16) -> Self {
        self.protocol = protocol;
        self
    }

    /// See [`Transport::allow_sender_thread`].
    pub fn allow_sender_thread(&mut self) {
        self.transport.allow_sender_thread();
    }

    /// Returns false if the transport cannot wait for data. See [`Transport::wait_readable`].
    pub fn wait_readable(&mut self, timeout: Duration) -> bool {
        self.transport.wait_readable(timeout).is_ok()
    }

    /// Returns an encoder for the send queue.
    pub fn encoder(&mut self) -> Encoder<'_> {
        self.direction.encoder(&mut self.outgoing)
    }

    /// Reads available data into [`Link::reader`]. Returns false if there was none.
    ///
    /// # Errors
    /// [`LinkError::Closed`] or [`LinkError::Io`].
    pub fn fill(&mut self) -> Result<bool, LinkError> {
        match self.reader.fill(&mut self.transport)? {
            Filled::Progress | Filled::Full => {
                self.arrivals += 1;
                Ok(true)
            }
            Filled::WouldBlock => Ok(false),
            Filled::Eof => Err(LinkError::Closed),
        }
    }

    /// Whether the send queue or the transport has unsent data.
    pub fn wants_write(&self) -> bool {
        !self.outgoing.is_empty() || self.transport.wants_write()
    }

    /// Whether any data has yet to reach the kernel.
    pub fn has_backlog(&self) -> bool {
        self.wants_write() || self.transport.is_thread_sending()
    }

    /// Whether the event loop should poll the link for writability.
    pub fn awaits_room(&self) -> bool {
        self.wants_write() && self.limits.allowance != Some(0)
    }

    /// Replaces the limits. The caller must renew an allowance, because no event signals its end.
    pub fn limit(&mut self, limits: SendLimits) {
        if std::mem::replace(&mut self.limits, limits).queue_bytes != limits.queue_bytes {
            self.transport.limit_queue(limits.queue_bytes);
        }
    }

    /// Writes as much as possible. Returns `Pending` while unsent data remains. `body` may be reused once `outgoing` is
    /// empty.
    ///
    /// # Errors
    /// [`LinkError::Io`].
    pub fn flush(&mut self, body: &[u8]) -> Result<Progress, LinkError> {
        let transport = &mut self.transport;
        let progress = match &mut self.limits.allowance {
            Some(allowance) => self.outgoing.write_to(
                &mut Limited {
                    transport,
                    allowance,
                },
                body,
            )?,
            None => self.outgoing.write_to(transport, body)?,
        };
        if progress == Progress::Pending {
            return Ok(progress);
        }
        match self.transport.flush() {
            Ok(()) => Ok(Progress::Done),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(Progress::Pending),
            Err(error) => Err(error.into()),
        }
    }

    /// An upper bound on how much of [`Outgoing::bytes_written`] the peer has received. The peer cannot decrypt a partial
    /// TLS record, so it lacks at least the last byte while the transport buffers data.
    pub fn sent_at_most(&self) -> u64 {
        self.outgoing.bytes_written() - u64::from(self.transport.wants_write())
    }

    /// See [`Transport::queued_bytes`].
    pub fn queued_bytes(&self) -> u32 {
        self.transport.queued_bytes()
    }

    /// See [`Transport::tcp_info`].
    pub fn tcp_info(&self) -> Option<TcpInfo> {
        self.transport.tcp_info()
    }

    /// The number of reads that found data.
    pub fn arrivals(&self) -> u64 {
        self.arrivals
    }

    /// Checks the peer's liveness and sends a heartbeat if one is due. Call this in every event loop iteration, after
    /// reading.
    ///
    /// # Errors
    /// [`LinkError::Silent`] if the peer has been silent for too long.
    pub fn keep_alive(&mut self, now: Instant) -> Result<(), LinkError> {
        let sent = self.outgoing.bytes_written();
        match self.heartbeat.check(self.arrivals, sent, now) {
            Verdict::Silent(waited) => Err(LinkError::Silent {
                what: "sent any data",
                waited,
            }),
            // Queued data makes a heartbeat unnecessary.
            Verdict::Due if !self.wants_write() => {
                self.encoder().control(ControlKind::Heartbeat, 0, 0, &[]);
                self.flush(&[]).map(|_| ())
            }
            Verdict::Due | Verdict::Quiet => Ok(()),
        }
    }

    /// Sends a heartbeat if one is due, for callers that are too busy to read. A later operation detects any link failure.
    pub fn send_heartbeat(&mut self, now: Instant) {
        self.send_progress_heartbeat(now, 0, 0);
    }

    /// Like [`Link::send_heartbeat`], but the heartbeat names the epoch that is being applied.
    pub fn send_progress_heartbeat(&mut self, now: Instant, generation: u64, epoch: u64) {
        if self.heartbeat.is_due(self.outgoing.bytes_written(), now) {
            self.send_heartbeat_now(generation, epoch);
        }
    }

    /// Sends a heartbeat even if none is due, unless other data is queued.
    pub fn send_heartbeat_now(&mut self, generation: u64, epoch: u64) {
        if !self.wants_write() {
            // Nothing renews the allowance during a long operation.
            self.limits.allowance = self.limits.allowance.map(|bytes| bytes.max(HEADER_BYTES));
            self.encoder()
                .control(ControlKind::Heartbeat, generation, epoch, &[]);
            if let Err(error) = self.flush(&[]) {
                tracing::debug!(%error, "failed to send a heartbeat");
            }
        }
    }

    /// Time without data from the peer, as of the last [`Link::keep_alive`].
    pub fn silence(&self) -> Duration {
        self.heartbeat.silence()
    }

    /// When [`Link::keep_alive`] last observed data from the peer.
    pub fn last_received_at(&self) -> Instant {
        self.heartbeat.last_received_at()
    }

    /// The deadline for the next [`Link::keep_alive`] call.
    pub fn next_check(&self) -> Instant {
        self.heartbeat.next_check()
    }

    /// Blocks until all data is written, and calls `meanwhile` periodically. Fails after `timeout` without progress.
    ///
    /// # Errors
    /// [`LinkError::Io`] or [`LinkError::Silent`].
    pub fn flush_all(
        &mut self,
        body: &[u8],
        timeout: Duration,
        clock: &impl Clock,
        mut meanwhile: impl FnMut(),
    ) -> Result<(), LinkError> {
        self.limits.allowance = None;
        self.progress = (self.written(), clock.now());
        while self.flush(body)? == Progress::Pending {
            meanwhile();
            let waited = self.stalled(clock.now());
            if waited >= timeout {
                return Err(LinkError::Silent {
                    what: "accepted any data",
                    waited,
                });
            }
            self.transport.wait_writable(HEARTBEAT.min(timeout))?;
        }
        Ok(())
    }

    fn written(&self) -> Written {
        (self.outgoing.bytes_written(), self.transport.wants_write())
    }

    /// How long sending has made no progress. Call this in every event loop iteration to keep the result accurate.
    pub fn stalled(&mut self, now: Instant) -> Duration {
        let written = self.written();
        if !self.awaits_room() || written != self.progress.0 {
            self.progress = (written, now);
        }
        now.saturating_duration_since(self.progress.1)
    }
}

impl<T: AsFd> AsFd for Link<T> {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.transport.as_fd()
    }
}
