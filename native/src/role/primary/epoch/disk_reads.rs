//! Lets the secondary read the blocks that the guest reads, so that a checkpoint can refer to them.
//!
//! The secondary returns the digests of what it has read. A lagging or corrupted disk replica therefore only causes misses. The
//! reads that QEMU drains in a pause have no answer yet, so the primary waits for them before it encodes a large checkpoint. That wait
//! lasts no longer than the pages would take on the link. If it fails twice in a row, the primary requests no reads for a while.
//!
//! A guest that reuses its buffers, as a backup does, reads many more blocks than a checkpoint has pages. The reads beyond the
//! expected number therefore wait for the checkpoint, which requests only the last ones.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::Checkpoints;
use crate::checkpoint::ReferenceIndex;
use crate::disk::{DiskRead, Storage};
use crate::limits::PAGE_BYTES;
use crate::role::primary::{Engine, Ports};
use crate::wire::limits::MAX_RAW_PAGES_PER_FRAME;
use crate::wire::references::ReadRequest;
use crate::wire::{ControlKind, FrameKind};

/// The time of both engines for a byte of data, which no link is fast enough to save.
const ENGINES_NS_PER_BYTE: f64 = 4.0;
/// The longest wait. The engine delivers no packets meanwhile.
const WAIT_MAX: Duration = Duration::from_millis(50);
/// A disk that needs longer for a request gets no further ones meanwhile. They would be useless, and would delay its writes.
const ANSWER_TIME_MAX: Duration = Duration::from_millis(100);
/// The rest lasts this many times as long as the last wait.
const REST_FACTOR: u32 = 16;
/// During an epoch, the secondary reads at most this many blocks for each page that the checkpoint is expected to have.
const BLOCKS_PER_EXPECTED_PAGE: usize = 2;
/// It may always read this fraction of the window, so that a burst after a small checkpoint gets its head start.
const BURST_DIVISOR: usize = 8;

/// The requests on the current link.
#[derive(Debug, Default)]
pub(super) struct DiskReads {
    /// The length and the time of each unanswered request, by the number of its first block.
    unanswered: BTreeMap<u64, (usize, Instant)>,
    /// Earlier requests belong to checkpoints that have been sent.
    epoch_starts_at: u64,
    /// The blocks that the running epoch has taken from the log.
    epoch_blocks: usize,
    has_wait_failed: bool,
    rests_until: Option<Instant>,
}

impl DiskReads {
    fn blocks_from(&self, first: u64) -> usize {
        self.unanswered
            .range(first..)
            .map(|(_, (blocks, _))| blocks)
            .sum()
    }

    fn is_disk_slow(&self, now: Instant) -> bool {
        let oldest = self.unanswered.values().next();
        oldest.is_some_and(|(_, at)| now >= *at + ANSWER_TIME_MAX)
            || self.rests_until.is_some_and(|until| now < until)
    }

    /// The unanswered blocks that the current checkpoint may contain.
    fn awaited_blocks(&self) -> usize {
        self.blocks_from(self.epoch_starts_at)
    }

    /// Records an answer. A repeated one has no effect.
    pub(super) fn answer(&mut self, index: &mut ReferenceIndex, first: u64, payload: &[u8]) {
        if let Some((blocks, _)) = self.unanswered.remove(&first) {
            index.fill(first, payload.as_chunks().0.iter().take(blocks).copied());
        }
    }
}

/// Divides a read into the requests for its whole blocks.
fn requests_for(read: &DiskRead) -> impl Iterator<Item = ReadRequest> {
    let step = MAX_RAW_PAGES_PER_FRAME * PAGE_BYTES;
    read.range.clone().step_by(step).filter_map(move |offset| {
        let blocks = (read.range.end - offset).min(step as u64) / PAGE_BYTES as u64;
        Some(ReadRequest {
            disk: read.disk.try_into().ok()?,
            blocks: u16::try_from(blocks).ok().filter(|blocks| *blocks > 0)?,
            offset,
        })
    })
}

