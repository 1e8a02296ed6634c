//! Reads frames from a nonblocking stream without allocating per frame.

use std::io::{self, ErrorKind, Read};

use xxhash_rust::xxh3::xxh3_64;

use super::compression::PayloadDecompressor;
use super::frame::{Frame, FrameError, Header};
use super::limits::{HEADER_BYTES, MAX_FRAME_BYTES, READ_MIN_BYTES, READER_BYTES};
use super::session::NO_SESSION;
use crate::support::fault::{Fault, is_injected};

/// The result of [`FrameReader::fill`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Filled {
    /// Data arrived. Consume the frames and call `fill` again.
    Progress,
    /// There is nothing to read now.
    WouldBlock,
    /// The peer closed the connection. Buffered frames remain available.
    Eof,
    /// Nothing was read, because unconsumed frames leave too little buffer space.
    Full,
}

/// The receiving side of one direction of one connection.
#[derive(Debug)]
pub struct FrameReader {
    buffer: Box<[u8]>,
    start: usize,
    end: usize,
    session: u64,
    next_sequence: u64,
    failed: Option<FrameError>,
    decompressor: PayloadDecompressor,
}

impl Default for FrameReader {
    fn default() -> Self {
        Self::new()
    }
}

impl FrameReader {
    /// A reader for a new connection; expects frame number 0.
    pub fn new() -> Self {
        Self::with_capacity(READER_BYTES)
    }

    /// Like [`FrameReader::new`], with a buffer of `bytes`. Every frame must fit in it.
    pub fn with_capacity(bytes: usize) -> Self {
        Self {
            buffer: vec![0; bytes].into_boxed_slice(),
            start: 0,
            end: 0,
            session: NO_SESSION,
            next_sequence: 0,
            failed: None,
            decompressor: PayloadDecompressor::default(),
        }
    }

    /// Requires this session ID in all subsequent frames.
    pub fn join(&mut self, session: u64) {
        self.session = session;
    }

    /// Returns the whole frames that [`Self::next`] has yet to verify and return. Use them only as hints.
    pub fn peek(&self) -> impl Iterator<Item = (Header, &[u8])> {
        let mut rest = &self.buffer[self.start..self.end];
        std::iter::from_fn(move || {
            let (header, later) = rest.split_first_chunk()?;
            let header = Header::decode(header).ok()?;
            let payload;
            (payload, rest) = later.split_at_checked(header.payload_len as usize)?;
            Some((header, payload))
        })
    }

    /// Number of bytes read but not yet consumed.
    pub fn buffered_bytes(&self) -> usize {
        self.end - self.start
    }

    /// Reads once from `stream` into at least [`READ_MIN_BYTES`] of buffer space.
    ///
    /// # Errors
    /// Any `read` error except `WouldBlock` and `Interrupted`.
    pub fn fill(&mut self, stream: &mut impl Read) -> io::Result<Filled> {
        self.make_room();
        if self.buffer.len() - self.end < READ_MIN_BYTES {
            return Ok(Filled::Full);
        }
        loop {
            return match stream.read(&mut self.buffer[self.end..]) {
                Ok(0) => Ok(Filled::Eof),
                Ok(bytes) => {
                    self.end += bytes;
                    Ok(Filled::Progress)
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(Filled::WouldBlock),
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) => Err(error),
            };
        }
    }

