//! A nonblocking TLS byte stream.
//!
//! A write encrypts its data and sends as much as the socket accepts. The stream buffers at most [`PIECE_BYTES`] and accepts
//! no more until that is sent. A read returns all data that it can decrypt. Only a partial record stays buffered, so polling
//! the socket is sufficient. A large write can go to the [`Sender`] thread instead.

use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::net::TcpStream;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;

use rustls::Connection;

use super::sender::Sender;
use super::session::Session;
use super::{Key, SecureError};

/// Maximum plaintext per write: seven records. A larger buffer would fit neither the allocator's pool nor the CPU cache.
const PIECE_BYTES: usize = 7 << 14;
/// A smaller write is not worth a wake-up of the sender thread.
const HANDOFF_MIN_BYTES: usize = 128 << 10;

/// Size of the ciphertext receive buffer.
const ARRIVED_BYTES: usize = 256 << 10;
/// Maximum size of a record on the wire (RFC 8446, 5.2).
const RECORD_MAX_BYTES: usize = 5 + (1 << 14) + 256;

/// A connection after its handshake.
pub struct SecureStream {
    session: Arc<Session>,
    /// The next large write starts the sender thread.
    wants_sender: bool,
    sender: Option<Sender>,
    key: Key,
    arrived: Box<[u8]>,
    /// A socket error deferred to the next write, because the failing write had to report the bytes that TLS accepted.
    failed: Option<io::Error>,
    /// Whether the peer has closed the stream.
    ended: bool,
}

impl std::fmt::Debug for SecureStream {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "SecureStream({:?})", self.socket())
    }
}

impl SecureStream {
    pub(super) fn new(socket: TcpStream, mut tls: Connection, key: Key) -> Self {
        tls.set_buffer_limit(Some(PIECE_BYTES));
        Self {
            session: Arc::new(Session::new(socket, tls)),
            wants_sender: false,
            sender: None,
            key,
            arrived: vec![0; ARRIVED_BYTES].into_boxed_slice(),
            failed: None,
            ended: false,
        }
    }

    /// The underlying TCP socket.
    pub fn socket(&self) -> &TcpStream {
        &self.session.socket
    }

    /// Lets a thread encrypt and send large writes.
    pub fn allow_sender_thread(&mut self) {
        self.wants_sender = true;
    }

    /// The bytes that wait for that thread.
    pub fn queued_bytes(&self) -> usize {
        self.sender.as_ref().map_or(0, Sender::queued_bytes)
    }

    /// Whether ciphertext is buffered that only a further call can send.
    pub fn wants_write(&self) -> bool {
        self.queued_bytes() == 0 && self.session.lock().wants_write()
    }

    /// Writes buffered ciphertext to the socket.
    fn push(&mut self) -> io::Result<()> {
        if let Some(error) = self.failed.take() {
            return Err(error);
        }
        if self.queued_bytes() > 0 {
            return Ok(());
        }
        self.session.push(&mut self.session.lock())
    }

    /// Whether `pieces` go to the sender thread. Starts that thread if necessary.
    fn hands_off(&mut self, pieces: &[IoSlice<'_>]) -> bool {
        let is_large = self.wants_sender
            && pieces.iter().map(|piece| piece.len()).sum::<usize>() >= HANDOFF_MIN_BYTES;
        if is_large && self.sender.is_none() {
            // Without the thread, the caller encrypts.
            self.sender = Sender::start(Arc::clone(&self.session)).ok();
        }
        is_large || self.queued_bytes() > 0
    }

    /// Moves decrypted data to `into`.
    fn take(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let (mut taken, mut tls) = (0, self.session.lock());
        while taken < into.len() && !self.ended {
            match tls.reader().read(&mut into[taken..]) {
                Ok(0) => self.ended = true,
                Ok(bytes) => taken += bytes,
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            }
        }
        Ok(taken)
    }

    fn decrypt(&mut self, arrived: usize, into: &mut [u8]) -> io::Result<usize> {
        let (mut read, mut taken) = (0, 0);
        while read < arrived && !self.ended {
            let mut tls = self.session.lock();
            match tls.read_tls(&mut &self.arrived[read..arrived])? {
                0 => break,
                bytes => read += bytes,
            }
            let processed = tls.process_new_packets();
            drop(tls);
            if let Err(error) = processed {
                // Send the alert on a best-effort basis.
                let _ = self.push();
                return Err(io::Error::other(SecureError::new(error, &self.key)));
            }
            taken += self.take(&mut into[taken..])?;
        }
        Ok(taken)
    }
}

impl Read for SecureStream {
    /// Reads from the socket once. Returns `WouldBlock` if no record is complete. `into` should have room for two records.
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let waiting = self.take(into)?;
        if waiting > 0 || self.ended {
            return Ok(waiting);
        }
        // This read may complete a buffered partial record, so reserve room for one extra record.
        let room = into.len().saturating_sub(RECORD_MAX_BYTES).max(1);
        let most = room.min(self.arrived.len());
        let arrived = (&self.session.socket).read(&mut self.arrived[..most])?;
        if arrived == 0 {
            // EOF without `close_notify` is safe: frames carry their length, so a truncated one is never accepted.
            self.ended = true;
            return Ok(0);
        }
        match self.decrypt(arrived, into)? {
            0 if !self.ended => Err(ErrorKind::WouldBlock.into()),
            taken => Ok(taken),
        }
    }
}

impl Write for SecureStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        self.push()?;
        if self.hands_off(pieces)
            && let Some(sender) = &self.sender
        {
            return sender.write(&self.session, pieces);
        }
        let taken = self.session.lock().writer().write_vectored(pieces)?;
        match self.push() {
            Err(error) if error.kind() != ErrorKind::WouldBlock => self.failed = Some(error),
            _ => {}
        }
        Ok(taken)
    }

    /// Returns `WouldBlock` while ciphertext remains buffered.
    fn flush(&mut self) -> io::Result<()> {
        self.push()
    }
}

impl AsFd for SecureStream {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket().as_fd()
    }
}

impl Drop for SecureStream {
    /// Sends `close_notify` without blocking, unless data is still buffered. The caller has counted that data as
    /// undelivered, so it must never reach the peer.
    fn drop(&mut self) {
        if self.queued_bytes() == 0
            && !self.wants_write()
            && self.socket().set_nonblocking(true).is_ok()
        {
            self.session.lock().send_close_notify();
            let _ = self.push();
        }
    }
}
