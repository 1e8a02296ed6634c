//! Single-threaded dialer and listener for the sync link handshake.

use std::io::{self, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

use super::network::SimulatedTransport;
use super::world::{VirtualClock, World};
use crate::limits::{HANDSHAKE_TIMEOUT, REDIAL_PAUSE};
use crate::link::{Accept, Dial, DialError, Dialed, HelloReply, IncomingPeer, Link, LinkError};
use crate::link::{Opened, parse_hello, parse_hello_reply, queue_hello};
use crate::spec::{Peer, Spec};
use crate::support::clock::Clock;
use crate::wire::{Filled, FrameReader, Hello};

/// A placeholder for error messages. It does not identify a node.
const ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 7900);
/// Well above the largest frame of a simulated guest.
const READER_BYTES: usize = 256 << 10;

/// Returns a connection in its state after the two session setup frames.
fn opened(world: &Rc<World>, connection: usize, writes: usize) -> Opened<SimulatedTransport> {
    let transport = SimulatedTransport::new(world, connection, writes);
    let reader = FrameReader::with_capacity(READER_BYTES);
    let mut opened = Opened::with_reader(transport, reader);
    opened.join(connection as u64 + 1);
    opened
}

/// A handshake in progress.
struct Handshake {
    opened: Opened<SimulatedTransport>,
    until: Duration,
}

enum Attempt {
    None,
    Handshake(Box<Handshake>),
    Failed(DialError, Duration),
}

/// Connects a primary to its peers.
pub(super) struct SimulatedDialer {
    world: Rc<World>,
    attempt: Attempt,
}

impl SimulatedDialer {
    pub(super) fn new(world: &Rc<World>) -> Self {
        Self {
            world: Rc::clone(world),
            attempt: Attempt::None,
        }
    }

    fn fail(&mut self, error: DialError, after: Duration) {
        let until = self.world.elapsed() + after + REDIAL_PAUSE;
        self.attempt = Attempt::Failed(error, until);
    }

    fn connect_error(kind: io::ErrorKind) -> DialError {
        DialError::Connect {
            address: ADDRESS,
            source: kind.into(),
        }
    }

    /// Advances the handshake. Returns `None` while it is incomplete.
    fn advance(&self, handshake: &mut Handshake) -> Option<Result<HelloReply, DialError>> {
        let address = ADDRESS;
        let failed = |source: LinkError| Some(Err(DialError::Handshake { address, source }));
        let Opened {
            channel,
            reader,
            outgoing,
            ..
        } = &mut handshake.opened;
        let written = outgoing
            .write_to(channel, &[])
            .and_then(|_| channel.flush());
        match written {
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => {
                return failed(error.into());
            }
            _ => {}
        }
        let filled = match reader.fill(channel) {
            Ok(filled) => filled,
            Err(error) => return failed(error.into()),
        };
        match reader.next() {
            Ok(Some(frame)) => Some(
                parse_hello_reply(frame).map_err(|source| DialError::Answer { address, source }),
            ),
            Err(error) => failed(error.into()),
            Ok(None) if filled == Filled::Eof => failed(LinkError::Closed),
            Ok(None) if self.world.elapsed() >= handshake.until => {
                failed(io::Error::from(io::ErrorKind::TimedOut).into())
            }
            Ok(None) => None,
        }
    }
}

impl Dial<SimulatedTransport> for SimulatedDialer {
    fn is_busy(&self) -> bool {
        !matches!(self.attempt, Attempt::None)
    }

