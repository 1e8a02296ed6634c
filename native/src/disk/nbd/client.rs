//! A synchronous NBD client with one connection and one request in flight.

use std::io::{self, IoSlice, Read, Write};
use std::ops::Range;
use std::os::unix::net::UnixStream;

use super::client_handshake::{greet, select_export};
use super::message::Message;
use super::numbers::{DISCONNECT, FLUSH, NO_HOLE, READ, REPLY, REQUEST, WRITE, WRITE_ZEROES};
use super::{Export, ProtocolError};

/// Maximum length of a write-zeroes request.
const ZERO_MAX_BYTES: u32 = 1 << 30;

/// A connection to an NBD export.
#[derive(Debug)]
pub struct Client {
    stream: UnixStream,
    export: Export,
    /// The largest read or write that the server accepts.
    payload_max_bytes: usize,
    requests: u64,
    /// Set after a transport or framing error, which makes the stream unusable.
    is_broken: bool,
}

impl Client {
    /// Negotiates the server's default export.
    ///
    /// # Errors
    /// A [`ProtocolError`] if the server violates the protocol, lacks the export or disconnects.
    pub fn negotiate(mut stream: UnixStream) -> Result<Self, ProtocolError> {
        greet(&mut stream)?;
        let (export, payload_max_bytes) = select_export(&mut stream)?;
        Ok(Self {
            stream,
            export,
            payload_max_bytes: payload_max_bytes as usize,
            requests: 0,
            is_broken: false,
        })
    }

    /// The properties of the export.
    pub fn export(&self) -> Export {
        self.export
    }

    /// Whether the connection is still usable.
    pub fn is_usable(&self) -> bool {
        !self.is_broken
    }

    /// Fills `into` with the data at `offset`.
    ///
    /// # Errors
    /// The server's error or a connection error.
    pub fn read(&mut self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        let pieces = into.chunks_mut(self.payload_max_bytes);
        for (piece, offset) in pieces.zip((offset..).step_by(self.payload_max_bytes)) {
            self.ask(READ, 0, offset, length(piece), &[], piece)?;
        }
        Ok(())
    }

    /// Writes `data`.
    ///
    /// # Errors
    /// See [`Client::read`].
    pub fn write(&mut self, offset: u64, data: &[u8]) -> io::Result<()> {
        let pieces = data.chunks(self.payload_max_bytes);
        for (piece, offset) in pieces.zip((offset..).step_by(self.payload_max_bytes)) {
            self.ask(WRITE, 0, offset, length(piece), piece, &mut [])?;
        }
        Ok(())
    }

    /// Writes zeroes. With `unmap`, the range may be deallocated.
    ///
    /// # Errors
    /// See [`Client::read`].
    pub fn zero(&mut self, range: Range<u64>, unmap: bool) -> io::Result<()> {
        let flags = if unmap { 0 } else { NO_HOLE };
        for from in range.clone().step_by(ZERO_MAX_BYTES as usize) {
            let left = u32::try_from(range.end - from).unwrap_or(u32::MAX);
            let length = left.min(ZERO_MAX_BYTES);
            self.ask(WRITE_ZEROES, flags, from, length, &[], &mut [])?;
        }
        Ok(())
    }

    /// Flushes all completed writes, including those of other connections to this server.
    ///
    /// # Errors
    /// See [`Client::read`].
    pub fn flush(&mut self) -> io::Result<()> {
        self.ask(FLUSH, 0, 0, 0, &[], &mut [])
    }

    fn ask(
        &mut self,
        kind: u16,
        flags: u16,
        offset: u64,
        length: u32,
        data: &[u8],
        into: &mut [u8],
    ) -> io::Result<()> {
        self.requests += 1;
        let request = request(kind, flags, self.requests, offset, length);
        self.is_broken = true;
        let result = self.exchange(&request, data, into);
        self.is_broken = result.is_err();
        result?
    }

    /// The outer error is a connection failure. The inner error comes from the server's reply.
    fn exchange(
        &mut self,
        request: &[u8],
        data: &[u8],
        into: &mut [u8],
    ) -> io::Result<io::Result<()>> {
        let written = self
            .stream
            .write_vectored(&[IoSlice::new(request), IoSlice::new(data)])?;
        if written < request.len() {
            self.stream.write_all(&request[written..])?;
        }
        self.stream
            .write_all(&data[written.saturating_sub(request.len())..])?;
        let mut head = [0; 16];
        self.stream.read_exact(&mut head)?;
        let (magic, rest) = head.split_at(4);
        let (error, cookie) = rest.split_at(4);
        if magic != REPLY.to_be_bytes() || cookie != self.requests.to_be_bytes() {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "NBD reply has an invalid magic or cookie",
            ));
        }
        match i32::from_be_bytes(error.try_into().expect("four bytes")) {
            0 => self.stream.read_exact(into).map(Ok),
            // NBD error codes match Linux errno values.
            number => Ok(Err(io::Error::from_raw_os_error(number))),
        }
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        // A disconnect has no reply, and the server may already have exited.
        let _ = self.stream.write_all(&request(DISCONNECT, 0, 0, 0, 0));
    }
}

pub(super) fn request(kind: u16, flags: u16, cookie: u64, offset: u64, length: u32) -> Vec<u8> {
    let mut request = Message::new();
    request
        .u32(REQUEST)
        .u16(flags)
        .u16(kind)
        .u64(cookie)
        .u64(offset)
        .u32(length);
    request.0
}

