//! The frame encoder. It builds every frame, so order, counts and digest are correct by construction.

mod control;
mod finish;
mod pages;

use std::ops::Range;

use bytes::Bytes;

use super::compression::{Codec, PayloadCompressor, PayloadDecompressor};
use super::device_delta::{self, DeviceBase};
use super::disk_writes::EncodedEntry;
use super::frame::FrameKind;
use super::limits::{
    HEADER_BYTES, MAX_DEVICE_STATE_PER_FRAME, MAX_HELLO, MAX_PACKET, MAX_PAYLOAD,
    MAX_RAW_PAGES_PER_FRAME, MAX_RUNS_PER_FRAME, OUTPUTS_PER_FRAME, PAGE_BYTES,
};
use super::outgoing::Outgoing;
use super::page_frame::PageFrame;
use super::references::{Digest, Reference};
use super::session::NO_SESSION;
use super::tally::Tally;
use super::transaction::Acknowledgement;
use super::transaction_header::TransactionHeader;
use super::{disk_copies, disk_writes};
use crate::disk::{ReplicaBitmap, Writes};

pub use control::ControlKind;

/// Size of one run in the table of a page frame.
const RUN_BYTES: usize = 16;
/// Space reserved for `Begin` and heartbeats.
const SMALL_FRAMES_BYTES: usize = 16 * HEADER_BYTES;

/// Captured pages that are contiguous both in guest RAM and in the body buffer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CapturedRun {
    /// Number of the first page (offset in the RAM file / 4096).
    pub first_page: u64,
    /// Number of pages.
    pub pages: u32,
    /// Byte offset of the first page in the body buffer.
    pub body_offset: usize,
}

impl CapturedRun {
    /// The byte offset of the first page in guest RAM.
    #[expect(clippy::cast_possible_truncation, reason = "guest RAM is mapped")]
    pub fn ram_offset(&self) -> usize {
        self.first_page as usize * super::limits::PAGE_BYTES
    }

    /// The bytes of the body buffer that hold the pages.
    pub fn body_range(&self) -> Range<usize> {
        self.body_offset..self.body_offset + self.pages as usize * super::limits::PAGE_BYTES
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct EpochId {
    generation: u64,
    epoch: u64,
}

/// The send state of one connection: frame sequence numbers and transaction totals. Each connection needs a new one.
#[derive(Debug)]
pub struct SendState {
    session: u64,
    next_sequence: u64,
    open: Option<EpochId>,
    tally: Tally,
    page_frame: PageFrame,
    compressor: PayloadCompressor,
    decompressor: PayloadDecompressor,
}

impl Default for SendState {
    fn default() -> Self {
        Self::new()
    }
}

impl SendState {
    /// Creates the state for a new connection. The first sequence number is 0.
    pub fn new() -> Self {
        Self {
            session: NO_SESSION,
            next_sequence: 0,
            open: None,
            tally: Tally::new(),
            page_frame: PageFrame::default(),
            compressor: PayloadCompressor::default(),
            decompressor: PayloadDecompressor::default(),
        }
    }

    /// Sets the session ID for all subsequent frames.
    pub fn join(&mut self, session: u64) {
        self.session = session;
    }

    /// Returns an encoder that appends frames to `outgoing`.
    pub fn encoder<'a>(&'a mut self, outgoing: &'a mut Outgoing) -> Encoder<'a> {
        Encoder {
            direction: self,
            outgoing,
        }
    }
}

/// Adds whole frames to an [`Outgoing`].
///
/// # Panics
/// The methods panic if the caller violates the protocol's frame order or size limits. Both are programming errors.
#[derive(Debug)]
pub struct Encoder<'a> {
    direction: &'a mut SendState,
    outgoing: &'a mut Outgoing,
}

#[expect(clippy::missing_panics_doc, reason = "documented on the type")]
impl Encoder<'_> {
    /// Encodes a control frame. `payload` is at most [`MAX_HELLO`] bytes.
    pub fn control(&mut self, kind: ControlKind, generation: u64, epoch: u64, payload: &[u8]) {
        assert!(
            payload.len() <= MAX_HELLO,
            "{kind:?} payload is too large: {} bytes",
            payload.len()
        );
        self.small_frame(kind.frame_kind(), EpochId { generation, epoch }, payload);
    }

