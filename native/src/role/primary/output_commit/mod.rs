//! Output commit: decides when the guest's packets may leave the host. The primary releases output only here.
//!
//! ```text
//!  buffer ─► seal ─► send ─► ack ─► write back the disks ─► release the packets
//!    ▲                │
//!    └── roll back ◄──┘ link lost (I5)
//! ```
//! Packets follow the durable disk writes of their epoch. With `flush=memory` they are released at the ack instead.
//! The next checkpoint always waits for the write-back. Entering solo mode also writes back before it releases.
//! An epoch without disk writes has no write-back, so the next checkpoint may start before its ack (`epoch/overlap.rs`).

mod in_flight;
mod mode;
mod packets;
#[cfg(test)]
mod tests;
mod timing;

use std::sync::Arc;
use std::time::Instant;

pub use self::in_flight::InFlight;
pub use self::mode::Mode;
use self::timing::record_output_delay;
use super::{Engine, Ports};
use crate::checkpoint::Flush;
use crate::disk::{Storage, Writes};
use crate::limits::OVERLAP_OUTPUT_BYTES;
use crate::link::LinkError;
use crate::output_buffer::OutputBuffer;
use crate::release::{Acked, Awaited, Device, Egress, Matched, Solo};
use crate::support::fault::{Fault, is_injected};
use crate::support::interfaces::agent_bytes;
use crate::wire::{FrameKind, Header};

/// Owns the buffered output and the permits to release it.
#[derive(Debug)]
pub struct OutputCommit {
    mode: Mode,
    /// Last acknowledged epoch of this generation.
    acked_epoch: u64,
    buffer: OutputBuffer,
    /// The latest transaction that awaits its ack.
    in_flight: Option<InFlight>,
    /// The transaction before it, if that also awaits its ack, and the arrival of its oldest packet.
    overlapped: Option<(InFlight, Option<Instant>)>,
    write_back: Option<WriteBack>,
    peer_disks: PeerDisks,
    /// Arrival of the oldest packet of the running epoch.
    open_since: Option<Instant>,
    /// Arrival of the oldest unreleased packet of earlier epochs. A rollback keeps it.
    sealed_since: Option<Instant>,
}

/// The effects of a transition that concern the rest of the primary.
#[must_use]
#[derive(Debug, Default, Clone, Copy)]
pub struct Progress {
    /// The packets of an epoch were released.
    pub released: bool,
    /// An epoch is both durable and released. The value says whether it was the final checkpoint.
    pub completed: Option<bool>,
}

/// An acknowledged epoch whose disk writes are not yet durable.
#[derive(Debug)]
struct WriteBack {
    permit: Acked,
    /// This is the final checkpoint of a halted guest.
    last: bool,
    /// The epoch's packets have already been released (`flush=memory`).
    is_released: bool,
}

/// State of the secondary's disk replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PeerDisks {
    /// Waiting for confirmation that this epoch, the latest with disk data, is durable. For the first epoch, the
    /// confirmation also covers the resync. This state survives a disconnection.
    Awaited(u64),
    /// All acknowledged writes are durable.
    UpToDate,
    /// No secondary reports on them. They may differ from the local disks.
    Unknown,
}

impl OutputCommit {
    pub fn new(mode: Mode, buffer: OutputBuffer) -> Self {
        Self {
            mode,
            acked_epoch: 0,
            buffer,
            in_flight: None,
            overlapped: None,
            write_back: None,
            peer_disks: PeerDisks::Unknown,
            open_since: None,
            sealed_since: None,
        }
    }

    pub fn acked_epoch(&self) -> u64 {
        self.acked_epoch
    }

    /// Continues from the replica's last `epoch` on a new link, or from 0 in a new generation.
    pub fn continue_from(&mut self, epoch: u64) {
        self.acked_epoch = epoch;
    }

    pub fn buffer(&self) -> &OutputBuffer {
        &self.buffer
    }

    pub fn resize_buffer(&mut self, bytes: usize) {
        self.buffer.resize(bytes);
    }

    pub fn release_unused(&mut self) {
        self.buffer.release_unused();
    }

    pub fn in_flight(&self) -> Option<&InFlight> {
        self.in_flight.as_ref()
    }

    /// The epoch that the next checkpoint ends.
    pub fn next_epoch(&self) -> u64 {
        let in_flight = self.in_flight.as_ref();
        in_flight.map_or(self.acked_epoch, |it| it.awaited.epoch) + 1
    }

