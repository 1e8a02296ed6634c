//! The send queue. It stores headers and small payloads in its own buffer (`head`). It refers to page data in the caller's
//! staging buffer (`body`) and to buffered disk writes without copying them.

use std::io::{self, ErrorKind, IoSlice, Write};
use std::ops::Range;

use bytes::Bytes;

use super::limits::{OUTGOING_COMPACT_MIN_BYTES, OUTGOING_RETAINED_BYTES, SEGMENTS_PER_WRITE};
use crate::sys::private_memory::release_spare;

/// Whether everything has been written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Progress {
    /// All data was written. The caller may reuse the body.
    Done,
    /// The socket is full. Call again with the same body when it is writable.
    Pending,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Segment {
    Head(Range<usize>),
    Body(Range<usize>),
    Shared(Bytes),
}

impl Segment {
    fn bytes(&self) -> usize {
        match self {
            Self::Head(range) | Self::Body(range) => range.len(),
            Self::Shared(bytes) => bytes.len(),
        }
    }

    fn head(&self) -> Option<&Range<usize>> {
        match self {
            Self::Head(range) => Some(range),
            Self::Body(_) | Self::Shared(_) => None,
        }
    }
}

/// Complete frames queued for sending, in order.
///
/// The body that frames refer to must stay unchanged and be passed to every [`Outgoing::write_to`] until that returns
/// [`Progress::Done`]. Frames without pages or device state do not refer to it and may be added at any time.
#[derive(Debug, Default)]
pub struct Outgoing {
    pub(super) head: Vec<u8>,
    segments: Vec<Segment>,
    head_segmented: usize,
    first: usize,
    first_written: usize,
    pending_bytes: usize,
    bytes_written: u64,
}

impl Outgoing {
    /// Creates an empty queue.
    pub fn new() -> Self {
        Self::default()
    }

    /// Whether the queue is empty.
    pub fn is_empty(&self) -> bool {
        self.pending_bytes == 0
    }

    /// Number of queued bytes.
    pub fn pending_bytes(&self) -> usize {
        self.pending_bytes
    }

    /// The size of the queue's own buffer, which holds the compressed pages and the deltas.
    pub fn copied_bytes(&self) -> usize {
        self.head.len()
    }

    /// Total bytes written. `clear` does not reset this counter.
    pub fn bytes_written(&self) -> u64 {
        self.bytes_written
    }

    /// Total bytes written or still queued.
    pub fn bytes_encoded(&self) -> u64 {
        self.bytes_written + self.pending_bytes() as u64
    }

    /// Discards the queue, for example after a disconnect. Retains a bounded amount of memory for reuse.
    pub fn clear(&mut self) {
        self.head.clear();
        self.head.shrink_to(OUTGOING_RETAINED_BYTES);
        self.segments.clear();
        self.segments
            .shrink_to(OUTGOING_RETAINED_BYTES / size_of::<Segment>());
        self.head_segmented = 0;
        self.first = 0;
        self.first_written = 0;
        self.pending_bytes = 0;
    }

    /// Returns the memory that the queued frames do not use.
    pub fn release_unused(&mut self) {
        release_spare(&mut self.head);
    }

    /// Reserves capacity for `head_bytes` more bytes and `segments` more segments.
    pub(super) fn reserve(&mut self, head_bytes: usize, segments: usize) {
        self.head.reserve(head_bytes);
        self.segments.reserve(segments);
    }

