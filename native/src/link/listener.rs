//! The secondary's side of connection setup. Background threads receive each client's `Hello`. The data thread decides
//! whether to accept it.

use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, SyncSender, channel, sync_channel};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::blocking::is_timeout;
use super::handshake::{self, Opened};
use super::log_limiter::LogLimiter;
use super::rate_limiter::RateLimiter;
use super::rdma::Presence;
use super::{Channel, Link, LinkError, Transport, rdma, transfer};
use crate::definition::{Definition, Registry};
use crate::limits::{ERROR_LOG_INTERVAL, HANDSHAKE_TIMEOUT};
use crate::spec::{LinkSettings, Spec, TransportChoice};
use crate::support::report;
use crate::support::wake::Wake;
use crate::wire::{ControlKind, Frame, FrameKind, Hello, Progress, Refuse, RefuseCode, Welcome};

/// Why this host cannot listen.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {address}: {hint}")]
pub struct ListenError {
    address: SocketAddr,
    hint: String,
    #[source]
    source: io::Error,
}

impl ListenError {
    fn new(address: SocketAddr, source: io::Error) -> Self {
        let hint = match source.kind() {
            io::ErrorKind::AddrInUse => {
                "another program uses this port; stop it (see ss -ltnp) or change the parameter sync_port"
            }
            io::ErrorKind::AddrNotAvailable => {
                "this host does not have that address; add it, or correct the parameter sync_address or the node attribute kemari-sync-address"
            }
            _ => "failed to set up the listener",
        };
        Self {
            address,
            hint: hint.to_owned(),
            source,
        }
    }
}

/// A primary that has sent `Hello` and awaits the reply.
#[derive(Debug)]
pub struct IncomingPeer<T> {
    opened: Opened<T>,
    /// The primary's handshake request.
    pub hello: Hello,
    /// The outcome of [`Fetcher::start`].
    pub definition: Option<Result<Definition, String>>,
}

impl<T: Transport> IncomingPeer<T> {
    /// Wraps a connection on which `hello` was received.
    pub fn new(opened: Opened<T>, hello: Hello) -> Self {
        Self {
            opened,
            hello,
            definition: None,
        }
    }

    /// Accepts the connection by sending `Welcome`.
    ///
    /// # Errors
    /// [`LinkError`] if the reply cannot be sent.
    pub fn welcome(self, welcome: &Welcome, now: Instant) -> Result<Link<T>, LinkError> {
        let payload = welcome.to_payload().map_err(io::Error::other)?;
        let opened = self.answer(ControlKind::Welcome, &payload)?;
        Ok(Link::new(opened, now).with_protocol(welcome.protocol))
    }

    /// Sends `Refuse` and closes the connection. Ignores send errors.
    pub fn refuse(self, code: RefuseCode, message: String) {
        if let Ok(payload) = (Refuse { code, message }).to_payload() {
            let _ = self.answer(ControlKind::Refuse, &payload);
        }
    }

    fn answer(mut self, kind: ControlKind, payload: &[u8]) -> Result<Opened<T>, LinkError> {
        let Opened {
            channel,
            outgoing,
            direction,
            ..
        } = &mut self.opened;
        let (generation, epoch) = (self.hello.generation, self.hello.acked_epoch);
        direction
            .encoder(outgoing)
            .control(kind, generation, epoch, payload);
        // The reply is a few hundred bytes and the socket buffer is empty, so the write completes at once.
        match outgoing.write_to(channel, &[])? {
            Progress::Done => Ok(self.opened),
            Progress::Pending => Err(io::Error::from(io::ErrorKind::TimedOut).into()),
        }
    }
}

/// A source of incoming connections.
pub trait Accept<T: Transport> {
    /// Returns the next connection that awaits a reply, if any.
    fn caller(&mut self) -> Option<IncomingPeer<T>>;

    /// Uses `link` for future connections. Established connections stay open.
    ///
    /// # Errors
    /// If the new endpoint cannot be bound. The old settings then remain.
    fn reconfigure(&mut self, _link: &LinkSettings) -> Result<(), ListenError> {
        Ok(())
    }
}

/// A thread that accepts connections.
#[derive(Debug)]
pub struct Listener {
    callers: Receiver<IncomingPeer<Channel>>,
    fetcher: Fetcher,
    address: SocketAddr,
    changes: Sender<Change>,
    /// Wakes the thread after a change.
    changed: Wake,
}

/// New settings for the listener's thread.
#[derive(Debug)]
struct Change {
    /// The socket for `address`, if that has changed.
    listener: Option<TcpListener>,
    address: SocketAddr,
    rdma: bool,
    peers: Vec<IpAddr>,
    choice: TransportChoice,
}

