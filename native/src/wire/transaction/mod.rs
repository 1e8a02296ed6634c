//! Assembles received transactions, without I/O. A transaction has no effect until its `Commit` is verified.
//!
//! ```text
//!            expect()              Begin      (Pages, Deltas or References)*, (DeviceState+ or DeviceDelta), DiskWrites*, Outputs*
//!  Unready ──────────▶ Idle ──────────────▶ Open ──────────────────────┐
//!     ▲                 ▲                    │ ▲                        │
//!     │ any violation   │ reset()            │ └────────────────────────┘
//!     │                 │                    │ Commit, everything matches
//!     └─── (from all)   └───── Complete ◀────┘
//! ```

mod complete;
mod references;
mod violation;

use std::mem;
use std::ops::Range;

use super::deltas::Deltas;
use super::device_delta::DeviceDelta;
use super::frame::{FrameKind, Header};
use super::limits::{MAX_DEVICE_STATE, PAGE_BYTES, STAGING_RETAINED_BYTES};
use super::outputs::{Packets, announced};
use super::pages::PageRuns;
use super::resolver::{Sources, StagedPages};
use super::tally::{Tally, Totals};
use super::transaction_header::TransactionHeader;
use crate::disk::Writes;
use crate::support::fault::{Fault, is_injected};
use crate::sys::private_memory::release_spare;

pub use complete::{Acknowledgement, Committed, CompleteTransaction, DeviceState};
pub use violation::Violation;

/// The peak size loses this fraction (1/N) with each transaction.
const PEAK_DECAY: usize = 64;
/// The buffer keeps at most twice this size, even after the large transaction that follows an outage of the link.
const PEAK_MAX_BYTES: usize = 64 << 20;

/// The result of feeding one frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// The transaction (if one is open) is not complete.
    Incomplete,
    /// The transaction is complete: acknowledge and apply [`Assembler::transaction`], then [`Assembler::reset`].
    Complete,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Unready,
    Idle,
    Pages,
    DeviceState,
    DeviceDelta,
    DiskWrites,
    Outputs,
    Complete,
}

/// Assembles and validates a transaction. One reusable staging buffer holds pages, device state and packets, in that order.
/// Disk writes have separate buffers because they are retained for longer.
#[derive(Debug)]
pub struct Assembler {
    guest_pages: u64,
    limit_bytes: usize,
    retained_bytes: usize,
    /// The size of the largest recent transaction. It decays with each smaller one.
    peak_bytes: usize,
    /// How much of the buffer earlier transactions have written. Only that part takes memory.
    resident_bytes: usize,
    phase: Phase,
    generation: u64,
    next_epoch: u64,
    opening: TransactionHeader,
    tally: Tally,
    staged: Vec<u8>,
    /// The kind and the place of each `Pages` and `Deltas` payload.
    page_payloads: Vec<(FrameKind, Range<usize>)>,
    staged_pages: StagedPages,
    pages_end: usize,
    device_end: usize,
    device_is_delta: bool,
    /// Sizes of the guest's disks, in bytes.
    disks: Vec<u64>,
    writes: Writes,
}

impl Assembler {
    /// Creates an assembler for a guest of `guest_pages` pages. It rejects transactions larger than `limit_bytes` (see
    /// [`super::limits::default_staging_bytes`]).
    pub fn new(guest_pages: u64, limit_bytes: usize) -> Self {
        Self {
            guest_pages,
            limit_bytes,
            retained_bytes: STAGING_RETAINED_BYTES.min(limit_bytes),
            peak_bytes: 0,
            resident_bytes: 0,
            phase: Phase::Unready,
            generation: 0,
            next_epoch: 0,
            opening: TransactionHeader::default(),
            tally: Tally::new(),
            staged: Vec::new(),
            page_payloads: Vec::new(),
            staged_pages: StagedPages::default(),
            pages_end: 0,
            device_end: 0,
            device_is_delta: false,
            disks: Vec::new(),
            writes: Writes::default(),
        }
    }

