//! Output commit: decides when the guest's packets may leave the host. The primary releases output only here.
//!
//! ```text
//!  buffer ─► seal ─► send ─► ack ─► write back the disks ─► release the packets
//!    ▲                │
//!    └── roll back ◄──┘ link lost (I5)
//! ```
//! Packets follow the durable disk writes of their epoch. With `flush=memory` they are released at the ack instead.
//! The next checkpoint always waits for the write-back. Entering solo mode also writes back before it releases.

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::checkpoint::Flush;
use crate::clock::Clock;
use crate::disk::{DiskReplicas, Storage, Writes};
use crate::fault::{Fault, is_injected};
use crate::guest::{Devices, Vm};
use crate::interfaces::agent_bytes;
use crate::link::LinkError;
use crate::output_buffer::OutputBuffer;
use crate::release::{Acked, Awaited, Device, Egress, Solo};
use crate::role::primary::{Engine, Ports, Primary};
use crate::wire::{FrameKind, Header};

/// Owns the buffered output and the permits to release it.
#[derive(Debug)]
pub struct OutputCommit {
    mode: Mode,
    hold: OutputBuffer,
    in_flight: Option<InFlight>,
    write_back: Option<WriteBack>,
    peer_disks: PeerDisks,
    /// Arrival of the oldest packet of the running epoch.
    open_since: Option<Instant>,
    /// Arrival of the oldest unreleased packet of earlier epochs. A rollback keeps it.
    sealed_since: Option<Instant>,
}

/// Determines when guest output may be released.
#[derive(Debug)]
pub enum Mode {
    /// No replica exists. Output is released immediately.
    Solo(Solo),
    /// Changing to `Solo`. Output is buffered until the buffered disk writes are durable.
    EnteringSolo(Solo),
    /// Output is buffered until its epoch is acknowledged.
    Replicated,
    /// Demoted without a replica. The only copy of the guest is paused.
    Parked,
    /// The guest has powered off.
    Ended,
}

/// The transaction that awaits its ack. There is at most one.
#[derive(Debug)]
pub struct InFlight {
    awaited: Awaited,
    /// The epoch's disk writes.
    writes: Arc<Writes>,
    /// Set for the first checkpoint of a solo primary. It returns to solo mode if the commit frame is never sent.
    fallback: Option<Solo>,
    /// This is the final checkpoint of a halted guest.
    last: bool,
    /// Offset of the transaction in the link's byte stream.
    begins_at: u64,
    /// Offset of the end of the commit frame, once that is encoded.
    commit_ends_at: Option<u64>,
    /// When sending started. `None` if part of the transaction was sent during the pause.
    burst_from: Option<Instant>,
    /// When sending finished. The ack timeout runs from here.
    written_at: Option<Instant>,
}

impl InFlight {
    pub(super) fn writes(&self) -> &Arc<Writes> {
        &self.writes
    }

    /// Whether the primary was solo at the capture. The guest does not count as protected until the ack.
    pub fn may_fall_back(&self) -> bool {
        self.fallback.is_some()
    }

    /// Size and send time of the transaction, if it was sent in one burst.
    pub fn whole_burst(&self) -> Option<(u64, Instant)> {
        let bytes = self.commit_ends_at? - self.begins_at;
        self.burst_from.map(|at| (bytes, at))
    }

    /// Whether the secondary may have the whole transaction.
    fn may_be_delivered(&self, sent: u64) -> bool {
        self.commit_ends_at.is_some_and(|end| sent >= end)
    }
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
    pub fn new(mode: Mode, hold: OutputBuffer) -> Self {
        Self {
            mode,
            hold,
            in_flight: None,
            write_back: None,
            peer_disks: PeerDisks::Unknown,
            open_since: None,
            sealed_since: None,
        }
    }

    pub fn mode(&self) -> &Mode {
        &self.mode
    }

    pub fn buffer(&self) -> &OutputBuffer {
        &self.hold
    }

    pub fn resize_buffer(&mut self, bytes: usize) {
        self.hold.resize(bytes);
    }

    pub fn in_flight(&self) -> Option<&InFlight> {
        self.in_flight.as_ref()
    }

    /// Whether an acknowledged epoch is waiting for its disk writes to become durable.
    pub fn is_writing_back(&self) -> bool {
        self.write_back.is_some()
    }

    /// Drops all further output, because the guest has powered off.
    pub fn end(&mut self) {
        self.mode = Mode::Ended;
    }