    /// Like [`Self::control`], for a frame whose payload is one packet of any size.
    pub fn packet(&mut self, kind: ControlKind, generation: u64, epoch: u64, packet: &[u8]) {
        self.small_frame(kind.frame_kind(), EpochId { generation, epoch }, packet);
    }

    /// Encodes initial sync pages, outside any transaction, in as many frames as needed.
    pub fn sync_pages(&mut self, generation: u64, epoch: u64, body: &[u8], runs: &[CapturedRun]) {
        assert!(
            self.direction.open.is_none(),
            "cannot send initial sync pages inside a transaction"
        );
        let epoch_id = EpochId { generation, epoch };
        self.page_frames(FrameKind::SyncPages, epoch_id, body, runs);
    }

    /// Starts a transaction.
    pub fn begin(&mut self, generation: u64, epoch: u64, opening: &TransactionHeader) {
        assert!(
            self.direction.open.is_none(),
            "a transaction is already open"
        );
        let epoch_id = EpochId { generation, epoch };
        self.direction.open = Some(epoch_id);
        self.direction.tally.restart();
        self.counted_frame(FrameKind::Begin, epoch_id, &opening.encode());
    }

    /// Encodes whole pages of the transaction in as many frames as needed. Zero pages are sent as a flag. Other pages are
    /// referenced in `body`. Pass each page only once.
    pub fn pages(&mut self, body: &[u8], runs: &[CapturedRun]) {
        self.page_frames(FrameKind::Pages, self.epoch_id(), body, runs);
    }

    /// Encodes the device state by reference to the nonempty `range` of `body`. If `base` gives the secondary's committed
    /// state, sends a delta unless that exceeds half the state's size.
    pub fn device_state(&mut self, body: &[u8], range: Range<usize>, base: Option<DeviceBase<'_>>) {
        let epoch_id = self.epoch_id();
        assert!(!range.is_empty(), "device state is empty");
        self.direction.tally.device_bytes += range.len() as u64;
        if let Some(base) = base {
            let header_at = self.reserve_header();
            let head = &mut self.outgoing.head;
            if device_delta::encode(head, base, &body[range.clone()]) {
                self.finish_bulk(FrameKind::DeviceDelta, epoch_id, header_at, &[], &[]);
                return;
            }
            head.truncate(header_at);
        }
        let mut from = range.start;
        while from < range.end {
            let to = range.end.min(from + MAX_DEVICE_STATE_PER_FRAME);
            let header_at = self.reserve_header();
            let piece = from..to;
            let pieces = std::slice::from_ref(&piece);
            self.finish_bulk(FrameKind::DeviceState, epoch_id, header_at, body, pieces);
            from = to;
        }
    }

    /// Encodes the epoch's disk writes in as many frames as needed.
    pub fn disk_writes(&mut self, writes: &Writes) {
        self.disk_writes_with(writes, |_| Vec::new());
    }

    /// Like [`Self::disk_writes`]. For a piece of data, `refer` returns one item for each block, or no item at all.
    pub fn disk_writes_with(
        &mut self,
        writes: &Writes,
        mut refer: impl FnMut(&Bytes) -> Vec<Option<Reference>>,
    ) {
        let epoch_id = self.epoch_id();
        disk_writes::encode(writes, |entries| {
            for entry in &mut *entries {
                entry.refer(&mut refer);
            }
            self.disk_frame(FrameKind::DiskWrites, epoch_id, entries);
        });
    }

    /// Encodes up to [`MAX_RAW_PAGES_PER_FRAME`] blocks for the window, outside any transaction.
    pub fn blocks(&mut self, generation: u64, blocks: impl Iterator<Item = (Digest, Bytes)>) {
        let entries: Vec<_> = blocks
            .map(|(header, data)| EncodedEntry { header, data })
            .collect();
        self.disk_frame(
            FrameKind::Blocks,
            EpochId {
                generation,
                epoch: 0,
            },
            &entries,
        );
    }

    /// Encodes the dirty bitmap of a disk replica.
    pub fn disk_marks(&mut self, generation: u64, marked: &ReplicaBitmap) {
        let epoch_id = EpochId {
            generation,
            epoch: 0,
        };
        let payload = disk_copies::encode_marks(marked);
        self.small_frame(FrameKind::DiskMarks, epoch_id, &payload);
    }

    /// Encodes one entry of the change record.
    pub fn disk_changes(&mut self, generation: u64, entry: &[u8]) {
        let epoch_id = EpochId {
            generation,
            epoch: 0,
        };
        self.small_frame(FrameKind::DiskChanges, epoch_id, entry);
    }

