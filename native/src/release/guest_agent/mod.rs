//! The host side of the guest agent channel: a unix socket that serves one client at a time, as QEMU's own does.
//!
//! ```text
//!  client ──► AgentServer ──────────────────────────────────────► QEMU ──► guest
//!  client ◄── AgentServer ◄── egress ◄── output buffer ◄── packet stream ◄── guest
//! ```
//! A byte stream does not tolerate duplicates, so a failover repeats nothing. Requests bypass the packet stream and are not
//! mirrored. Replayed replies are discarded, because the socket opens only after the promotion.
//!
//! Replies are packets of interface number 255, which gives them output commit. QEMU serves the port while the vCPUs are stopped,
//! and that modifies guest RAM. The engine therefore discards unread input before the final checkpoint of a switchover. An epoch
//! with agent output is never the final one.

mod client;
mod shutdown;
#[cfg(test)]
mod tests;

use std::fs::DirBuilder;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Instant;

use rustix::event::PollFlags;

use self::client::{Client, Outbox};
use self::shutdown::Shutdown;
use crate::support::unix_listener::Listener;

/// Relays between the socket and the guest. No method blocks.
#[derive(Debug, Default)]
pub struct AgentServer {
    /// `None` if the machine has no channel.
    path: Option<PathBuf>,
    is_open: bool,
    listener: Option<Listener>,
    client: Option<Client>,
    /// Bytes that QEMU has not accepted yet.
    requests: Outbox,
    shutdown: Option<Shutdown>,
}

impl AgentServer {
    /// Creates a closed server for the socket `path`.
    pub fn new(path: Option<PathBuf>) -> Self {
        Self {
            path,
            ..Self::default()
        }
    }

    /// Creates the socket, unless the server is open. A failure is only logged, because the guest can run without the socket.
    pub fn open(&mut self) {
        let Some(path) = &self.path else { return };
        if std::mem::replace(&mut self.is_open, true) {
            return;
        }
        match bind(path) {
            Ok(listener) => self.listener = Some(listener),
            Err(error) => {
                tracing::warn!(path = %path.display(), %error, "failed to create the guest agent socket; check the channel's source path in the domain XML");
            }
        }
    }

    /// Removes the socket and disconnects the client.
    pub fn close(&mut self) {
        *self = Self::new(self.path.take());
    }

    /// The descriptors to poll before the next [`Self::serve`]. `port` leads to the guest.
    pub fn interests<'a>(
        &'a self,
        port: Option<&'a UnixStream>,
    ) -> [(Option<BorrowedFd<'a>>, PollFlags); 2] {
        let has_room = self.requests.is_empty();
        let outside = match &self.client {
            Some(client) => (
                Some(client.as_fd()),
                client.interest(has_room && port.is_some()),
            ),
            None => (self.accepting().map(AsFd::as_fd), PollFlags::IN),
        };
        let port = port.filter(|_| !has_room).map(AsFd::as_fd);
        [outside, (port, PollFlags::OUT)]
    }

    /// Accepts a client and relays pending bytes. Without a `port`, the guest receives nothing.
    pub fn serve(&mut self, port: Option<&UnixStream>) {
        if self.client.is_none() {
            self.accept();
        }
        if let Some(client) = &mut self.client {
            let has_room = self.requests.is_empty() && port.is_some();
            if !client.serve(has_room.then_some(&mut self.requests)) {
                self.client = None;
            }
        }
        if let Some(port) = port {
            self.requests.flush(port);
        }
    }

    /// The listener, unless the engine itself is waiting for the agent's reply.
    fn accepting(&self) -> Option<&Listener> {
        let is_free = self.shutdown.as_ref().is_none_or(Shutdown::is_accepted);
        self.listener.as_ref().filter(|_| is_free)
    }

    fn accept(&mut self) {
        match self.accepting().map(Listener::accept) {
            Some(Ok(Some(stream))) => {
                self.client = Some(Client::new(stream));
                // Further replies belong to this client.
                self.shutdown = None;
            }
            Some(Err(error)) => {
                // The pending connection would keep the listener readable, so the next `open` replaces it.
                tracing::warn!(%error, "failed to accept a guest agent client; recreating the socket");
                (self.listener, self.is_open) = (None, false);
            }
            Some(Ok(None)) | None => {}
        }
    }

    /// Delivers released guest output. Without a client, the output is discarded.
    pub(super) fn send(&mut self, bytes: &[u8]) {
        if let Some(shutdown) = &mut self.shutdown {
            shutdown.read(bytes);
        }
        if self
            .client
            .as_mut()
            .is_some_and(|client| !client.send(bytes))
        {
            tracing::warn!("disconnected a guest agent client that does not read its replies");
            self.client = None;
        }
    }

    /// Disconnects the client and asks the agent to power the guest off.
    pub fn request_shutdown(&mut self, now: Instant) {
        let shutdown = Shutdown::new(uuid::Uuid::new_v4().as_fields().0, now);
        self.client = None;
        self.requests = Outbox::default();
        self.requests.push(&shutdown.request());
        self.shutdown = Some(shutdown);
    }

    /// Returns once why the requested shutdown failed.
    pub fn take_shutdown_failure(&mut self, now: Instant) -> Option<&'static str> {
        let failure = self.shutdown.as_ref()?.failure(now)?;
        self.shutdown = None;
        Some(failure)
    }
}

fn bind(path: &Path) -> io::Result<Listener> {
    if let Some(parent) = path.parent() {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(parent)?;
    }
    Listener::bind(path)
}
