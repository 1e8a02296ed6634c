//! The connection handshake: optional TLS, followed by the two frames that establish the session.
//!
//! ```text
//!  client                                 server
//!    │ TLS handshake (unless set to plain)  │  both prove that they have the shared key
//!    │ ◀──────────────────────────────────▶ │
//!    │ Call                                 │
//!    │ ───────────────────────────────────▶ │
//!    │                            Challenge │
//!    │ ◀─────────────────────────────────── │
//!    │ Hello, and all that follows, in the session
//! ```
//!
//! The server refuses an incompatible client and sends the reason, in plaintext if the two do not both use TLS. The
//! handshake uses blocking I/O under a single deadline.

use std::io;
use std::net::TcpStream;
use std::time::Instant;

use super::blocking::{FRAME_BYTE, drain, first_byte};
use super::secure::{self, Key, KeyError, SecureError};
use super::{Channel, LinkError, handshake_io};
use crate::spec::TransportChoice;
use crate::wire::{
    ControlKind, Frame, FrameError, FrameKind, FrameReader, Nonce, Outgoing, Refuse, RefuseCode,
    SendState, session,
};

/// First byte of a TLS record with a handshake message.
const TLS_BYTE: u8 = 0x16;

/// Why the handshake failed.
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    /// This node uses TLS, but the peer does not.
    #[error("{WITHOUT_TLS}")]
    WithoutTls,
    /// The peer uses TLS, but this node does not.
    #[error("{WITH_TLS}")]
    WithTls,
    /// This node uses TLS and received a plaintext refusal. The sender is unauthenticated, so its message is discarded.
    #[error("an unauthenticated peer refused the handshake without TLS ({code:?})")]
    PlaintextRefusal {
        /// The refusal code.
        code: RefuseCode,
    },
    /// The peer uses an unknown protocol.
    #[error("the peer is not a Kemari engine: its first byte is {found:#04x}")]
    UnknownProtocol {
        /// Its first byte.
        found: u8,
    },
    /// The local sync key is unusable.
    #[error(transparent)]
    Key(#[from] KeyError),
}

const WITHOUT_TLS: &str = "this node uses TLS but its peer uses plain TCP: correct the parameter that kemari status on either node shows as rejected";
const WITH_TLS: &str = "this node uses plain TCP but its peer uses TLS: correct the parameter that kemari status on either node shows as rejected";

/// A connection and its framing state during the handshake.
#[derive(Debug)]
pub struct Opened<T> {
    pub(crate) channel: T,
    pub(crate) reader: FrameReader,
    pub(crate) outgoing: Outgoing,
    pub(super) direction: SendState,
}

impl<T> Opened<T> {
    /// Wraps a connection that has carried no frames yet.
    pub fn new(channel: T) -> Self {
        Self::with_reader(channel, FrameReader::new())
    }

    /// Like [`Self::new`], with the given reader.
    pub fn with_reader(channel: T, reader: FrameReader) -> Self {
        Self {
            channel,
            reader,
            outgoing: Outgoing::new(),
            direction: SendState::new(),
        }
    }

    /// Sets the session ID for subsequent frames in both directions.
    pub(crate) fn join(&mut self, session: u64) {
        self.direction.join(session);
        self.reader.join(session);
    }
}

impl Opened<Channel> {
    pub(super) fn send(
        &mut self,
        kind: ControlKind,
        payload: &[u8],
        deadline: Instant,
    ) -> Result<(), LinkError> {
        self.direction
            .encoder(&mut self.outgoing)
            .control(kind, 0, 0, payload);
        handshake_io::send(&mut self.channel, &mut self.outgoing, deadline)
    }