    fn dial(&mut self, _: &Spec, peer: &Peer, hello: Hello) {
        if self.world.network.borrow().partitioned {
            let error = Self::connect_error(io::ErrorKind::TimedOut);
            return self.fail(error, HANDSHAKE_TIMEOUT);
        }
        let peer = peer.node[1..]
            .parse()
            .expect("a node is called n0, n1, ...");
        if self.world.machine(peer).is_none() {
            let error = Self::connect_error(io::ErrorKind::ConnectionRefused);
            return self.fail(error, Duration::ZERO);
        }
        let connection = self.world.network.borrow_mut().connect(peer);
        let mut opened = opened(&self.world, connection, 0);
        queue_hello(&mut opened, &hello).expect("encode Hello");
        self.attempt = Attempt::Handshake(Box::new(Handshake {
            opened,
            until: self.world.elapsed() + HANDSHAKE_TIMEOUT,
        }));
    }

    fn result(&mut self) -> Option<Dialed<SimulatedTransport>> {
        match std::mem::replace(&mut self.attempt, Attempt::None) {
            Attempt::None => None,
            Attempt::Failed(error, until) if self.world.elapsed() >= until => Some(Err(error)),
            failed @ Attempt::Failed(..) => {
                self.attempt = failed;
                None
            }
            Attempt::Handshake(mut handshake) => match self.advance(&mut handshake) {
                None => {
                    self.attempt = Attempt::Handshake(handshake);
                    None
                }
                Some(Ok(HelloReply::Welcome(welcome))) => {
                    let now = VirtualClock(Rc::clone(&self.world)).now();
                    Some(Ok((Link::new(handshake.opened, now), welcome)))
                }
                Some(Ok(HelloReply::Refuse(refuse))) => {
                    let address = ADDRESS;
                    self.fail(DialError::Refused { address, refuse }, Duration::ZERO);
                    None
                }
                Some(Ok(HelloReply::Other)) => {
                    let error = Self::connect_error(io::ErrorKind::InvalidData);
                    self.fail(error, Duration::ZERO);
                    None
                }
                Some(Err(error)) => {
                    self.fail(error, Duration::ZERO);
                    None
                }
            },
        }
    }
}

/// An accepted client that has not sent `Hello` yet.
struct PendingClient {
    opened: Opened<SimulatedTransport>,
    until: Duration,
}

/// A host's listener.
pub(super) struct SimulatedListener {
    world: Rc<World>,
    node: usize,
    clients: Vec<PendingClient>,
}

impl SimulatedListener {
    pub(super) fn new(world: &Rc<World>, node: usize) -> Self {
        Self {
            world: Rc::clone(world),
            node,
            clients: Vec::new(),
        }
    }

    /// Reads the client's `Hello`. Returns `None` if it has not arrived yet.
    fn listen(&self, client: &mut PendingClient) -> Option<io::Result<Hello>> {
        let Opened {
            channel, reader, ..
        } = &mut client.opened;
        let filled = match reader.fill(channel) {
            Ok(filled) => filled,
            Err(error) => return Some(Err(error)),
        };
        match reader.next() {
            Ok(Some(frame)) => Some(parse_hello(frame)),
            Err(error) => Some(Err(io::Error::other(error))),
            Ok(None) if filled == Filled::Eof || self.world.elapsed() >= client.until => {
                Some(Err(io::ErrorKind::UnexpectedEof.into()))
            }
            Ok(None) => None,
        }
    }
}

impl Accept<SimulatedTransport> for SimulatedListener {
    fn caller(&mut self) -> Option<IncomingPeer<SimulatedTransport>> {
        let called = std::mem::take(&mut self.world.network.borrow_mut().backlog[self.node]);
        for connection in called {
            self.clients.push(PendingClient {
                opened: opened(&self.world, connection, 1),
                until: self.world.elapsed() + HANDSHAKE_TIMEOUT,
            });
        }
        let mut at = 0;
        while at < self.clients.len() {
            let mut client = self.clients.remove(at);
            match self.listen(&mut client) {
                None => {
                    self.clients.insert(at, client);
                    at += 1;
                }
                Some(Ok(hello)) => return Some(IncomingPeer::new(client.opened, hello)),
                Some(Err(_)) => {}
            }
        }
        None
    }
}
