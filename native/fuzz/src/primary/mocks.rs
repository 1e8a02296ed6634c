//! Mock ports for a primary: the TAP device and the dialer.

use std::cell::Cell;
use std::io;
use std::rc::Rc;

use kemari_engine::link::{
    Dial, DialError, Dialed, HelloReply, Link, LinkError, parse_hello_reply,
};
use kemari_engine::release::Device;
use kemari_engine::spec::{Peer, Spec};
use kemari_engine::support::clock::Clock;
use kemari_engine::wire::{FrameReader, Hello};

use crate::ports::{ManualClock, READER_BYTES, Wire};

/// A TAP device that checks released packets and supplies inbound ones.
#[derive(Clone, Default)]
pub(super) struct CheckingTap {
    pub(super) out: Rc<Cell<u64>>,
    pub(super) waiting: Rc<Cell<usize>>,
}

impl Device for CheckingTap {
    fn name(&self, _: &[u8]) -> &'static str {
        "gate"
    }
    fn send(&self, packet: &[u8]) -> io::Result<()> {
        let number = u64::from_le_bytes(
            *packet
                .first_chunk()
                .expect("the packet has a sequence number"),
        );
        assert_eq!(
            number,
            self.out.get(),
            "packets must be released once and in order"
        );
        self.out.set(number + 1);
        Ok(())
    }
    fn receive(&self, into: &mut [u8]) -> io::Result<Option<usize>> {
        let Some(left) = self.waiting.get().checked_sub(1) else {
            return Ok(None);
        };
        self.waiting.set(left);
        into[..60].fill(1);
        Ok(Some(60))
    }
}

/// A dialer that connects immediately and treats the first frame as the handshake reply.
pub(super) struct MockDialer {
    pub(super) wire: Wire,
    pub(super) busy: bool,
    /// Number of frames received on the connection.
    pub(super) sequence: Rc<Cell<u64>>,
    pub(super) clock: ManualClock,
}

impl MockDialer {
    /// Reads the handshake reply, if it has arrived.
    fn answer(&mut self) -> Option<(FrameReader, Result<HelloReply, LinkError>)> {
        let mut reader = FrameReader::with_capacity(READER_BYTES);
        if self.wire.inbound.borrow().is_empty() {
            return None;
        }
        reader
            .fill(&mut self.wire)
            .expect("in-memory operation succeeds");
        let answer = match reader.next() {
            Ok(frame) => parse_hello_reply(frame?).map_err(LinkError::from),
            Err(error) => Err(error.into()),
        };
        Some((reader, answer))
    }
}

impl Dial<Wire> for MockDialer {
    fn is_busy(&self) -> bool {
        self.busy
    }
    fn dial(&mut self, _: &Spec, _: &Peer, _: Hello) {
        self.busy = true;
        self.wire.inbound.borrow_mut().clear();
        self.sequence.set(0);
    }
    fn result(&mut self) -> Option<Dialed<Wire>> {
        let (reader, answer) = self.busy.then(|| self.answer()).flatten()?;
        self.busy = false;
        let address = ([10, 77, 2, 2], 7900).into();
        Some(match answer {
            Ok(HelloReply::Welcome(welcome)) => Ok((
                Link::new(self.wire.opened(reader), self.clock.now()),
                welcome,
            )),
            Ok(HelloReply::Refuse(refuse)) => Err(DialError::Refused { address, refuse }),
            Ok(HelloReply::Other) => Err(DialError::Handshake {
                address,
                source: LinkError::Closed,
            }),
            Err(source) => Err(DialError::Handshake { address, source }),
        })
    }
}