impl<P: Ports> Checkpoints<'_, P> {
    /// Sends the new reads of the running epoch to the secondary, as far as its checkpoint is likely to need them.
    pub fn request_reads(&mut self, engine: &mut Engine<P>) {
        let Some(index) = &self.capture.encoder.references else {
            return;
        };
        let allowed = (BLOCKS_PER_EXPECTED_PAGE * self.capture.expected_pages())
            .max(index.window().size() / BURST_DIVISOR);
        let epoch_blocks = &mut self.capture.disk_reads.epoch_blocks;
        let bytes = (allowed.saturating_sub(*epoch_blocks) * PAGE_BYTES) as u64;
        let reads = (self.guest.disks()).with_bulk_log(|log| log.take_reads(bytes));
        let requests = reads.iter().flat_map(requests_for);
        *epoch_blocks += requests.map(|it| usize::from(it.blocks)).sum::<usize>();
        self.request(engine, &reads);
    }

    /// Sends the remaining reads of the captured epoch that its pages can still hold.
    pub(super) fn request_last_reads(&mut self, engine: &mut Engine<P>) {
        self.capture.disk_reads.epoch_blocks = 0;
        let bytes = (self.capture.last_pages * PAGE_BYTES) as u64;
        let reads = (self.guest.disks()).with_bulk_log(|log| log.take_last_sealed_reads(bytes));
        self.request(engine, &reads);
    }

    /// Drops `reads` if the secondary's disks are far behind.
    fn request(&mut self, engine: &mut Engine<P>, reads: &[DiskRead]) {
        let (state, Some(index)) = (
            &mut self.capture.disk_reads,
            &mut self.capture.encoder.references,
        ) else {
            return;
        };
        if reads.is_empty() || state.is_disk_slow(engine.now()) {
            return;
        }
        let mut unanswered = state.blocks_from(0);
        for request in reads.iter().flat_map(requests_for) {
            let blocks = usize::from(request.blocks);
            unanswered += blocks;
            let has_room = unanswered <= index.window().size();
            let Some(first) = has_room.then(|| index.reserve(blocks)).flatten() else {
                break;
            };
            state.unanswered.insert(first, (blocks, engine.now()));
            engine.statistics.references.read_blocks += blocks as u64;
            (self.peer).queue(
                ControlKind::ReadRequest,
                self.guest.generation(),
                0,
                &request.encode(),
            );
        }
        self.peer.flush(self.capture.staged());
    }

    /// How long the staged pages are worth waiting for digests. `None` for a small checkpoint, or if no answer can arrive in time.
    #[expect(clippy::cast_precision_loss, reason = "far below 2^52")]
    pub(super) fn wait_for_reads(&self, engine: &Engine<P>) -> Option<Duration> {
        let awaited =
            Some(self.capture.disk_reads.awaited_blocks()).filter(|blocks| *blocks > 0)?;
        let pages =
            Some(self.capture.staged_pages()).filter(|pages| *pages > engine.sizes.batch_pages)?;
        let ns_per_byte = self
            .capture
            .costs
            .link
            .ns_per_byte()
            .max(ENGINES_NS_PER_BYTE);
        let limit_ns = (awaited.min(pages) * PAGE_BYTES) as f64 * ns_per_byte;
        let limit = Duration::from_secs_f64(limit_ns / 1e9).min(WAIT_MAX);
        (self.peer.link()?.tcp_info())
            .is_none_or(|info| info.min_rtt < limit)
            .then_some(limit)
    }

    /// Waits up to `limit` for those digests. The frames stay in the reader for the event loop.
    pub(super) fn await_reads(&mut self, engine: &Engine<P>, limit: Option<Duration>) {
        let capture = &mut *self.capture;
        let (state, Some(index)) = (&mut capture.disk_reads, &mut capture.encoder.references)
        else {
            return;
        };
        let (awaited, began) = (state.awaited_blocks(), engine.now());
        while let Some(limit) = limit
            && state.awaited_blocks() > 0
        {
            let left = limit.saturating_sub(engine.now() - began);
            let Some(reader) = self.peer.read_ahead(capture.staging.body(), left) else {
                break;
            };
            for (header, payload) in reader.peek() {
                if header.kind == FrameKind::ReadDigests {
                    state.answer(index, header.epoch, payload);
                }
            }
            if left.is_zero() {
                break;
            }
        }
        if let Some(limit) = limit {
            let has_failed = state.awaited_blocks() > awaited / 2;
            if std::mem::replace(&mut state.has_wait_failed, has_failed) && has_failed {
                state.rests_until = Some(engine.now() + limit * REST_FACTOR);
            }
        }
        state.epoch_starts_at = index.window().next();
    }
}
