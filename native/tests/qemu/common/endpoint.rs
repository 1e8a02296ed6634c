//! A plain or TLS connection endpoint that one thread can read while another writes.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use kemari_engine::link::{Channel, Key, secure};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::net::{AddressFamily, SocketType, bind, connect, socket};

/// Longest wait for a handshake.
const HANDSHAKE: Duration = Duration::from_secs(20);

pub struct Endpoint {
    channel: Mutex<Channel>,
    socket: TcpStream,
}

impl Endpoint {
    /// Accepts a connection from an engine. Uses TLS if `key` is set.
    pub fn accept(socket: TcpStream, key: Option<Key>) -> io::Result<Self> {
        Self::new(socket, key, secure::accept)
    }

    /// Sets up the client side of a connection to an engine.
    pub fn connect(socket: TcpStream, key: Option<Key>) -> io::Result<Self> {
        Self::new(socket, key, secure::connect)
    }

    fn new<E: std::error::Error + Send + Sync + 'static>(
        socket: TcpStream,
        key: Option<Key>,
        begin: impl FnOnce(&TcpStream, Key, Instant) -> Result<secure::SecureStream, E>,
    ) -> io::Result<Self> {
        socket.set_nonblocking(false)?;
        socket.set_nodelay(true)?;
        let channel = match key {
            Some(key) => {
                let stream = begin(&socket, key, Instant::now() + HANDSHAKE);
                Channel::Secure(Box::new(stream.map_err(io::Error::other)?))
            }
            None => Channel::Plain(socket.try_clone()?),
        };
        socket.set_nonblocking(true)?;
        Ok(Self {
            channel: Mutex::new(channel),
            socket,
        })
    }

    /// The TCP connection.
    pub fn socket(&self) -> &TcpStream {
        &self.socket
    }

    fn lock(&self) -> MutexGuard<'_, Channel> {
        self.channel.lock().expect("the channel")
    }

    fn wait(&self, flags: PollFlags) -> io::Result<()> {
        poll(&mut [PollFd::new(&self.socket, flags)], None)?;
        Ok(())
    }

    /// Retries on `WouldBlock`. Releases the channel lock while waiting.
    fn retry<T>(
        &self,
        flags: PollFlags,
        mut attempt: impl FnMut(&mut Channel) -> io::Result<T>,
    ) -> io::Result<T> {
        loop {
            match attempt(&mut self.lock()) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                outcome => return outcome,
            }
            self.wait(flags)?;
        }
    }
}

impl Read for &Endpoint {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.retry(PollFlags::IN, |channel| channel.read(into))
    }
}

impl Write for &Endpoint {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.retry(PollFlags::OUT, |channel| channel.write(bytes))?;
        self.flush()?;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.retry(PollFlags::OUT, Write::flush)
    }
}

/// Connects with `from` as the source address.
pub fn connect_from(from: IpAddr, to: SocketAddr) -> io::Result<TcpStream> {
    let socket = socket(AddressFamily::INET, SocketType::STREAM, None)?;
    bind(&socket, &SocketAddr::new(from, 0))?;
    connect(&socket, &to)?;
    Ok(TcpStream::from(socket))
}