    /// Writes as much as the socket accepts.
    ///
    /// # Errors
    /// Any `write_vectored` error except `WouldBlock` and `Interrupted`. `WriteZero` if the socket accepts no bytes.
    ///
    /// # Panics
    /// If `body` is shorter than the body that the frames were made from.
    pub fn write_to(&mut self, socket: &mut impl Write, body: &[u8]) -> io::Result<Progress> {
        while !self.is_empty() {
            let mut slices = [IoSlice::new(&[]); SEGMENTS_PER_WRITE];
            let mut count = 0;
            for (slice, segment) in slices.iter_mut().zip(&self.segments[self.first..]) {
                let skip = if count == 0 { self.first_written } else { 0 };
                *slice = IoSlice::new(match segment {
                    Segment::Head(range) => &self.head[range.start + skip..range.end],
                    Segment::Body(range) => &body[range.start + skip..range.end],
                    Segment::Shared(bytes) => &bytes[skip..],
                });
                count += 1;
            }
            match socket.write_vectored(&slices[..count]) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(written) => self.advance(written),
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    self.compact();
                    return Ok(Progress::Pending);
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        self.clear();
        Ok(Progress::Done)
    }

    /// Removes sent bytes once they fill half of `head`. Otherwise a queue that never drains would grow without limit.
    fn compact(&mut self) {
        let mut waiting = self.segments[self.first..].iter();
        let written = match waiting.next() {
            Some(Segment::Head(first)) => first.start + self.first_written,
            _ => waiting
                .find_map(Segment::head)
                .map_or(self.head_segmented, |next| next.start),
        };
        if written < OUTGOING_COMPACT_MIN_BYTES || written < self.head.len() / 2 {
            return;
        }
        self.segments.drain(..self.first);
        self.first = 0;
        if let Some(Segment::Head(first)) = self.segments.first_mut() {
            first.start = written;
            self.first_written = 0;
        }
        self.head.drain(..written);
        self.head_segmented -= written;
        for segment in &mut self.segments {
            if let Segment::Head(range) = segment {
                *range = range.start - written..range.end - written;
            }
        }
    }

    /// Queues the bytes appended to `head` since the last call.
    pub(super) fn push_head(&mut self) {
        let range = self.head_segmented..self.head.len();
        self.head_segmented = range.end;
        self.pending_bytes += range.len();
        // Extending a partly written segment is safe, because `first_written` is relative to its start.
        match self.segments.last_mut() {
            Some(Segment::Head(last)) if last.end == range.start => last.end = range.end,
            _ => self.segments.push(Segment::Head(range)),
        }
    }

    /// Queues a range of the body.
    pub(super) fn push_body(&mut self, range: Range<usize>) {
        debug_assert!(!range.is_empty(), "body range is empty");
        self.pending_bytes += range.len();
        match self.segments.last_mut() {
            Some(Segment::Body(last)) if last.end == range.start => last.end = range.end,
            _ => self.segments.push(Segment::Body(range)),
        }
    }

    /// Queues `bytes` by reference. The queue drops the reference once they are written.
    pub(super) fn push_shared(&mut self, bytes: Bytes) {
        debug_assert!(!bytes.is_empty(), "shared bytes are empty");
        self.pending_bytes += bytes.len();
        self.segments.push(Segment::Shared(bytes));
    }

    fn advance(&mut self, written: usize) {
        debug_assert!(
            written <= self.pending_bytes,
            "socket wrote more bytes than were queued"
        );
        self.pending_bytes -= written;
        self.bytes_written += written as u64;
        let mut left = self.first_written + written;
        while let Some(bytes) = self.segments.get(self.first).map(Segment::bytes)
            && left >= bytes
        {
            if let Segment::Shared(sent) = &mut self.segments[self.first] {
                *sent = Bytes::new();
            }
            left -= bytes;
            self.first += 1;
        }
        self.first_written = left;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// A socket that accepts at most `room` bytes.
    struct LimitedSocket {
        taken: Vec<u8>,
        room: usize,
    }

    impl Write for LimitedSocket {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let count = bytes.len().min(self.room);
            if count == 0 {
                return Err(ErrorKind::WouldBlock.into());
            }
            self.taken.extend_from_slice(&bytes[..count]);
            self.room -= count;
            Ok(count)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    /// A socket that accepts everything and records the number of slices in each write.
    #[derive(Default)]
    struct RecordingSocket(Vec<usize>);

    impl Write for RecordingSocket {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.write_vectored(&[IoSlice::new(bytes)])
        }

        fn write_vectored(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
            self.0.push(pieces.len());
            Ok(pieces.iter().map(|piece| piece.len()).sum())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn batches_headers_and_pages_in_vectored_writes() {
        let body = [7; 64];
        let mut outgoing = Outgoing::new();
        for piece in 0..SEGMENTS_PER_WRITE {
            outgoing.head.push(1);
            outgoing.push_head();
            outgoing.push_body(piece % 64..piece % 64 + 1);
        }
        let mut socket = RecordingSocket::default();
        outgoing.write_to(&mut socket, &body).expect("written");
        assert_eq!(socket.0, [SEGMENTS_PER_WRITE; 2]);
    }

    #[test]
    fn shared_bytes_are_released_while_the_queue_is_not_empty() {
        let data = Bytes::from(vec![7; 100]);
        let mut outgoing = Outgoing::new();
        outgoing.push_shared(data.clone());
        outgoing.push_shared(Bytes::from_static(&[8; 100]));
        let mut socket = LimitedSocket {
            taken: Vec::new(),
            room: 0,
        };
        for (room, is_released) in [(99, false), (2, true), (99, true)] {
            socket.room = room;
            outgoing.write_to(&mut socket, &[]).expect("written");
            assert_eq!(data.is_unique(), is_released);
        }
        assert_eq!(socket.taken, [[7; 100], [8; 100]].concat());
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        /// Data appended to a nonempty queue arrives intact, and the queue reclaims the space of sent data.
        #[test]
        fn queue_that_never_drains_stays_bounded(
            steps in prop::collection::vec((0..60_000usize, any::<bool>(), 0..60_000usize), 1..60),
        ) {
            let body: Vec<u8> = (0..=255u8).cycle().take(60_000).collect();
            let (mut outgoing, mut wanted) = (Outgoing::new(), Vec::new());
            let mut socket = LimitedSocket { taken: Vec::new(), room: 0 };
            for (added, of_body, room) in steps {
                if of_body && added > 0 {
                    outgoing.push_body(0..added);
                    wanted.extend_from_slice(&body[..added]);
                } else {
                    let bytes: Vec<u8> = (0..251u8).cycle().skip(added % 250).take(added).collect();
                    outgoing.head.extend_from_slice(&bytes);
                    outgoing.push_head();
                    wanted.extend_from_slice(&bytes);
                }
                socket.room = room;
                outgoing.write_to(&mut socket, &body).expect("written");
                let max_bytes = OUTGOING_COMPACT_MIN_BYTES + 60_000 + 2 * outgoing.pending_bytes();
                prop_assert!(outgoing.head.len() <= max_bytes, "{}", outgoing.head.len());
            }
            socket.room = usize::MAX;
            prop_assert_eq!(outgoing.write_to(&mut socket, &body).expect("written"), Progress::Done);
            prop_assert_eq!(socket.taken, wanted);
        }
    }
}