    /// Sets the sizes of the guest's disks, in bytes.
    #[must_use]
    pub fn with_disks(mut self, disks: Vec<u64>) -> Self {
        self.writes = Writes::new(disks.len());
        self.disks = disks;
        self
    }

    /// Changes the sizes of the disks for the frames that follow.
    pub fn resize_disks(&mut self, disks: &[u64]) {
        self.disks.copy_from_slice(disks);
    }

    /// Allocates and retains a buffer for transactions of up to `bytes`. It takes memory only where it is written.
    ///
    /// # Errors
    /// [`Violation::NoMemory`] if the allocation fails. [`Violation::TooLarge`] if `bytes` exceeds the limit.
    ///
    /// # Panics
    /// If a transaction is staged.
    pub fn reserve(&mut self, bytes: usize) -> Result<(), Violation> {
        assert!(
            self.staged.is_empty(),
            "cannot reserve memory while a transaction is staged"
        );
        self.grow(bytes)?;
        self.retained_bytes = self.retained_bytes.max(bytes);
        Ok(())
    }

    /// Sets the next expected transaction and discards any partial one. Call this for each new connection and each initial
    /// sync.
    ///
    /// # Panics
    /// If a complete transaction has not been applied and reset: it may have been acknowledged.
    pub fn expect(&mut self, generation: u64, next_epoch: u64) {
        assert!(
            self.phase != Phase::Complete,
            "a complete transaction must be applied first"
        );
        self.drop_staged();
        self.phase = Phase::Idle;
        self.generation = generation;
        self.next_epoch = next_epoch;
    }

    /// Discards staged data and rejects all frames until the next `expect`. Used on link loss and when an initial sync
    /// starts.
    ///
    /// # Panics
    /// If a complete transaction has not been applied and reset: it may have been acknowledged.
    pub fn abandon(&mut self) {
        assert!(
            self.phase != Phase::Complete,
            "a complete transaction must be applied first"
        );
        self.drop_staged();
        self.phase = Phase::Unready;
    }

    /// Like [`Self::abandon`], and frees the memory.
    ///
    /// # Panics
    /// If a complete transaction has not been applied and reset.
    pub fn free(&mut self) {
        self.abandon();
        self.release_unused();
    }

    /// Returns the memory that earlier transactions have taken. A staged transaction stays.
    pub fn release_unused(&mut self) {
        release_spare(&mut self.staged);
        (self.peak_bytes, self.resident_bytes) = (0, 0);
    }

    /// The memory that the buffers take.
    pub fn memory_bytes(&self) -> usize {
        self.resident_bytes.max(self.staged.len()) + self.writes.charged()
    }

    /// The size of the staged packets.
    pub fn packet_bytes(&self) -> usize {
        self.staged.len() - self.device_end
    }

    /// Processes a frame whose checksums and sequence number [`super::FrameReader`] has verified.
    ///
    /// # Errors
    /// [`Violation`] if the frame is invalid. This discards staged data and rejects all frames until the next `expect`.
    ///
    /// # Panics
    /// If a complete transaction has not been applied and reset.
    pub fn feed(&mut self, header: &Header, payload: &[u8]) -> Result<Step, Violation> {
        self.feed_with(header, payload, None)
    }

    /// Like [`Self::feed`], for a connection whose references can name these `sources`.
    ///
    /// # Errors
    /// See [`Self::feed`].
    ///
    /// # Panics
    /// See [`Self::feed`].
    pub fn feed_with(
        &mut self,
        header: &Header,
        payload: &[u8],
        sources: Option<Sources<'_>>,
    ) -> Result<Step, Violation> {
        assert!(
            self.phase != Phase::Complete,
            "a complete transaction must be applied first"
        );
        let result = self.take(header, payload, sources);
        if result.is_err() {
            self.drop_staged();
            self.phase = Phase::Unready;
        }
        result
    }

