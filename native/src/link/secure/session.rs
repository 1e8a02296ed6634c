//! The TLS state and the socket, which the data thread shares with the sender thread.

use std::io::{self, ErrorKind};
use std::net::TcpStream;
use std::sync::{Mutex, MutexGuard, PoisonError};

use rustls::Connection;

pub(super) struct Session {
    pub(super) socket: TcpStream,
    tls: Mutex<Connection>,
}

impl Session {
    pub(super) fn new(socket: TcpStream, tls: Connection) -> Self {
        let tls = Mutex::new(tls);
        Self { socket, tls }
    }

    /// Ignores poisoning, because a panic terminates the engine.
    pub(super) fn lock(&self) -> MutexGuard<'_, Connection> {
        self.tls.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes the buffered ciphertext of `tls` to the socket.
    pub(super) fn push(&self, tls: &mut Connection) -> io::Result<()> {
        while tls.wants_write() {
            match tls.write_tls(&mut &self.socket) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(_) => {}
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}
