//! Multiplexes the network interfaces of one guest into a single packet stream.
//!
//! A packet consists of a one-byte interface number, a `virtio_net_hdr` and the Ethernet frame. The single stream
//! preserves order across interfaces during buffering, replication and replay. QEMU and the TAP device see the packet
//! without the number. The header describes pending checksum and segmentation offloads, which host-local delivery can
//! skip.
//!
//! The output of the guest agent channel is part of the same stream. Its packets are arbitrary pieces of a byte stream.

use std::cell::Cell;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use kemari_guest_clock::HEADER_BYTES;
use rustix::event::{PollFd, PollFlags, Timespec, epoll, poll};

/// Bytes of an interface's number.
const NUMBER_BYTES: usize = 1;
/// The interface number of the guest agent channel.
const AGENT_NUMBER: u8 = u8::MAX;

/// The payload of `packet`, if it belongs to the guest agent channel.
pub fn agent_bytes(packet: &[u8]) -> Option<&[u8]> {
    packet.strip_prefix(&[AGENT_NUMBER])
}

/// The number of the interface and the Ethernet frame of `packet`; `None` if it is too short to have both.
pub fn frame_of(packet: &[u8]) -> Option<(usize, &[u8])> {
    let (number, rest) = packet.split_first()?;
    Some((usize::from(*number), rest.get(HEADER_BYTES..)?))
}

/// The packet for a frame, with its header, on interface `number`.
pub fn packet_of(number: u8, frame: &[u8]) -> Vec<u8> {
    [&[number], frame].concat()
}

/// One endpoint per interface: either QEMU's sockets or the TAP devices.
#[derive(Debug)]
pub struct Interfaces<T> {
    members: Vec<T>,
    /// The guest agent channel, which is only read here.
    agent: Option<T>,
    /// An epoll instance that is readable when any endpoint is.
    epoll_fd: Option<OwnedFd>,
    /// Round-robin position, so that a busy interface cannot starve the others.
    next: Cell<usize>,
}

impl<T: AsFd> Interfaces<T> {
    /// Numbers the `members` from 0.
    ///
    /// # Errors
    /// If `epoll_create(2)` or `epoll_ctl(2)` fails.
    ///
    /// # Panics
    /// If `members` is empty.
    pub fn new(members: Vec<T>) -> io::Result<Self> {
        Self::with_agent(members, None)
    }

    /// Like [`Self::new`], and also receives from the guest agent channel.
    pub(crate) fn with_agent(members: Vec<T>, agent: Option<T>) -> io::Result<Self> {
        assert!(!members.is_empty(), "at least one interface is required");
        // A single endpoint is polled directly.
        let epoll_fd = (members.len() > 1 || agent.is_some())
            .then(|| {
                let epoll_fd = epoll::create(epoll::CreateFlags::CLOEXEC)?;
                for member in members.iter().chain(&agent) {
                    let data = epoll::EventData::new_u64(0);
                    epoll::add(&epoll_fd, member, data, epoll::EventFlags::IN)?;
                }
                Ok::<_, io::Error>(epoll_fd)
            })
            .transpose()?;
        Ok(Self {
            members,
            agent,
            epoll_fd,
            next: Cell::new(0),
        })
    }

    /// Receives one packet from any endpoint. `read` returns the length, or `None` if the endpoint has no packet.
    ///
    /// # Errors
    /// If `read` fails.
    pub fn receive(
        &self,
        into: &mut [u8],
        read: impl Fn(&T, &mut [u8]) -> io::Result<Option<usize>>,
    ) -> io::Result<Option<usize>> {
        let count = self.members.len() + usize::from(self.agent.is_some());
        let (number_at, rest) = into.split_at_mut(NUMBER_BYTES);
        for tried in 0..count {
            let number = (self.next.get() + tried) % count;
            let (member, label) = match &self.agent {
                Some(agent) if number == self.members.len() => (agent, usize::from(AGENT_NUMBER)),
                _ => (&self.members[number], number),
            };
            if let Some(length) = read(member, rest)? {
                self.next.set((number + 1) % count);
                number_at[0] = u8::try_from(label).map_err(io::Error::other)?;
                return Ok(Some(NUMBER_BYTES + length));
            }
        }
        Ok(None)
    }