    /// Waits for the next frame and passes it to `take`.
    pub(super) fn receive<T>(
        &mut self,
        deadline: Instant,
        take: impl FnOnce(Frame<'_>) -> T,
    ) -> Result<T, LinkError> {
        handshake_io::receive(&mut self.channel, &mut self.reader, deadline, take)
    }
}

/// Performs the client side of the session setup.
///
/// # Errors
/// [`LinkError`] if the handshake fails or `deadline` passes.
pub fn call(
    socket: TcpStream,
    choice: &TransportChoice,
    deadline: Instant,
) -> Result<Opened<Channel>, LinkError> {
    let channel = match choice {
        TransportChoice::Plain => Channel::Plain(socket),
        TransportChoice::Tls { key } => {
            let key = Key::read(key).map_err(HandshakeError::from)?;
            match secure::connect(&socket, key, deadline) {
                Ok(stream) => Channel::Secure(Box::new(stream)),
                Err(LinkError::Secure(SecureError::WithoutTls)) => {
                    return Err(receive_refusal(socket, deadline));
                }
                Err(error) => return Err(error),
            }
        }
    };
    let mut opened = Opened::new(channel);
    let call = Nonce::random();
    opened.send(ControlKind::Call, call.payload(), deadline)?;
    let challenge = opened.receive(deadline, |frame| {
        if frame.header.kind == FrameKind::Refuse {
            return Err(refused(frame));
        }
        Ok(Nonce::from_frame(&frame, FrameKind::Challenge)?)
    })??;
    opened.join(session(call, challenge));
    Ok(opened)
}

/// Reads the refusal from a peer that does not use TLS.
fn receive_refusal(socket: TcpStream, deadline: Instant) -> LinkError {
    let reply =
        Opened::new(Channel::Plain(socket)).receive(deadline, |frame| match frame.header.kind {
            FrameKind::Refuse => match Refuse::from_payload(frame.payload) {
                Ok(Refuse { code, .. }) if code != RefuseCode::Transport => {
                    HandshakeError::PlaintextRefusal { code }.into()
                }
                _ => HandshakeError::WithoutTls.into(),
            },
            _ => HandshakeError::WithoutTls.into(),
        });
    reply.unwrap_or_else(|error| error)
}

fn refused(frame: Frame<'_>) -> LinkError {
    match Refuse::from_payload(frame.payload) {
        Ok(refuse) => LinkError::Refused(refuse),
        Err(error) => io::Error::other(error).into(),
    }
}

/// Performs the server side of the session setup. Sends an incompatible client the reason for its refusal.
///
/// # Errors
/// [`LinkError`] if the handshake fails or `deadline` passes.
pub fn answer(
    socket: TcpStream,
    choice: &TransportChoice,
    deadline: Instant,
) -> Result<Opened<Channel>, LinkError> {
    let channel = match (choice, first_byte(&socket, deadline)?) {
        (TransportChoice::Tls { key }, TLS_BYTE) => {
            let key = Key::read(key).map_err(HandshakeError::from)?;
            Channel::Secure(Box::new(secure::accept(&socket, key, deadline)?))
        }
        (TransportChoice::Plain, FRAME_BYTE) => Channel::Plain(socket),
        (TransportChoice::Tls { .. }, FRAME_BYTE) => {
            let mut opened = Opened::new(Channel::Plain(socket));
            // The client may be an older engine. If so, report the version mismatch instead.
            let error = match opened.receive(deadline, |_| ()) {
                Ok(()) => HandshakeError::WithoutTls.into(),
                Err(error) => error,
            };
            return Err(reject(opened, error, deadline));
        }
        (TransportChoice::Plain, TLS_BYTE) => {
            let opened = Opened::new(Channel::Plain(socket));
            return Err(reject(opened, HandshakeError::WithTls.into(), deadline));
        }
        (_, found) => return Err(HandshakeError::UnknownProtocol { found }.into()),
    };
    let mut opened = Opened::new(channel);
    let call = opened
        .receive(deadline, |frame| Nonce::from_frame(&frame, FrameKind::Call))
        .and_then(|nonce| Ok(nonce?));
    let call = match call {
        Ok(call) => call,
        Err(error) => return Err(reject(opened, error, deadline)),
    };
    let challenge = Nonce::random();
    opened.send(ControlKind::Challenge, challenge.payload(), deadline)?;
    opened.join(session(call, challenge));
    Ok(opened)
}

/// Sends `Refuse` for a transport or framing error and lets the client read it. Returns `error`.
fn reject(mut opened: Opened<Channel>, error: LinkError, deadline: Instant) -> LinkError {
    let code = match &error {
        LinkError::Handshake(_) => RefuseCode::Transport,
        LinkError::Frame(FrameError::Version { .. }) => RefuseCode::Protocol,
        LinkError::Frame(_) => RefuseCode::BadHello,
        _ => return error,
    };
    let message = crate::support::report::chain(&error);
    if let Ok(payload) = (Refuse { code, message }).to_payload()
        && opened.send(ControlKind::Refuse, &payload, deadline).is_ok()
    {
        drain(opened.channel.socket(), deadline);
    }
    error
}
