//! Copies QEMU's serial output to the console log and to one client, and the client's input to QEMU.
//!
//! A guest waits for its UART while QEMU cannot write. The relay therefore never waits for the client.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;
use std::thread;

use rustix::event::{PollFd, PollFlags, poll};
use rustix::net::{SendFlags, send};

use super::input::Input;
use crate::support::rotating_log::{RotatingLog, Rotation};
use crate::support::unix_listener::Listener;

/// The defaults of libvirt's virtlogd.
const ROTATION: Rotation = Rotation {
    max_bytes: 2 << 20,
    backups: 3,
};
/// Output that the client has not read yet. The client misses what exceeds this; the log keeps it.
const BACKLOG_MAX_BYTES: usize = 1 << 20;
/// `PIPE_BUF`: a writable pipe accepts this much without blocking.
const CHUNK_BYTES: usize = 4096;

/// The log of a console whose QEMU has not started yet.
#[derive(Debug)]
pub(crate) struct Console {
    log: RotatingLog,
}

impl Console {
    /// Opens the log for appending.
    pub(crate) fn open(log: &Path) -> io::Result<Self> {
        let log = RotatingLog::open(log, ROTATION)?;
        Ok(Self { log })
    }

    /// Serves `socket` from a new thread until QEMU closes `output`.
    pub(crate) fn serve(self, socket: &Path, input: Arc<Input>, output: OwnedFd) -> io::Result<()> {
        let relay = Relay {
            log: self.log,
            listener: Some(Listener::bind(socket)?),
            input,
            output: output.into(),
            client: None,
        };
        let thread = thread::Builder::new().name("console".to_owned());
        thread.spawn(move || relay.run()).map(drop)
    }
}

struct Relay {
    log: RotatingLog,
    listener: Option<Listener>,
    input: Arc<Input>,
    output: File,
    client: Option<Client>,
}

struct Client {
    stream: UnixStream,
    /// Input that QEMU has not accepted yet.
    typed: Vec<u8>,
    backlog: Vec<u8>,
}

impl Relay {
    fn run(mut self) {
        loop {
            let [has_output, has_caller, takes_input] = self.wait();
            if has_output && !self.copy_output() {
                return;
            }
            if has_caller {
                self.accept();
            }
            let input = takes_input.then_some(&*self.input);
            if self.client.as_mut().is_some_and(|one| !one.serve(input)) {
                self.client = None;
            }
        }
    }

    /// Returns whether the output, the listener and the input are ready.
    fn wait(&self) -> [bool; 3] {
        let client = self.client.as_ref();
        let has_typed = client.is_some_and(|client| !client.typed.is_empty());
        let interests = [
            Some((self.output.as_fd(), PollFlags::IN)),
            (self.listener.as_ref()).map(|listener| (listener.as_fd(), PollFlags::IN)),
            has_typed.then(|| (self.input.as_fd(), PollFlags::OUT)),
            // A hung-up socket is always ready, so leave it out while nothing can be done with it.
            (client.map(|client| (client.stream.as_fd(), client.interest())))
                .filter(|(_, flags)| !flags.is_empty()),
        ];
        let mut fds: Vec<PollFd<'_>> = (interests.iter().flatten())
            .map(|&(fd, flags)| PollFd::from_borrowed_fd(fd, flags))
            .collect();
        // After an interruption no descriptor is ready, and the caller waits again.
        let _ = poll(&mut fds, None);
        let mut ready = fds.iter().map(|fd| !fd.revents().is_empty());
        std::array::from_fn(|index| interests[index].is_some() && ready.next() == Some(true))
    }

    /// Returns false once QEMU has exited.
    fn copy_output(&mut self) -> bool {
        let mut buffer = [0; CHUNK_BYTES];
        let bytes = match self.output.read(&mut buffer) {
            Ok(0) => return false,
            Ok(_) if self.input.is_muted() => return true,
            Ok(length) => &buffer[..length],
            Err(error) => return error.kind() == ErrorKind::Interrupted,
        };
        self.log.append(bytes);
        if let Some(client) = &mut self.client
            && client.backlog.len() < BACKLOG_MAX_BYTES
        {
            client.backlog.extend_from_slice(bytes);
        }
        true
    }

    /// A new client replaces the current one, so that an abandoned session cannot lock the console.
    fn accept(&mut self) {
        match self.listener.as_ref().map(Listener::accept) {
            Some(Ok(Some(stream))) => {
                self.client = Some(Client {
                    stream,
                    typed: Vec::new(),
                    backlog: Vec::new(),
                });
            }
            Some(Err(error)) => {
                // The pending connection would keep the listener readable.
                tracing::warn!(%error, "failed to accept a console client; closing the console socket");
                self.listener = None;
            }
            Some(Ok(None)) | None => {}
        }
    }
}

impl Client {
    fn interest(&self) -> PollFlags {
        let mut flags = PollFlags::empty();
        flags.set(PollFlags::IN, self.typed.is_empty());
        flags.set(PollFlags::OUT, !self.backlog.is_empty());
        flags
    }

    /// Moves pending bytes in both directions. `input` is given if it is writable. Returns false once the client is gone.
    fn serve(&mut self, input: Option<&Input>) -> bool {
        if let Some(input) = input {
            input.send(&self.typed);
            self.typed.clear();
        }
        if !self.backlog.is_empty() {
            match send(&self.stream, &self.backlog, SendFlags::NOSIGNAL) {
                Ok(length) => drop(self.backlog.drain(..length)),
                Err(rustix::io::Errno::AGAIN) => {}
                // The client has left. Its last input is still read below.
                Err(_) => self.backlog.clear(),
            }
        }
        if !self.typed.is_empty() {
            return true;
        }
        let mut buffer = [0; CHUNK_BYTES];
        match self.stream.read(&mut buffer) {
            Ok(length) => {
                self.typed.extend_from_slice(&buffer[..length]);
                length > 0
            }
            Err(error) => error.kind() == ErrorKind::WouldBlock,
        }
    }
}
