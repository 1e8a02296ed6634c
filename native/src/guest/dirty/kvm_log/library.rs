//! Requests to the preload library. The kernel lets no other process read QEMU's dirty log or unmap its pages.

use std::io;
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::time::Duration;

use kemari_dirty_log::{Channel, Message};

use crate::guest::dirty::TrackerError;
use crate::support::page_set::PageSet;

/// The connection to the library of one QEMU.
#[derive(Debug)]
pub struct Library {
    channel: Channel,
    kvm_mapping: u64,
    /// The number of the last request. It identifies a late reply to a request that has timed out.
    sequence: u64,
}

impl Library {
    /// Waits until the library has mapped the memory file for KVM. `timeout` applies to every later wait too.
    ///
    /// # Errors
    /// Fails if the library closes the packet socket `socket`, or does not answer.
    pub fn connect(socket: OwnedFd, timeout: Duration) -> io::Result<Self> {
        let socket = UnixStream::from(socket);
        socket.set_read_timeout(Some(timeout))?;
        socket.set_write_timeout(Some(timeout))?;
        let mut channel = Channel::new(socket);
        let Message::Mapped(kvm_mapping) = channel.receive()? else {
            return Err(io::ErrorKind::InvalidData.into());
        };
        Ok(Self {
            channel,
            kvm_mapping,
            sequence: 0,
        })
    }

    /// The address of KVM's mapping in QEMU's process.
    pub(in crate::guest::dirty) fn kvm_mapping(&self) -> u64 {
        self.kvm_mapping
    }

    /// Asks for KVM's dirty log. The next call must be [`Library::receive_log`].
    pub(super) fn request_log(&mut self) -> Result<(), TrackerError> {
        let sent = (self.channel.send(Message::Read)).and_then(|()| self.end_request());
        sent.map_err(failed(READING))
    }

    /// Adds the pages of KVM's dirty log to `pages`.
    pub(super) fn receive_log(&mut self, pages: &mut PageSet) -> Result<(), TrackerError> {
        self.receive_reply(Some(pages)).map_err(failed(READING))
    }

    /// Requests a [`Message::Clear`]. It takes effect by the return of [`Library::finish`].
    pub(super) fn clear(&mut self, pages: Range<usize>) -> Result<(), TrackerError> {
        (self.channel.send(Message::Clear(pages))).map_err(failed(REARMING))
    }

    /// Requests a [`Message::Unmap`]. It takes effect by the return of [`Library::finish`].
    pub(super) fn unmap(&mut self, addresses: Range<u64>) -> Result<(), TrackerError> {
        (self.channel.send(Message::Unmap(addresses))).map_err(failed(REARMING))
    }

    /// Waits until the library has completed all requests.
    pub(super) fn finish(&mut self) -> Result<(), TrackerError> {
        let sent = self.end_request();
        (sent.and_then(|()| self.receive_reply(None))).map_err(failed(REARMING))
    }

    fn end_request(&mut self) -> io::Result<()> {
        self.sequence += 1;
        let sequence = self.sequence;
        self.channel.send(Message::End { sequence, errno: 0 })
    }

    /// Receives the reply to the last request. QEMU is not trusted, so every message is checked.
    fn receive_reply(&mut self, mut pages: Option<&mut PageSet>) -> io::Result<()> {
        loop {
            match (self.channel.receive()?, &mut pages) {
                (Message::Dirty(run), Some(pages)) if run.end <= pages.capacity() => {
                    pages.insert(run);
                }
                (Message::End { sequence, .. }, _) if sequence < self.sequence => {}
                (Message::End { errno: 0, .. }, _) => return Ok(()),
                (Message::End { errno, .. }, _) => {
                    return Err(io::Error::from_raw_os_error(errno.into()));
                }
                _ => return Err(io::ErrorKind::InvalidData.into()),
            }
        }
    }
}

const READING: &str = "reading KVM's dirty log";
const REARMING: &str = "rearming dirty pages in QEMU";

/// The socket reports its timeout as `EAGAIN`.
fn failed(step: &'static str) -> impl FnOnce(io::Error) -> TrackerError {
    move |error| {
        TrackerError::call(step)(match error.kind() {
            io::ErrorKind::WouldBlock => io::ErrorKind::TimedOut.into(),
            _ => error,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::support::report::chain;
    use crate::sys::descriptor::packet_pair;

    const PAGES: usize = 10_000;

    /// Returns a connected library and the channel on which the test plays its part.
    fn connected() -> (Library, Channel) {
        let (ours, theirs) = packet_pair().expect("socketpair");
        let mut qemu = Channel::new(theirs.into());
        reply(&mut qemu, [Message::Mapped(0x7000)], 0, 0);
        let library = Library::connect(ours, Duration::from_millis(10)).expect("connect");
        (library, qemu)
    }

    fn reply(
        qemu: &mut Channel,
        messages: impl IntoIterator<Item = Message>,
        sequence: u64,
        errno: u16,
    ) {
        for message in messages
            .into_iter()
            .chain([Message::End { sequence, errno }])
        {
            qemu.send(message).expect("send");
        }
    }

    fn read(library: &mut Library) -> Result<usize, String> {
        let mut pages = PageSet::new(PAGES);
        library.request_log().expect("send");
        library
            .receive_log(&mut pages)
            .map_err(|error| chain(&error))?;
        Ok(pages.count())
    }

    #[test]
    fn late_reply_does_not_answer_the_next_request() {
        let (mut library, mut qemu) = connected();
        let timed_out = read(&mut library).expect_err("no reply");
        assert!(timed_out.contains("timed out"), "{timed_out}");
        reply(&mut qemu, [], 1, 0);
        // This reply needs several packets.
        let runs = (0..3000).map(|number| Message::Dirty(2 * number..2 * number + 1));
        reply(&mut qemu, runs, 2, 0);
        assert_eq!(read(&mut library), Ok(3000));
    }

    #[test]
    fn failure_and_invalid_replies_are_errors() {
        for (messages, errno, expected) in [
            (None, 5, "Input/output error"),
            (Some(Message::Dirty(0..PAGES + 1)), 0, "invalid data"),
            (Some(Message::Read), 0, "invalid data"),
        ] {
            let (mut library, mut qemu) = connected();
            reply(&mut qemu, messages, 1, errno);
            let error = read(&mut library).expect_err("refused");
            assert!(error.contains(expected), "{error}");
        }
    }
}