fn length(piece: &[u8]) -> u32 {
    u32::try_from(piece.len()).expect("the length is within the request limit")
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixStream;
    use std::thread;

    use super::super::{Command, Failure, Request, negotiate, reply};
    use super::*;
    use crate::limits::DISK_REQUEST_MAX_BYTES;

    const EXPORT: Export = Export {
        bytes: 1 << 32,
        block_bytes: 512,
        read_only: false,
        trims: true,
    };

    /// Replaces the maximum payload in the server's handshake.
    struct Limited<'a>(&'a mut UnixStream, u32);

    impl Read for Limited<'_> {
        fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
            self.0.read(into)
        }
    }

    impl Write for Limited<'_> {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            match bytes.strip_suffix(&DISK_REQUEST_MAX_BYTES.to_be_bytes()) {
                Some(head) => self.0.write_all(&[head, &self.1.to_be_bytes()].concat())?,
                None => self.0.write_all(bytes)?,
            }
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn received(outcome: Result<(), Failure>, ask: impl FnOnce(&mut Client)) -> Vec<Command> {
        received_with(DISK_REQUEST_MAX_BYTES, outcome, ask)
    }

    /// Returns the commands that the server receives. The server replies to each with `outcome`.
    fn received_with(
        payload_max: u32,
        outcome: Result<(), Failure>,
        ask: impl FnOnce(&mut Client),
    ) -> Vec<Command> {
        let (ours, mut theirs) = UnixStream::pair().expect("create a socket pair");
        let server = thread::spawn(move || {
            negotiate(&mut Limited(&mut theirs, payload_max), &EXPORT)
                .expect("negotiate with the client");
            let mut received = Vec::new();
            loop {
                let request = Request::read(&mut theirs, &EXPORT).expect("read a request");
                let request = request.expect("the client sends a disconnect request");
                let mut data = vec![0; request.payload as usize];
                theirs.read_exact(&mut data).expect("data");
                let command = request.command.expect("the command is valid");
                if command == Command::Disconnect {
                    return received;
                }
                let answer = reply(request.cookie, outcome);
                theirs.write_all(&answer).expect("send the reply");
                if let (Command::Read(range), Ok(())) = (&command, outcome) {
                    let bytes =
                        usize::try_from(range.end - range.start).expect("the length fits in usize");
                    theirs.write_all(&vec![7; bytes]).expect("send the reply");
                }
                received.push(command);
            }
        });
        let mut client = Client::negotiate(ours).expect("negotiate with the server");
        assert_eq!(client.export(), EXPORT);
        ask(&mut client);
        drop(client);
        server.join().expect("the server succeeds")
    }

    #[test]
    fn requests_reach_server_unchanged() {
        let all = received(Ok(()), |client| {
            let mut read = [0; 1024];
            client.read(512, &mut read).expect("read");
            assert_eq!(read, [7; 1024]);
            client.write(0, &[1; 512]).expect("write");
            client.zero(0..3 << 30, false).expect("write zeroes");
            client.flush().expect("flush");
        });
        let zero = |range| Command::Zero {
            range,
            unmap: false,
            flushes: false,
        };
        let wanted = [
            Command::Read(512..1536),
            Command::Write {
                range: 0..512,
                flushes: false,
            },
            zero(0..1 << 30),
            zero(1 << 30..2 << 30),
            zero(2 << 30..3 << 30),
            Command::Flush,
        ];
        assert_eq!(all, wanted);
    }

    #[test]
    fn requests_are_split_at_the_maximum_payload_of_the_server() {
        let all = received_with(4096, Ok(()), |client| {
            client.read(512, &mut [0; 5120]).expect("read");
            client.write(0, &[1; 4608]).expect("write");
        });
        let write = |range| Command::Write {
            range,
            flushes: false,
        };
        let wanted = [
            Command::Read(512..4608),
            Command::Read(4608..5632),
            write(0..4096),
            write(4096..4608),
        ];
        assert_eq!(all, wanted);
    }

    #[test]
    fn maximum_payload_below_the_block_size_is_refused() {
        let (ours, mut theirs) = UnixStream::pair().expect("create a socket pair");
        let server = thread::spawn(move || drop(negotiate(&mut Limited(&mut theirs, 0), &EXPORT)));
        let refused = Client::negotiate(ours).expect_err("no request would fit");
        assert_eq!(refused.to_string(), "unexpected NBD maximum payload: 0x0");
        server.join().expect("no panic");
    }

    #[test]
    fn server_error_keeps_connection_usable() {
        received(Err(Failure::NoSpace), |client| {
            for _ in 0..2 {
                let refused = client.write(0, &[1; 512]).expect_err("the export is full");
                assert_eq!(refused.kind(), io::ErrorKind::StorageFull);
                assert!(client.is_usable());
            }
        });
    }

    #[test]
    fn server_disconnect_breaks_connection() {
        let (ours, mut theirs) = UnixStream::pair().expect("create a socket pair");
        let server = thread::spawn(move || negotiate(&mut theirs, &EXPORT).map(|_| ()));
        let mut client = Client::negotiate(ours).expect("negotiate with the server");
        server
            .join()
            .expect("no panic")
            .expect("the server succeeds");
        client.flush().expect_err("the server has disconnected");
        assert!(!client.is_usable());
    }
}