    /// Splits `packet` into its endpoint and payload. Returns `None` for an unknown interface.
    pub fn address<'p>(&self, packet: &'p [u8]) -> Option<(&T, &'p [u8])> {
        let (number, rest) = packet.split_first()?;
        Some((self.members.get(usize::from(*number))?, rest))
    }

    /// The endpoints in interface order.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.members.iter()
    }

    /// Whether any socket is writable, that is, at most a quarter full. An interface that the guest never brings up
    /// stays full and must not block the others.
    pub fn has_room(&self) -> bool {
        self.members.iter().any(|member| {
            let mut polled = [PollFd::new(member, PollFlags::OUT)];
            poll(&mut polled, Some(&Timespec::default())).is_ok_and(|ready| ready > 0)
        })
    }

    /// The endpoint of interface 0.
    pub fn first(&self) -> &T {
        &self.members[0]
    }
}

impl<T: AsFd> AsFd for Interfaces<T> {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match &self.epoll_fd {
            Some(epoll_fd) => epoll_fd.as_fd(),
            None => self.members[0].as_fd(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::net::UnixDatagram;

    fn pairs(count: usize) -> (Interfaces<UnixDatagram>, Vec<UnixDatagram>) {
        let (ours, theirs) = (0..count)
            .map(|_| {
                let (ours, theirs) = UnixDatagram::pair().expect("socketpair");
                ours.set_nonblocking(true).expect("fcntl");
                (ours, theirs)
            })
            .unzip();
        (Interfaces::new(ours).expect("epoll"), theirs)
    }

    fn received(interfaces: &Interfaces<UnixDatagram>) -> Option<Vec<u8>> {
        let mut packet = [0; 100];
        let length = interfaces.receive(&mut packet, |socket, into| match socket.recv(into) {
            Ok(length) => Ok(Some(length)),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
            Err(error) => Err(error),
        });
        Some(packet[..length.expect("received")?].to_vec())
    }

    fn is_readable(interfaces: &Interfaces<UnixDatagram>) -> bool {
        let mut polled = [PollFd::new(interfaces, PollFlags::IN)];
        poll(&mut polled, Some(&Timespec::default())).expect("poll") == 1
    }

    #[test]
    fn packets_are_tagged_and_interfaces_are_read_round_robin() {
        for count in [1, 2, 8] {
            let (interfaces, theirs) = pairs(count);
            assert!(!is_readable(&interfaces) && received(&interfaces).is_none());
            for round in 0..3 {
                for socket in &theirs {
                    socket.send(&[round; 60]).expect("sent");
                }
            }
            let mut seen = Vec::new();
            while is_readable(&interfaces) {
                let packet = received(&interfaces).expect("a packet");
                assert_eq!(packet.len(), 61);
                seen.push((packet[1], usize::from(packet[0])));
            }
            // Each interface keeps its order, and none gets ahead.
            let fair: Vec<_> = (0..3)
                .flat_map(|round| (0..count).map(move |number| (round, number)))
                .collect();
            assert_eq!(seen, fair);
        }
    }

    #[test]
    fn a_full_interface_does_not_block_the_others() {
        let (interfaces, theirs) = pairs(2);
        let fill = |number: usize| while interfaces.members[number].send(&[0; 1000]).is_ok() {};
        assert!(interfaces.has_room());
        fill(0);
        assert!(interfaces.has_room());
        fill(1);
        assert!(!interfaces.has_room());
        theirs[1].set_nonblocking(true).expect("fcntl");
        while theirs[1].recv(&mut [0; 1000]).is_ok() {}
        assert!(interfaces.has_room());
    }

    #[test]
    fn packets_are_routed_by_interface_number() {
        let (interfaces, theirs) = pairs(2);
        let (socket, frame) = interfaces.address(&[1, 7, 8]).expect("interface 1 exists");
        socket.send(frame).expect("sent");
        let mut got = [0; 9];
        assert_eq!(theirs[1].recv(&mut got).expect("received"), 2);
        assert_eq!(got[..2], [7, 8]);
        assert!(interfaces.address(&[2, 7]).is_none() && interfaces.address(&[]).is_none());
    }
}