    /// Whether exactly one transaction is in flight, and its ack alone will release its output.
    pub fn may_overlap(&self) -> bool {
        self.overlapped.is_none()
            && self.buffer.sealed().bytes() <= OVERLAP_OUTPUT_BYTES
            && !self.awaits_peer_disks()
            && (self.in_flight.as_ref())
                .is_some_and(|it| it.fallback.is_none() && !it.last && it.writes.is_empty())
    }

    /// Whether an acknowledged epoch is waiting for its disk writes to become durable.
    pub fn is_writing_back(&self) -> bool {
        self.write_back.is_some()
    }

    /// Whether the secondary has yet to confirm that it has stored an epoch.
    pub fn awaits_peer_disks(&self) -> bool {
        matches!(self.peer_disks, PeerDisks::Awaited(_))
    }

    /// Stops waiting for the secondary's disks. They may diverge from the local disks from now on.
    pub fn forget_peer_disks(&mut self) {
        self.peer_disks = PeerDisks::Unknown;
    }

    /// Buffers an outgoing packet, or releases it immediately in solo mode.
    pub fn push<D: Device>(&mut self, egress: &mut Egress<D>, packet: &[u8]) {
        match &self.mode {
            Mode::Solo(permit) => egress.release_packet(permit, packet),
            Mode::Replicated | Mode::EnteringSolo(_) => self.buffer.push(packet),
            Mode::Parked | Mode::Ended => {}
        }
    }

    /// Releases the oldest packets of the current epoch in compare mode.
    pub fn release_matched<P: Ports>(&mut self, engine: &mut Engine<P>, permit: &Matched) {
        engine.egress.release_matched(permit, &mut self.buffer);
        record_output_delay(engine, self.open_since.take());
        if self.buffer.packets() > 0 {
            self.note_buffered(engine.now());
        }
    }

    /// Ends the paused guest's epoch and returns its disk writes. The `first` checkpoint also enables write buffering.
    pub fn seal(&mut self, disks: &impl Storage, epoch: u64, first: bool) -> Arc<Writes> {
        if let Some(earlier) = self.in_flight.take() {
            // It has no disk writes.
            disks.unseal();
            self.overlapped = Some((earlier, self.sealed_since.take()));
        }
        self.buffer.seal(epoch);
        self.seal_arrivals();
        if first {
            disks.hold();
        }
        let writes = disks.seal(epoch);
        let has_disk_data = disks.unsent_bytes().is_some() || !writes.is_empty();
        if disks.copies() > 0 && has_disk_data {
            self.peer_disks = PeerDisks::Awaited(epoch);
        }
        writes
    }

    /// Whether the sealed epoch contains guest agent output. QEMU continues a blocked write to the channel even while
    /// the guest is stopped, and that modifies guest RAM. Such an epoch therefore cannot be the final one.
    pub fn agent_may_send_more(&self) -> bool {
        self.buffer
            .sealed()
            .iter()
            .any(|packet| agent_bytes(packet).is_some())
    }

    /// Starts the transaction of the sealed epoch. See [`InFlight`] for the parameters.
    pub fn begin_transaction(
        &mut self,
        awaited: Awaited,
        writes: Arc<Writes>,
        fallback: Option<Solo>,
        last: bool,
        begins_at: u64,
    ) {
        self.in_flight = Some(InFlight {
            awaited,
            writes,
            fallback,
            last,
            begins_at,
            commit_ends_at: None,
            burst_from: None,
            // The earlier ack is due first.
            written_at: self.overlapped.as_ref().and_then(|(it, _)| it.written_at),
        });
    }

    /// Validates the ack of the earlier of two transactions, and releases its output. Returns that transaction, or `None` if
    /// only one is in flight.
    pub fn acknowledge_overlapped<P: Ports>(
        &mut self,
        engine: &mut Engine<P>,
        disks: &impl Storage,
        header: &Header,
    ) -> Result<Option<InFlight>, LinkError> {
        let Some((earlier, _)) = &self.overlapped else {
            return Ok(None);
        };
        let permit = Acked::from_frame(header, earlier.awaited).ok_or(LinkError::unexpected(
            FrameKind::Ack,
            "an earlier transaction is in flight",
        ))?;
        self.acked_epoch = permit.epoch();
        disks.start_writeback(&permit);
        engine.egress.release_epoch(&permit, &mut self.buffer);
        if let Some(later) = &mut self.in_flight {
            later.written_at = None;
        }
        Ok(self.overlapped.take().map(|(earlier, since)| {
            record_output_delay(engine, since);
            earlier
        }))
    }