fn bind(address: SocketAddr, rdma: bool, presence: Presence) -> Result<TcpListener, ListenError> {
    rdma::listen(address, rdma, presence).map_err(|source| ListenError::new(address, source))
}

/// Fetches a primary's definition in a background thread, one at a time.
#[derive(Debug, Clone)]
pub struct Fetcher {
    outbox: SyncSender<IncomingPeer<Channel>>,
    wake: Wake,
    busy: Arc<AtomicBool>,
}

impl Fetcher {
    /// Starts the transfer. The listener then returns `caller` again, with the outcome. If another transfer is in progress or
    /// no thread can be started, closes the connection. The primary redials.
    pub fn start(&self, mut caller: IncomingPeer<Channel>, registry: Arc<Registry>) {
        if self.busy.swap(true, Ordering::AcqRel) {
            return;
        }
        let fetcher = self.clone();
        let thread = thread::Builder::new().name("definition".to_owned());
        let started = thread.spawn(move || {
            let outcome = transfer::fetch(&mut caller.opened, &registry);
            caller.definition = Some(outcome.map_err(|error| report::chain(&error)));
            if caller.opened.channel.establish().is_ok() && fetcher.outbox.send(caller).is_ok() {
                fetcher.wake.signal();
            }
            fetcher.busy.store(false, Ordering::Release);
        });
        if let Err(error) = started {
            tracing::warn!(%error, "failed to start the transfer of the guest's definition");
            self.busy.store(false, Ordering::Release);
        }
    }
}

impl Listener {
    /// Binds the sync address and starts the thread, which signals `wake` for each received `Hello`. The host need not have
    /// the address yet. An interface without carrier may lose it, and the guest must still boot.
    ///
    /// # Errors
    /// A [`ListenError`] that names the address and the remedy.
    pub fn start(spec: &Spec, wake: Wake) -> Result<Self, ListenError> {
        let address = spec.listen.socket_address();
        let failed = |source| ListenError::new(address, source);
        let listener = bind(address, spec.rdma, Presence::Optional)?;
        let (sender, inbox) = channel();
        let changed = Wake::new().map_err(failed)?;
        let (outbox, callers) = sync_channel(4);
        let fetcher = Fetcher {
            outbox: outbox.clone(),
            wake: wake.clone(),
            busy: Arc::default(),
        };
        let accept_loop = AcceptLoop {
            listener: Some(listener),
            address,
            rdma: spec.rdma,
            changes: inbox,
            changed: changed.clone(),
            rate_limiter: RateLimiter::new(
                spec.peers.iter().map(|peer| peer.address),
                Instant::now(),
            ),
            handler: HandshakeHandler {
                choice: spec.transport.clone(),
                outbox,
                wake,
                log_limiter: Arc::default(),
            },
        };
        thread::Builder::new()
            .name("listener".to_owned())
            .spawn(move || accept_loop.run())
            .map_err(failed)?;
        Ok(Self {
            callers,
            fetcher,
            address,
            changes: sender,
            changed,
        })
    }

    /// Returns the handle that fetches definitions from this listener's callers.
    pub fn fetcher(&self) -> Fetcher {
        self.fetcher.clone()
    }
}

impl Accept<Channel> for Listener {
    fn caller(&mut self) -> Option<IncomingPeer<Channel>> {
        self.callers.try_recv().ok()
    }

    fn reconfigure(&mut self, link: &LinkSettings) -> Result<(), ListenError> {
        let address = link.listen.socket_address();
        // A mistyped address must not replace one that works.
        let listener = (address != self.address)
            .then(|| bind(address, link.rdma, Presence::Required))
            .transpose()?;
        self.address = address;
        // The thread never exits.
        let _ = self.changes.send(Change {
            listener,
            address,
            rdma: link.rdma,
            peers: link.peers.iter().map(|peer| peer.address).collect(),
            choice: link.transport.clone(),
        });
        self.changed.signal();
        Ok(())
    }
}

struct AcceptLoop {
    /// `None` after a change of `rdma`, until the new socket listens. Two sockets cannot listen on one address.
    listener: Option<TcpListener>,
    address: SocketAddr,
    rdma: bool,
    changes: Receiver<Change>,
    changed: Wake,
    rate_limiter: RateLimiter,
    handler: HandshakeHandler,
}

impl AcceptLoop {
    fn run(mut self) {
        loop {
            self.handler.log_suppressed();
            if let Err(error) = self.wait() {
                self.handler.log_error("wait", None, &error.into());
                thread::sleep(Duration::from_millis(100));
            }
            self.apply_changes();
            match self.accept() {
                Ok((socket, address)) => self.admit(socket, address),
                Err(error) if is_timeout(&error) => {}
                Err(error) => {
                    self.handler.log_error("accept", None, &error.into());
                    thread::sleep(Duration::from_millis(100));
                }
            }
        }
    }