    /// Encodes disk resync data, outside any transaction, in as many frames as needed.
    pub fn disk_copy(&mut self, generation: u64, contents: &Writes) {
        let epoch_id = EpochId {
            generation,
            epoch: 0,
        };
        disk_writes::encode(contents, |entries| {
            self.disk_frame(FrameKind::DiskCopy, epoch_id, entries);
        });
    }

    /// Encodes the epoch's buffered packets in as many frames as needed. Each is at most [`MAX_PACKET`] bytes.
    pub fn outputs<'p>(&mut self, packets: impl IntoIterator<Item = &'p [u8]>) {
        let epoch_id = self.epoch_id();
        let mut open: Option<(usize, u32)> = None;
        for packet in packets {
            assert!(
                packet.len() <= MAX_PACKET,
                "packet is too large: {} bytes",
                packet.len()
            );
            let (header_at, count) = match open.take() {
                Some((header_at, count))
                    if self.outgoing.head.len() - header_at - HEADER_BYTES + 4 + packet.len()
                        <= OUTPUTS_PER_FRAME =>
                {
                    (header_at, count)
                }
                full => {
                    if let Some((header_at, count)) = full {
                        self.finish_outputs(epoch_id, header_at, count);
                    }
                    let header_at = self.reserve_header();
                    self.outgoing.head.extend_from_slice(&[0; 4]);
                    (header_at, 0)
                }
            };
            let bytes = u32::try_from(packet.len()).expect("bounded above");
            self.outgoing.head.extend_from_slice(&bytes.to_le_bytes());
            self.outgoing.head.extend_from_slice(packet);
            open = Some((header_at, count + 1));
        }
        if let Some((header_at, count)) = open {
            self.finish_outputs(epoch_id, header_at, count);
        }
    }

    /// Ends the transaction with a `Commit` frame that carries the counts and the digest.
    pub fn commit(&mut self) {
        let epoch_id = self.epoch_id();
        assert!(
            self.direction.tally.device_bytes > 0,
            "cannot commit a transaction without device state"
        );
        let totals = self.direction.tally.totals();
        self.small_frame(FrameKind::Commit, epoch_id, &totals.encode());
        self.direction.open = None;
    }

    /// Acknowledges an epoch to the primary. Only a complete, validated transaction can be acknowledged.
    pub fn ack(&mut self, acknowledgement: Acknowledgement) {
        let epoch_id = EpochId {
            generation: acknowledgement.generation(),
            epoch: acknowledgement.epoch(),
        };
        self.small_frame(FrameKind::Ack, epoch_id, &[]);
    }

    /// Preallocates memory for `pages` whole pages with the current codec, plus a few small frames. Encoding those then
    /// allocates nothing.
    pub fn reserve_pages(&mut self, pages: usize) {
        let frames = pages / MAX_RAW_PAGES_PER_FRAME + pages / (MAX_RUNS_PER_FRAME - 1) + 2;
        let table = RUN_BYTES * (pages + frames) + frames * (HEADER_BYTES + 4);
        let head = table + SMALL_FRAMES_BYTES;
        let direction = &mut *self.direction;
        direction.page_frame.reserve();
        let frame = MAX_PAYLOAD.min(pages * PAGE_BYTES + table);
        direction.compressor.reserve(frame);
        let compressed = if direction.compressor.wants(frame) {
            // Compressed pages are stored in the head buffer instead of referenced in the body.
            pages * PAGE_BYTES
        } else {
            0
        };
        self.outgoing
            .reserve(head + compressed, 2 * (pages + frames));
    }

    /// Selects the codec for subsequent bulk payloads. `None` disables compression.
    pub fn set_codec(&mut self, codec: Option<Codec>) {
        self.direction.compressor.choose(codec);
    }

    /// Starts collecting a payload sample for [`Encoder::probe_codec`].
    pub fn take_sample(&mut self) {
        self.direction.compressor.take_sample();
    }

    /// Compresses and decompresses the sample, consuming it. Returns its uncompressed and compressed sizes in bytes, or
    /// `None` without a sample. The caller measures the duration.
    pub fn probe_codec(&mut self, codec: Codec) -> Option<(u64, u64)> {
        let SendState {
            compressor,
            decompressor,
            ..
        } = &mut *self.direction;
        compressor.probe_codec(codec, decompressor)
    }
}
