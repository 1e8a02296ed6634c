//! The primary's side of connection setup. A dedicated thread connects so that the data thread never blocks on the network.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};
use std::thread;
use std::time::Instant;

use super::connect::connect;
use super::handshake::{self, Opened};
use super::{Channel, Link, LinkError, Transport, handshake_io, transfer};
use crate::definition::Registry;
use crate::limits::{HANDSHAKE_TIMEOUT, REDIAL_PAUSE};
use crate::spec::{Peer, Spec, TransportChoice};
use crate::support::wake::Wake;
use crate::wire::{ControlKind, Frame, FrameKind, Hello, HelloError, Refuse, Welcome};

/// Why the peer could not be reached.
#[derive(Debug, thiserror::Error)]
pub enum DialError {
    /// The TCP connection failed.
    #[error("cannot reach {address}")]
    Connect {
        /// The peer address.
        address: SocketAddr,
        /// The underlying error.
        #[source]
        source: io::Error,
    },
    /// The handshake failed.
    #[error("handshake with {address} failed")]
    Handshake {
        /// The peer address.
        address: SocketAddr,
        /// The underlying error.
        #[source]
        source: LinkError,
    },
    /// A handshake payload is invalid.
    #[error("failed to parse the handshake reply from {address}")]
    Answer {
        /// The peer address.
        address: SocketAddr,
        /// The underlying error.
        #[source]
        source: HelloError,
    },
    /// The peer refused the handshake.
    #[error("{address} refused the handshake: {}", .refuse.message)]
    Refused {
        /// The peer address.
        address: SocketAddr,
        /// The peer's reason.
        refuse: Refuse,
    },
}

/// The result of a connection attempt.
pub type Dialed<T> = Result<(Link<T>, Welcome), DialError>;

/// Connects the primary to its peers asynchronously.
pub trait Dial<T: Transport> {
    /// Whether an attempt is under way.
    fn is_busy(&self) -> bool;

    /// Starts one connection attempt, with the local address and the transport of `spec`.
    fn dial(&mut self, spec: &Spec, peer: &Peer, hello: Hello);

    /// Takes the result of the attempt, if it has finished.
    fn result(&mut self) -> Option<Dialed<T>>;
}

/// A thread that makes connection attempts on request.
#[derive(Debug)]
pub struct Dialer {
    definitions: Arc<Registry>,
    requests: Sender<(Route, Hello)>,
    results: Receiver<Dialed<Channel>>,
    busy: bool,
}

impl Dialer {
    /// Starts the thread, which signals `wake` after each attempt.
    ///
    /// # Errors
    /// If the thread cannot be spawned.
    pub fn start(definitions: Arc<Registry>, wake: Wake) -> io::Result<Self> {
        let (requests, inbox) = channel::<(Route, Hello)>();
        let (outbox, results) = channel();
        thread::Builder::new()
            .name("dialer".to_owned())
            .spawn(move || {
                while let Ok((route, hello)) = inbox.recv() {
                    let result = dial(&route, &hello);
                    if result.is_err() {
                        thread::sleep(REDIAL_PAUSE);
                    }
                    if outbox.send(result).is_err() {
                        return;
                    }
                    wake.signal();
                }
            })?;
        Ok(Self {
            definitions,
            requests,
            results,
            busy: false,
        })
    }
}

impl Dial<Channel> for Dialer {
    fn is_busy(&self) -> bool {
        self.busy
    }

    fn dial(&mut self, spec: &Spec, peer: &Peer, hello: Hello) {
        let route = Route {
            from: spec.listen.address,
            address: peer.socket_address(),
            rdma: spec.rdma,
            choice: spec.transport.clone(),
            definitions: Some(self.definitions.clone()),
        };
        self.busy = self.requests.send((route, hello)).is_ok();
    }

    fn result(&mut self) -> Option<Dialed<Channel>> {
        match self.results.try_recv() {
            Ok(result) => {
                self.busy = false;
                Some(result)
            }
            Err(TryRecvError::Empty | TryRecvError::Disconnected) => None,
        }
    }
}

/// The connection parameters for one peer.
#[derive(Debug)]
pub(super) struct Route {
    /// The local sync address. The peer reserves handshake slots for it.
    pub(super) from: IpAddr,
    pub(super) address: SocketAddr,
    pub(super) rdma: bool,
    pub(super) choice: TransportChoice,
    /// Answers the secondary's requests for the guest's definition.
    pub(super) definitions: Option<Arc<Registry>>,
}

/// Connects and performs the handshake once.
pub(super) fn dial(route: &Route, hello: &Hello) -> Dialed<Channel> {
    let address = route.address;
    let socket = connect(route.from, address, route.rdma, HANDSHAKE_TIMEOUT)
        .map_err(|source| DialError::Connect { address, source })?;
    let failed = |source: LinkError| match source {
        LinkError::Refused(refuse) => DialError::Refused { address, refuse },
        source => DialError::Handshake { address, source },
    };
    // Nagle's algorithm would add the peer's delayed-ACK timeout to every checkpoint.
    socket.set_nodelay(true).map_err(|e| failed(e.into()))?;
    let deadline = Instant::now() + HANDSHAKE_TIMEOUT;
    let mut opened = handshake::call(socket, &route.choice, deadline).map_err(failed)?;
    let invalid_payload = |source| DialError::Answer { address, source };
    queue_hello(&mut opened, hello).map_err(invalid_payload)?;
    handshake_io::send(&mut opened.channel, &mut opened.outgoing, deadline).map_err(failed)?;
    let definition = route.definitions.as_ref().map(|registry| registry.active());
    let answer = transfer::serve(
        &mut opened,
        definition.as_deref(),
        deadline,
        parse_hello_reply,
    )
    .map_err(failed)?;
    match answer.map_err(invalid_payload)? {
        HelloReply::Welcome(welcome) => {
            opened.channel.establish().map_err(|e| failed(e.into()))?;
            Ok((Link::new(opened, Instant::now()), welcome))
        }
        HelloReply::Refuse(refuse) => Err(DialError::Refused { address, refuse }),
        HelloReply::Other => Err(failed(io::Error::from(io::ErrorKind::InvalidData).into())),
    }
}

/// Queues the primary's `Hello` frame.
pub(crate) fn queue_hello<T>(opened: &mut Opened<T>, hello: &Hello) -> Result<(), HelloError> {
    let payload = hello.to_payload()?;
    opened.direction.encoder(&mut opened.outgoing).control(
        ControlKind::Hello,
        hello.generation,
        hello.acked_epoch,
        &payload,
    );
    Ok(())
}

/// The secondary's reply to `Hello`.
#[derive(Debug)]
pub enum HelloReply {
    /// The secondary accepted the connection.
    Welcome(Welcome),
    /// The secondary refused the connection.
    Refuse(Refuse),
    /// The frame has an unexpected kind.
    Other,
}

/// Parses the reply to `Hello`.
///
/// # Errors
/// [`HelloError`] if the payload is invalid.
pub fn parse_hello_reply(frame: Frame<'_>) -> Result<HelloReply, HelloError> {
    Ok(match frame.header.kind {
        FrameKind::Welcome => HelloReply::Welcome(Welcome::from_payload(frame.payload)?),
        FrameKind::Refuse => HelloReply::Refuse(Refuse::from_payload(frame.payload)?),
        _ => HelloReply::Other,
    })
}