    fn apply_changes(&mut self) {
        self.changed.clear();
        for change in self.changes.try_iter() {
            if change.listener.is_some() || change.rdma != self.rdma {
                self.listener = change.listener;
            }
            (self.address, self.rdma) = (change.address, change.rdma);
            self.rate_limiter = RateLimiter::new(change.peers.into_iter(), Instant::now());
            self.handler.choice = change.choice;
        }
    }

    fn accept(&mut self) -> io::Result<(TcpStream, SocketAddr)> {
        if let Some(listener) = &self.listener {
            return listener.accept();
        }
        let listener =
            bind(self.address, self.rdma, Presence::Optional).map_err(io::Error::other)?;
        self.listener.insert(listener).accept()
    }

    /// Waits for a connection or a change, or until the summary of suppressed errors is due.
    fn wait(&self) -> io::Result<()> {
        let Some(listener) = &self.listener else {
            return Ok(());
        };
        let timeout = Timespec::try_from(ERROR_LOG_INTERVAL).map_err(io::Error::other)?;
        let mut polled = [
            PollFd::new(listener, PollFlags::IN),
            PollFd::new(&self.changed, PollFlags::IN),
        ];
        match poll(&mut polled, Some(&timeout)) {
            Ok(_) | Err(rustix::io::Errno::INTR) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Runs each handshake in its own thread so that a stalled client cannot block others. Drops connections over the limit.
    fn admit(&mut self, socket: TcpStream, address: SocketAddr) {
        let Some(slot) = self.rate_limiter.acquire(address.ip(), Instant::now()) else {
            let many = io::Error::other("handshake concurrency or rate limit exceeded");
            self.handler.log_error("many", Some(address), &many.into());
            return;
        };
        let handler = self.handler.clone();
        let started = thread::Builder::new()
            .name("caller".to_owned())
            .spawn(move || {
                handler.receive(socket, address);
                drop(slot);
            });
        if let Err(error) = started {
            self.handler
                .log_error("thread", Some(address), &error.into());
        }
    }
}

/// State shared by the handshake threads.
#[derive(Clone)]
struct HandshakeHandler {
    choice: TransportChoice,
    outbox: SyncSender<IncomingPeer<Channel>>,
    wake: Wake,
    log_limiter: Arc<Mutex<LogLimiter<&'static str>>>,
}

impl HandshakeHandler {
    fn receive(&self, socket: TcpStream, address: SocketAddr) {
        match receive_hello(socket, &self.choice) {
            // The send fails only if the data thread has exited.
            Ok(caller) => {
                if self.outbox.send(caller).is_ok() {
                    self.wake.signal();
                }
            }
            // `kemari doctor` tests the port in this way.
            Err(LinkError::Closed) => {
                tracing::debug!(%address, "a client left before its handshake");
            }
            Err(error) => self.log_error(error.kind(), Some(address), &error),
        }
    }

    fn log_error(&self, kind: &'static str, address: Option<SocketAddr>, error: &LinkError) {
        let is_new = self
            .log_limiter
            .lock()
            .is_ok_and(|mut log_limiter| log_limiter.note(kind, Instant::now()));
        if is_new {
            let (address, error) = (address.map(|address| address.ip()), report::chain(error));
            tracing::warn!(
                kind,
                ?address,
                error,
                "rejected an incoming sync connection"
            );
        }
    }

    fn log_suppressed(&self) {
        let due = self
            .log_limiter
            .lock()
            .map(|mut log_limiter| log_limiter.due(Instant::now()));
        for (kind, times) in due.unwrap_or_default() {
            tracing::warn!(
                kind,
                times,
                "rejected more incoming sync connections for the same reason"
            );
        }
    }
}

/// Performs the server side of the handshake up to the client's `Hello`.
pub(super) fn receive_hello(
    socket: TcpStream,
    choice: &TransportChoice,
) -> Result<IncomingPeer<Channel>, LinkError> {
    socket.set_nodelay(true)?;
    // A host that loses power sends no FIN. TCP keepalive eventually closes the stale connection.
    rustix::net::sockopt::set_socket_keepalive(socket.as_fd(), true).map_err(io::Error::from)?;
    let deadline = Instant::now() + HANDSHAKE_TIMEOUT;
    let mut opened = handshake::answer(socket, choice, deadline)?;
    let hello = opened.receive(deadline, parse_hello)??;
    opened.channel.establish()?;
    Ok(IncomingPeer::new(opened, hello))
}

/// Parses a `Hello` frame.
pub(crate) fn parse_hello(frame: Frame<'_>) -> io::Result<Hello> {
    if frame.header.kind == FrameKind::Hello {
        Hello::from_payload(frame.payload).map_err(io::Error::other)
    } else {
        Err(io::ErrorKind::InvalidData.into())
    }
}