    /// Drops all further output until [`Self::unpark`].
    pub fn park(&mut self) {
        self.mode = Mode::Parked;
    }

    /// Returns a parked guest to solo mode.
    pub fn unpark(&mut self, permit: Solo) {
        self.mode = Mode::Solo(permit);
    }

    /// Stops waiting for the secondary's disks. They may diverge from the local disks from now on.
    pub fn forget_peer_disks(&mut self) {
        self.peer_disks = PeerDisks::Unknown;
    }

    /// Leaves solo mode for the first checkpoint. Returns the permit, which is needed if that checkpoint fails.
    pub(super) fn start_buffering(&mut self) -> Option<Solo> {
        match std::mem::replace(&mut self.mode, Mode::Replicated) {
            Mode::Solo(permit) => Some(permit),
            other => {
                self.mode = other;
                None
            }
        }
    }

    /// Buffers an outgoing packet, or releases it immediately in solo mode.
    pub fn push<D: Device>(&mut self, egress: &mut Egress<D>, packet: &[u8]) {
        match &self.mode {
            Mode::Solo(permit) => egress.release_packet(permit, packet),
            Mode::Replicated | Mode::EnteringSolo(_) => self.hold.push(packet),
            Mode::Parked | Mode::Ended => {}
        }
    }

    /// Records that packets were buffered at `now`.
    pub fn note_buffered(&mut self, now: Instant) {
        self.open_since.get_or_insert(now);
    }

    /// Adds the running epoch's packets to those whose delay the next release reports.
    fn seal_arrivals(&mut self) {
        self.sealed_since = self.sealed_since.or(self.open_since.take());
    }

    /// Ends the paused guest's epoch and returns its disk writes. The `first` checkpoint also enables write buffering.
    pub(super) fn seal(&mut self, guest: &impl Vm, epoch: u64, first: bool) -> Arc<Writes> {
        self.hold.seal(epoch);
        self.seal_arrivals();
        let disks = guest.disks();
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
    pub(super) fn agent_may_send_more(&self) -> bool {
        self.hold
            .sealed()
            .iter()
            .any(|packet| agent_bytes(packet).is_some())
    }

    /// Starts the transaction of the sealed epoch. See [`InFlight`] for the parameters.
    pub(super) fn begin_transaction(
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
            written_at: None,
        });
    }

    /// Records the start time of a transaction that is sent in one burst.
    pub(super) fn record_burst(&mut self, began: Instant) {
        if let Some(in_flight) = &mut self.in_flight {
            in_flight.burst_from = Some(began);
        }
    }

    /// Records the stream offset at which the commit frame ends. Returns the size of the transaction.
    pub(super) fn record_commit(&mut self, end: u64) -> Option<u64> {
        let in_flight = self.in_flight.as_mut()?;
        in_flight.commit_ends_at = Some(end);
        Some(end - in_flight.begins_at)
    }

    /// How long the ack has been outstanding, and the current time. The timer starts once the `sent` bytes
    /// include the commit frame.
    pub fn ack_wait(&mut self, sent: u64, clock: &impl Clock) -> Option<(Duration, Instant)> {
        let in_flight = self.in_flight.as_mut()?;
        if !in_flight.may_be_delivered(sent) {
            return None;
        }
        let now = clock.now();
        let written_at = *in_flight.written_at.get_or_insert(now);
        Some((now.saturating_duration_since(written_at), now))
    }
}

impl<P: Ports> Primary<P> {
    /// Validates an ack and starts the release of its epoch.
    pub(in crate::role::primary) fn handle_ack(
        &mut self,
        engine: &mut Engine<P>,
        header: &Header,
    ) -> Result<(), LinkError> {
        let out_of_turn = LinkError::UnexpectedFrame {
            found: FrameKind::Ack,
            state: "no matching transaction is in flight",
        };
        let Some(in_flight) = &self.output.in_flight else {
            return Err(out_of_turn);
        };
        let Some(permit) = Acked::from_frame(header, in_flight.awaited) else {
            return Err(out_of_turn);
        };
        // Include bytes buffered in the transport, because their send time is unknown.
        let written = self
            .peer
            .link()
            .map_or(0, |link| link.outgoing.bytes_written());
        if !in_flight.may_be_delivered(written) {
            return Err(LinkError::UnexpectedFrame {
                found: FrameKind::Ack,
                state: "the transaction has not been fully sent",
            });
        }
        let acked_at = engine.now();
        self.epoch = permit.epoch();
        let last = in_flight.last;
        self.start_write_back(engine, permit, last);
        if let Some(in_flight) = self.output.in_flight.take() {
            // Do this after the release, so that it does not delay the output.
            self.update_estimates(engine, &in_flight, acked_at);
        }
        self.capture.captured.clear();
        if let Some(link) = self.peer.link_mut()
            && !link.confirmed
        {
            link.confirmed = true;
            self.publish_status(engine);
        }
        Ok(())
    }