    /// The complete transaction, if there is one.
    pub fn transaction(&self) -> Option<CompleteTransaction<'_>> {
        (self.phase == Phase::Complete).then_some(CompleteTransaction { assembly: self })
    }

    /// Releases the applied transaction and advances to the next epoch. Returns its disk writes, which the caller must keep
    /// until the next transaction is complete.
    ///
    /// # Panics
    /// If there is no complete transaction.
    pub fn reset(&mut self) -> Writes {
        assert!(
            self.phase == Phase::Complete,
            "there is no complete transaction"
        );
        let writes = mem::replace(&mut self.writes, Writes::new(self.disks.len()));
        self.drop_staged();
        self.phase = Phase::Idle;
        self.next_epoch += 1;
        writes
    }

    /// Discards a complete but unacknowledged transaction that does not match the replica.
    ///
    /// # Panics
    /// If there is no complete transaction.
    pub fn reject(&mut self) {
        assert!(
            self.phase == Phase::Complete,
            "there is no complete transaction"
        );
        self.drop_staged();
        self.phase = Phase::Unready;
    }

    fn take(
        &mut self,
        header: &Header,
        payload: &[u8],
        sources: Option<Sources<'_>>,
    ) -> Result<Step, Violation> {
        let kind = header.kind;
        let expected = match (self.phase, kind) {
            (Phase::Unready | Phase::Complete, _) => {
                return Err(Violation::Unready { found: kind });
            }
            (Phase::Idle, FrameKind::Begin)
            | (
                Phase::Pages,
                FrameKind::Pages
                | FrameKind::Deltas
                | FrameKind::References
                | FrameKind::DeviceState
                | FrameKind::DeviceDelta,
            )
            | (Phase::DeviceState, FrameKind::DeviceState)
            | (
                Phase::DeviceState | Phase::DeviceDelta | Phase::DiskWrites,
                FrameKind::DiskWrites | FrameKind::Outputs | FrameKind::Commit,
            )
            | (Phase::Outputs, FrameKind::Outputs | FrameKind::Commit) => None,
            (Phase::Idle, _) => Some("Begin"),
            (Phase::Pages, _) => Some("Pages, Deltas, References, DeviceState or DeviceDelta"),
            (Phase::DeviceState, _) => Some("DeviceState, DiskWrites, Outputs or Commit"),
            (Phase::DeviceDelta | Phase::DiskWrites, _) => Some("DiskWrites, Outputs or Commit"),
            (Phase::Outputs, _) => Some("Outputs or Commit"),
        };
        if let Some(expected) = expected {
            return Err(Violation::Order {
                found: kind,
                expected,
            });
        }
        if header.generation != self.generation {
            return Err(Violation::Generation {
                kind,
                expected: self.generation,
                found: header.generation,
            });
        }
        if header.epoch != self.next_epoch && !is_injected(Fault::AnyEpoch) {
            return Err(Violation::Epoch {
                kind,
                expected: self.next_epoch,
                found: header.epoch,
            });
        }
        match kind {
            FrameKind::Begin => self.take_begin(payload)?,
            FrameKind::Pages => self.take_pages(payload)?,
            FrameKind::Deltas => self.take_deltas(payload)?,
            FrameKind::DeviceState => self.take_device_state(payload)?,
            FrameKind::DeviceDelta => self.take_device_delta(payload)?,
            FrameKind::References => self.take_references(payload, sources)?,
            FrameKind::DiskWrites => self.take_disk_writes(payload, sources)?,
            FrameKind::Outputs => self.take_outputs(payload)?,
            _ => return self.take_commit(payload),
        }
        self.tally.add_frame(kind, header.payload_checksum);
        Ok(Step::Incomplete)
    }

    fn take_begin(&mut self, payload: &[u8]) -> Result<(), Violation> {
        self.opening = TransactionHeader::decode(payload).ok_or(Violation::TransactionHeader)?;
        self.tally.restart();
        self.phase = Phase::Pages;
        Ok(())
    }

    fn take_pages(&mut self, payload: &[u8]) -> Result<(), Violation> {
        self.tally.pages += PageRuns::decode(payload, self.guest_pages)?.pages();
        self.stage_pages(FrameKind::Pages, payload)
    }

    fn take_deltas(&mut self, payload: &[u8]) -> Result<(), Violation> {
        let (_, count) = Deltas::decode(payload, self.guest_pages)?;
        self.tally.pages += u64::from(count);
        self.stage_pages(FrameKind::Deltas, payload)
    }

    fn stage_pages(&mut self, kind: FrameKind, payload: &[u8]) -> Result<(), Violation> {
        self.stage(payload)?;
        self.end_page_payload(kind);
        Ok(())
    }

    fn end_page_payload(&mut self, kind: FrameKind) {
        (self.page_payloads).push((kind, self.pages_end..self.staged.len()));
        self.pages_end = self.staged.len();
        self.device_end = self.pages_end;
    }

    fn take_device_state(&mut self, payload: &[u8]) -> Result<(), Violation> {
        if payload.is_empty() {
            return Err(Violation::PayloadLength {
                kind: FrameKind::DeviceState,
                found: 0,
            });
        }
        self.stage(payload)?;
        self.tally.device_bytes += payload.len() as u64;
        if self.tally.device_bytes > MAX_DEVICE_STATE as u64 {
            return Err(Violation::DeviceState);
        }
        self.device_end = self.staged.len();
        self.phase = Phase::DeviceState;
        Ok(())
    }

    fn take_device_delta(&mut self, payload: &[u8]) -> Result<(), Violation> {
        let delta = DeviceDelta::decode(payload)?;
        self.stage(payload)?;
        self.tally.device_bytes += delta.bytes as u64;
        self.device_end = self.staged.len();
        self.device_is_delta = true;
        self.phase = Phase::DeviceDelta;
        Ok(())
    }

    fn take_outputs(&mut self, payload: &[u8]) -> Result<(), Violation> {
        Packets::decode(payload)?;
        self.stage(payload)?;
        self.tally.packets += u64::from(announced(payload));
        self.phase = Phase::Outputs;
        Ok(())
    }

    fn take_commit(&mut self, payload: &[u8]) -> Result<Step, Violation> {
        let expected = Totals::decode(payload).ok_or(Violation::PayloadLength {
            kind: FrameKind::Commit,
            found: payload.len(),
        })?;
        let found = self.tally.totals();
        if found != expected {
            return Err(Violation::Totals {
                expected: Box::new(expected),
                found: Box::new(found),
            });
        }
        self.phase = Phase::Complete;
        Ok(Step::Complete)
    }

    fn stage(&mut self, payload: &[u8]) -> Result<(), Violation> {
        self.grow(self.staged.len() + payload.len())?;
        self.staged.extend_from_slice(payload);
        Ok(())
    }

    fn grow(&mut self, bytes: usize) -> Result<(), Violation> {
        let limit = self.limit_bytes;
        if bytes > limit {
            return Err(Violation::TooLarge { limit });
        }
        let capacity = self.staged.capacity();
        if bytes > capacity {
            let wanted = capacity.saturating_mul(2).clamp(bytes, limit);
            let additional = wanted - self.staged.len();
            self.staged
                .try_reserve_exact(additional)
                .map_err(|_| Violation::NoMemory { bytes: wanted })?;
        }
        Ok(())
    }

    fn drop_staged(&mut self) {
        // A series of large transactions must not fault the buffer in each time.
        self.peak_bytes = (self.staged.len()).max(self.peak_bytes - self.peak_bytes / PEAK_DECAY);
        let written = self.resident_bytes.max(self.staged.len());
        self.staged.clear();
        self.staged.shrink_to(
            self.retained_bytes
                .max(2 * self.peak_bytes.min(PEAK_MAX_BYTES)),
        );
        self.resident_bytes = written.min(self.staged.capacity());
        self.page_payloads.clear();
        self.staged_pages = StagedPages::default();
        self.page_payloads
            .shrink_to(self.staged.capacity() / PAGE_BYTES);
        self.pages_end = 0;
        self.device_end = 0;
        self.device_is_delta = false;
        if !self.writes.is_empty() {
            self.writes = Writes::new(self.disks.len());
        }
    }
}