    /// Validates an ack and starts the write-back of its epoch. The link has `written` bytes so far. Returns the
    /// acknowledged transaction and the time of the ack.
    pub fn acknowledge<P: Ports>(
        &mut self,
        engine: &mut Engine<P>,
        disks: &impl Storage,
        header: &Header,
        written: u64,
    ) -> Result<(InFlight, Instant, Progress), LinkError> {
        let unexpected = |state| LinkError::unexpected(FrameKind::Ack, state);
        let permit = (self.in_flight.as_ref())
            .and_then(|in_flight| Acked::from_frame(header, in_flight.awaited))
            .ok_or_else(|| unexpected("no matching transaction is in flight"))?;
        let in_flight = (self.in_flight)
            .take_if(|in_flight| in_flight.may_be_delivered(written))
            .ok_or_else(|| unexpected("the transaction has not been fully sent"))?;
        let acked_at = engine.now();
        self.acked_epoch = permit.epoch();
        disks.start_writeback(&permit);
        let is_released = engine.tuning.flush == Flush::Memory;
        if is_released {
            self.release_epoch(engine, &permit);
        }
        self.write_back = Some(WriteBack {
            permit,
            last: in_flight.last,
            is_released,
        });
        let mut progress = self.release_if_durable(engine, disks);
        progress.released |= is_released;
        Ok((in_flight, acked_at, progress))
    }

    /// Records the secondary's confirmation that `epoch` is durable on its disks.
    pub fn confirm_peer_disks(&mut self, epoch: u64) {
        if matches!(self.peer_disks, PeerDisks::Awaited(awaited) if awaited <= epoch) {
            self.peer_disks = PeerDisks::UpToDate;
        }
    }

    /// Releases the output whose disk writes have become durable.
    pub fn release_if_durable<P: Ports>(
        &mut self,
        engine: &mut Engine<P>,
        disks: &impl Storage,
    ) -> Progress {
        let mut progress = Progress::default();
        if !disks.is_settled() && !is_injected(Fault::ReleaseBeforeStored) {
            return progress;
        }
        let is_stored = !self.awaits_peer_disks();
        if let Some(stored) = self.write_back.take_if(|_| is_stored) {
            if self.peer_disks == PeerDisks::UpToDate || is_injected(Fault::ClearBitmapWithoutPeer)
            {
                disks.mark_clean();
            }
            if !stored.is_released {
                self.release_epoch(engine, &stored.permit);
                progress.released = true;
            }
            progress.completed = Some(stored.last);
        }
        if let Mode::EnteringSolo(permit) = &self.mode {
            engine.egress.release_all(permit, &mut self.buffer);
            self.seal_arrivals();
            record_output_delay(engine, self.sealed_since.take());
            if let Mode::EnteringSolo(permit) = std::mem::replace(&mut self.mode, Mode::Replicated)
            {
                self.mode = Mode::Solo(permit);
            }
        }
        progress
    }

    fn release_epoch<P: Ports>(&mut self, engine: &mut Engine<P>, permit: &Acked) {
        engine.egress.release_epoch(permit, &mut self.buffer);
        record_output_delay(engine, self.sealed_since.take());
    }

    /// Rolls back the transactions in flight, whose output joins the next epoch (I5). Returns false if there is none. A
    /// primary that was solo returns to solo mode if the `sent` bytes cannot include the commit frame.
    pub fn roll_back<P: Ports>(
        &mut self,
        engine: &mut Engine<P>,
        disks: &impl Storage,
        sent: u64,
    ) -> bool {
        let Some(in_flight) = self.in_flight.take() else {
            return false;
        };
        if let Some((_, since)) = self.overlapped.take() {
            self.sealed_since = since.or(self.sealed_since);
        }
        self.buffer.unseal();
        disks.unseal();
        let may_be_delivered =
            in_flight.may_be_delivered(sent) && !is_injected(Fault::SoloAlthoughSent);
        if let Some(permit) = in_flight.fallback.filter(|_| !may_be_delivered) {
            self.fall_back(engine, disks, permit);
        }
        true
    }

    /// Returns to solo mode after a failed first checkpoint. No epoch precedes that, so none can complete here.
    pub fn fall_back<P: Ports>(
        &mut self,
        engine: &mut Engine<P>,
        disks: &impl Storage,
        permit: Solo,
    ) {
        let _ = self.enter_solo(engine, disks, permit);
    }

    /// Changes to solo mode. Buffered packets are released once the buffered disk writes are durable.
    pub fn enter_solo<P: Ports>(
        &mut self,
        engine: &mut Engine<P>,
        disks: &impl Storage,
        permit: Solo,
    ) -> Progress {
        disks.enable_write_through(&permit);
        self.forget_peer_disks();
        self.mode = Mode::EnteringSolo(permit);
        self.release_if_durable(engine, disks)
    }
}