    /// Starts writing back an acknowledged epoch.
    fn start_write_back(&mut self, engine: &mut Engine<P>, permit: Acked, last: bool) {
        self.guest.disks().settle(&permit);
        let is_released = engine.tuning.flush == Flush::Memory;
        if is_released {
            self.release_acked(engine, &permit);
        }
        self.output.write_back = Some(WriteBack {
            permit,
            last,
            is_released,
        });
        self.release_if_durable(engine);
    }

    /// Handles the secondary's confirmation that `epoch` is durable on its disks.
    pub(in crate::role::primary) fn handle_disk_stored(
        &mut self,
        engine: &mut Engine<P>,
        epoch: u64,
    ) {
        if matches!(self.output.peer_disks, PeerDisks::Awaited(awaited) if awaited <= epoch) {
            self.output.peer_disks = PeerDisks::UpToDate;
        }
        self.release_if_durable(engine);
    }

    /// Releases the output whose disk writes have become durable.
    pub(in crate::role::primary) fn release_if_durable(&mut self, engine: &mut Engine<P>) {
        if !self.guest.disks().is_settled() && !is_injected(Fault::ReleaseBeforeStored) {
            return;
        }
        let is_stored = !matches!(self.output.peer_disks, PeerDisks::Awaited(_));
        if let Some(stored) = self.output.write_back.take_if(|_| is_stored) {
            if self.output.peer_disks == PeerDisks::UpToDate
                || is_injected(Fault::ClearBitmapWithoutPeer)
            {
                self.guest.disks().mark_clean();
            }
            if !stored.is_released {
                self.release_acked(engine, &stored.permit);
            }
            // A replica that is still being built does not have this checkpoint.
            self.last_acked = stored.last && self.initial_sync.is_none();
        }
        if let Mode::EnteringSolo(permit) = &self.output.mode {
            engine.egress.release_all(permit, &mut self.output.hold);
            self.output.seal_arrivals();
            self.record_output_delay(engine);
            let settled = std::mem::replace(&mut self.output.mode, Mode::Replicated);
            if let Mode::EnteringSolo(permit) = settled {
                self.output.mode = Mode::Solo(permit);
            }
            self.finish_shutdown_if_solo(engine);
        }
    }

    fn release_acked(&mut self, engine: &mut Engine<P>, permit: &Acked) {
        engine.egress.release_epoch(permit, &mut self.output.hold);
        self.policy.released();
        self.record_output_delay(engine);
    }

    fn record_output_delay(&mut self, engine: &mut Engine<P>) {
        if let Some(since) = self.output.sealed_since.take() {
            let delay = engine.now().saturating_duration_since(since);
            engine.statistics.record_output_delay(delay);
        }
    }

    /// Rolls back the transaction in flight: its pages and output join the next epoch (I5). A primary that was solo
    /// returns to solo mode if the secondary cannot have received the commit frame.
    pub(in crate::role::primary) fn fail_in_flight(&mut self, engine: &mut Engine<P>, sent: u64) {
        let Some(in_flight) = self.output.in_flight.take() else {
            return;
        };
        self.capture.roll_back();
        self.output.hold.unseal();
        self.guest.disks().unseal();
        self.policy.unsealed(engine.now());
        let may_be_delivered =
            in_flight.may_be_delivered(sent) && !is_injected(Fault::SoloAlthoughSent);
        if let Some(permit) = in_flight.fallback
            && !may_be_delivered
        {
            self.switch_to_solo(engine, permit);
        }
    }

    /// Changes to solo mode. Buffered packets are released once the buffered disk writes are durable.
    pub(in crate::role::primary) fn switch_to_solo(
        &mut self,
        engine: &mut Engine<P>,
        permit: Solo,
    ) {
        self.guest.disks().enable_write_through(&permit);
        self.output.forget_peer_disks();
        self.output.mode = Mode::EnteringSolo(permit);
        self.release_if_durable(engine);
    }
}
