//! One connection to the guest agent socket.

use std::collections::VecDeque;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixStream;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::net::{RecvFlags, SendFlags, recv, send};

/// Limit of a client's unread replies. `guest-file-read` returns up to 48 MiB, which is 64 MiB in base64.
pub(super) const BACKLOG_MAX_BYTES: usize = 64 << 20;
/// Request bytes relayed in one step of the event loop.
const READ_BYTES: usize = 16 << 10;

/// Bytes that wait for room in a socket.
#[derive(Debug, Default)]
pub(super) struct Outbox(VecDeque<u8>);

impl Outbox {
    pub(super) fn push(&mut self, bytes: &[u8]) {
        self.0.extend(bytes);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Writes as much as `socket` accepts. Discards the rest if the peer has stopped receiving.
    pub(super) fn flush(&mut self, socket: &UnixStream) {
        while !self.is_empty() {
            let flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
            match send(socket, self.0.as_slices().0, flags) {
                Ok(count) => drop(self.0.drain(..count)),
                Err(Errno::AGAIN | Errno::INTR) => break,
                Err(_) => self.0.clear(),
            }
        }
    }
}

#[derive(Debug)]
pub(super) struct Client {
    stream: UnixStream,
    replies: Outbox,
    /// The client has closed its sending side. It still receives replies, as `echo ... | socat` expects.
    at_eof: bool,
}

impl Client {
    pub(super) fn new(stream: UnixStream) -> Self {
        Self {
            stream,
            replies: Outbox::default(),
            at_eof: false,
        }
    }

    /// The events to poll for. `has_room` tells whether the guest can receive more.
    pub(super) fn interest(&self, has_room: bool) -> PollFlags {
        let mut flags = PollFlags::empty();
        flags.set(PollFlags::IN, has_room && !self.at_eof);
        flags.set(PollFlags::OUT, !self.replies.is_empty());
        flags
    }

    /// Sends or queues `bytes`. Returns false if the backlog would exceed its limit.
    pub(super) fn send(&mut self, bytes: &[u8]) -> bool {
        let fits = self.replies.0.len() + bytes.len() <= BACKLOG_MAX_BYTES;
        if fits {
            self.replies.push(bytes);
            self.replies.flush(&self.stream);
        }
        fits
    }

    /// Writes queued replies, and reads into `requests` if given. Returns false if the client has disconnected.
    pub(super) fn serve(&mut self, requests: Option<&mut Outbox>) -> bool {
        self.replies.flush(&self.stream);
        if let Some(requests) = requests {
            let mut buffer = [0; READ_BYTES];
            match recv(&self.stream, &mut buffer[..], RecvFlags::DONTWAIT) {
                Err(Errno::AGAIN | Errno::INTR) => return true,
                Ok((0, _)) | Err(_) => self.at_eof = true,
                Ok((count, _)) => {
                    requests.push(&buffer[..count]);
                    return true;
                }
            }
        }
        // poll(2) reports a hangup even if no event is requested.
        let mut hangup = [PollFd::new(&self.stream, PollFlags::empty())];
        poll(&mut hangup, Some(&Timespec::default())) != Ok(1)
    }
}

impl AsFd for Client {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.stream.as_fd()
    }
}