    /// Returns the next complete frame, if any. After an error, every call returns that error.
    ///
    /// # Errors
    /// [`FrameError`] if a frame was corrupted, lost, repeated or reordered.
    #[expect(
        clippy::should_implement_trait,
        reason = "Iterator cannot yield items that borrow the reader"
    )]
    pub fn next(&mut self) -> Result<Option<Frame<'_>>, FrameError> {
        if let Some(error) = self.failed {
            return Err(error);
        }
        match self.check_next() {
            Ok(None) => Ok(None),
            Ok(Some(header)) => {
                let from = self.start + HEADER_BYTES;
                let to = from + header.payload_len as usize;
                self.start = to;
                self.next_sequence += 1;
                let payload = match header.compression {
                    None => &self.buffer[from..to],
                    Some(_) => self.decompressor.plain(),
                };
                Ok(Some(Frame { header, payload }))
            }
            Err(error) => {
                self.failed = Some(error);
                Err(error)
            }
        }
    }

    fn check_next(&mut self) -> Result<Option<Header>, FrameError> {
        let bytes = &self.buffer[self.start..self.end];
        let Some((header, rest)) = bytes.split_first_chunk::<HEADER_BYTES>() else {
            return Ok(None);
        };
        let header = Header::decode(header)?;
        let Header {
            kind,
            sequence,
            payload_checksum: expected,
            ..
        } = header;
        if header.session != self.session && !is_injected(Fault::AnySession) {
            return Err(FrameError::Session { kind, sequence });
        }
        if sequence != self.next_sequence && !is_injected(Fault::AnySequence) {
            return Err(FrameError::Sequence {
                kind,
                expected: self.next_sequence,
                found: sequence,
            });
        }
        let Some(payload) = rest.get(..header.payload_len as usize) else {
            return Ok(None);
        };
        let found = xxh3_64(payload);
        if found != expected {
            return Err(FrameError::PayloadChecksum {
                kind,
                sequence,
                expected,
                found,
            });
        }
        if let Some(codec) = header.compression {
            let decompressed = self.decompressor.decompress(codec, payload);
            decompressed.map_err(|source| FrameError::Decompression {
                kind,
                sequence,
                source,
            })?;
        }
        Ok(Some(header))
    }

    /// Compacts the buffer if a maximum-size frame or a minimum-size read would no longer fit.
    fn make_room(&mut self) {
        if self.start == self.end {
            self.start = 0;
            self.end = 0;
        } else if self.buffer.len() - self.start < MAX_FRAME_BYTES
            || self.buffer.len() - self.end < READ_MIN_BYTES
        {
            self.buffer.copy_within(self.start..self.end, 0);
            self.end -= self.start;
            self.start = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::frame::FrameKind;
    use super::super::{ControlKind, Outgoing, Progress, SendState};
    use super::*;

    /// Encodes three control frames into separate buffers.
    fn frames() -> [Vec<u8>; 3] {
        let mut direction = SendState::new();
        [1, 2, 3].map(|epoch| {
            let (mut outgoing, mut wire) = (Outgoing::new(), Vec::new());
            direction
                .encoder(&mut outgoing)
                .control(ControlKind::OutdateNotice, 1, epoch, b"same");
            assert_eq!(
                outgoing.write_to(&mut wire, &[]).expect("in-memory I/O"),
                Progress::Done
            );
            wire
        })
    }

    fn read(order: &[usize]) -> (Vec<u64>, Option<FrameError>) {
        let frames = frames();
        let wire: Vec<u8> = order.iter().flat_map(|at| frames[*at].clone()).collect();
        let mut reader = FrameReader::new();
        assert_eq!(
            reader.fill(&mut &wire[..]).expect("in-memory I/O"),
            Filled::Progress
        );
        let mut epochs = Vec::new();
        loop {
            match reader.next() {
                Ok(Some(frame)) => epochs.push(frame.header.epoch),
                Ok(None) => return (epochs, None),
                Err(error) => {
                    assert_eq!(reader.next().err(), Some(error), "an error is final");
                    return (epochs, Some(error));
                }
            }
        }
    }

    #[test]
    fn accepts_frames_in_order() {
        assert_eq!(read(&[0, 1, 2]), (vec![1, 2, 3], None));
    }

    #[test]
    fn detects_lost_repeated_and_reordered_frames() {
        let error = |expected, found| {
            let kind = FrameKind::OutdateNotice;
            Some(FrameError::Sequence {
                kind,
                expected,
                found,
            })
        };
        assert_eq!(read(&[0, 2]), (vec![1], error(1, 2)));
        assert_eq!(read(&[1]), (vec![], error(0, 1)));
        assert_eq!(read(&[0, 0, 1]), (vec![1], error(1, 0)));
        assert_eq!(read(&[0, 2, 1]), (vec![1], error(1, 2)));
    }

    #[test]
    fn rejects_frames_of_another_session() {
        for (kind, frame_kind) in [
            (ControlKind::Input, FrameKind::Input),
            (ControlKind::Heartbeat, FrameKind::Heartbeat),
            (ControlKind::HandoverAck, FrameKind::HandoverAck),
            (ControlKind::OutdateNotice, FrameKind::OutdateNotice),
        ] {
            let (mut direction, mut outgoing, mut wire) =
                (SendState::new(), Outgoing::new(), Vec::new());
            direction.join(7);
            direction.encoder(&mut outgoing).control(kind, 1, 1, b"");
            outgoing.write_to(&mut wire, &[]).expect("in-memory I/O");
            for (session, is_ours) in [(7, true), (8, false), (NO_SESSION, false)] {
                let mut reader = FrameReader::new();
                reader.join(session);
                reader.fill(&mut &wire[..]).expect("in-memory I/O");
                let outcome = reader.next().map(|frame| frame.is_some());
                let error = FrameError::Session {
                    kind: frame_kind,
                    sequence: 0,
                };
                assert_eq!(outcome, if is_ours { Ok(true) } else { Err(error) });
            }
        }
    }

    #[test]
    fn full_buffer_is_not_reported_as_eof() {
        let mut reader = FrameReader::new();
        let mut endless = io::repeat(b'K');
        while READER_BYTES - reader.buffered_bytes() >= READ_MIN_BYTES {
            assert_eq!(
                reader.fill(&mut endless).expect("infinite source"),
                Filled::Progress
            );
        }
        assert_eq!(
            reader.fill(&mut endless).expect("infinite source"),
            Filled::Full
        );
    }
}
