//! Messages on a `SOCK_SEQPACKET` socket. A packet holds whole messages, so a timeout never leaves half of one behind.

use std::io::{self, Read, Write};
use std::ops::Range;
use std::os::unix::net::UnixStream;

/// A message has three words: its type and two values.
const MESSAGE_BYTES: usize = size_of::<[u64; 3]>();
/// A packet must fit in the socket's send buffer.
const PACKET_BYTES: usize = 512 * MESSAGE_BYTES;

/// A part of a request or of a reply. Pages are numbered from the start of guest RAM.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Message {
    /// Reports the address of KVM's mapping of the memory file.
    Mapped(u64),
    /// Requests the dirty pages. They stay dirty and writable.
    Read,
    /// Reports dirty pages.
    Dirty(Range<usize>),
    /// Makes KVM log the next write to those of the pages that the last [`Message::Read`] has reported.
    Clear(Range<usize>),
    /// Drops QEMU's page table entries for these addresses.
    Unmap(Range<u64>),
    /// Ends a request or its reply.
    End {
        /// The number of the request.
        sequence: u64,
        /// In a reply, the errno of the first step that failed. Otherwise 0.
        errno: u16,
    },
}

impl Message {
    fn encode(self) -> [u64; 3] {
        match self {
            Self::Mapped(address) => [0, address, 0],
            Self::Read => [1, 0, 0],
            Self::Dirty(pages) => [2, pages.start as u64, pages.end as u64],
            Self::Clear(pages) => [3, pages.start as u64, pages.end as u64],
            Self::Unmap(addresses) => [4, addresses.start, addresses.end],
            Self::End { sequence, errno } => [5, sequence, errno.into()],
        }
    }

    fn decode([kind, first, second]: [u64; 3]) -> Option<Self> {
        let pages = || Some(first.try_into().ok()?..second.try_into().ok()?);
        Some(match kind {
            0 => Self::Mapped(first),
            1 => Self::Read,
            2 => Self::Dirty(pages()?),
            3 => Self::Clear(pages()?),
            4 => Self::Unmap(first..second),
            5 => Self::End {
                sequence: first,
                errno: second.try_into().ok()?,
            },
            _ => return None,
        })
    }
}

/// One end of the socket. Sending and receiving do not allocate.
#[derive(Debug)]
pub struct Channel {
    socket: UnixStream,
    outgoing: Vec<u8>,
    incoming: Box<[u8]>,
    /// The part of `incoming` that is still to be decoded.
    unread: Range<usize>,
}

impl Channel {
    /// Uses `socket`, which keeps its timeouts.
    pub fn new(socket: UnixStream) -> Self {
        Self {
            socket,
            outgoing: Vec::with_capacity(PACKET_BYTES),
            incoming: vec![0; PACKET_BYTES].into(),
            unread: 0..0,
        }
    }

    /// Queues `message`. Sends the queue at a [`Message::End`], or when it is full.
    ///
    /// # Errors
    /// The error from send(2). The queued messages are lost.
    pub fn send(&mut self, message: Message) -> io::Result<()> {
        let is_end = matches!(message, Message::End { .. });
        let words = message.encode().map(u64::to_ne_bytes);
        self.outgoing.extend_from_slice(words.as_flattened());
        if !is_end && self.outgoing.len() < PACKET_BYTES {
            return Ok(());
        }
        let sent = self.socket.write_all(&self.outgoing);
        self.outgoing.clear();
        sent
    }

    /// Waits for the next message.
    ///
    /// # Errors
    /// The error from recv(2), `UnexpectedEof` if the other end is closed, or `InvalidData`.
    pub fn receive(&mut self) -> io::Result<Message> {
        while self.unread.len() < MESSAGE_BYTES {
            match self.socket.read(&mut self.incoming) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(bytes) => self.unread = 0..bytes,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        let (words, _) = self.incoming[self.unread.clone()].as_chunks();
        self.unread.start += MESSAGE_BYTES;
        let words = std::array::from_fn(|index| u64::from_ne_bytes(words[index]));
        Message::decode(words).ok_or(io::ErrorKind::InvalidData.into())
    }
}
