//! Encodes a captured checkpoint as the frames of one transaction and sends them.

use super::encoding::since;
use crate::control::messages::PausedFor;
use crate::fault::{Fault, is_injected};
use crate::guest::Devices;
use crate::link::LinkError;
use crate::release::Awaited;
use crate::role::primary::{Engine, Fatal, PeerLink, Ports, Primary};
use crate::wire::{CapturedRun, TransactionHeader};

/// Queued bytes of an unfinished transaction that are worth a write of their own. Each write costs a system call, a TLS record
/// and a wake-up of the secondary.
const EARLY_WRITE_MIN_BYTES: usize = 4 << 10;

/// Total number of pages in `runs`.
pub fn pages_in(runs: &[CapturedRun]) -> usize {
    runs.iter().map(|run| run.pages as usize).sum()
}

impl<P: Ports> Primary<P> {
    /// Selects the codec and allocates the encoder's buffers before the guest is paused.
    pub(super) fn prepare_sending(&mut self, engine: &Engine<P>) {
        self.take_sample();
        let codec = self.capture.costs.chooser.codec();
        if let Some(link) = self.peer.sender() {
            link.encoder().set_codec(codec);
        }
        self.reserve_parts(engine);
    }

    /// Reserves the memory needed to encode one chunk of pages with the current codec.
    pub(in crate::role::primary) fn reserve_parts(&mut self, engine: &Engine<P>) {
        if let Some(link) = self.peer.sender() {
            let pages = engine.sizes.initial_sync_chunk_pages;
            link.encoder().reserve_pages(pages);
        }
    }

    /// Sends the pages that do not fit in the staging area while the guest is paused, which also limits its dirty rate.
    /// Sends small chunks that fit in the reserved buffers. Returns the first unsent page, or `None` if all pages fit.
    pub(super) fn send_excess(
        &mut self,
        engine: &Engine<P>,
        awaited: Awaited,
        opening: &TransactionHeader,
    ) -> Result<Option<usize>, LinkError> {
        let mut excess =
            (self.capture.captured.count()).saturating_sub(self.capture.staging.pages());
        if excess == 0 {
            return Ok(None);
        }
        // On a slow link this pause is long, and the event loop publishes no status meanwhile.
        (engine.shared_status).update(|status| status.paused_for = Some(PausedFor::Epoch));
        // These pages are no longer staged when the ack arrives, so their delta bases cannot be updated.
        if !is_injected(Fault::KeepBasesOfParts) {
            self.capture.delta_cache.forget();
        }
        self.encode_begin(awaited, opening);
        let mut from = 0;
        while excess > 0
            && let Some(next) = self.capture.stage_captured(
                &mut self.guest,
                from,
                excess.min(engine.sizes.initial_sync_chunk_pages),
            )
        {
            self.encode_pages();
            self.flush_link_now(engine)?;
            excess -= pages_in(self.capture.staging.runs());
            from = next;
        }
        Ok(Some(from))
    }

    pub(super) fn encode_begin(&mut self, awaited: Awaited, opening: &TransactionHeader) {
        if let Some(link) = self.peer.sender() {
            link.encoder()
                .begin(awaited.generation, awaited.epoch, opening);
        }
    }

    /// Sends the staged pages while QEMU is resuming the guest. `all` means that none were sent during the pause.
    pub(super) fn send_pages(&mut self, engine: &Engine<P>, all: bool) {
        self.encode_pages();
        if let Some(link) = self.peer.sender() {
            link.encoder().end_pages();
        }
        let began = engine.now();
        let written =
            |link: Option<&PeerLink<P>>| link.map_or(0, |link| link.outgoing.bytes_written());
        let before = written(self.peer.link());
        self.flush_early();
        let bytes = written(self.peer.link()).saturating_sub(before);
        self.capture
            .costs
            .written(bytes, since(began, engine.now()));
        if all {
            self.output.record_burst(began);
        }
    }

    /// Sends the queued frames before a wait for QEMU, unless they are small enough to join the next write.
    pub(super) fn flush_early(&mut self) {
        let queued = (self.peer.link()).map_or(0, |link| link.outgoing.pending_bytes());
        if queued >= EARLY_WRITE_MIN_BYTES {
            self.flush_link();
        }
    }

    pub(super) fn encode_state(&mut self) -> Result<(), Fatal> {
        let state = self.capture.read_device_state(&mut self.guest)?;
        if let Some(link) = self.peer.sender() {
            let mut encoder = link.encoder();
            encoder.device_state(
                self.capture.staging.body(),
                state,
                self.capture.delta_cache.device_state(),
            );
            if let Some(in_flight) = self.output.in_flight() {
                encoder.disk_writes(in_flight.writes());
            }
            encoder.outputs(self.output.buffer().sealed().iter());
        }
        Ok(())
    }

    /// Encodes the commit frame. The secondary ignores a transaction without it.
    pub(super) fn encode_commit(&mut self, engine: &mut Engine<P>) -> Result<(), Fatal> {
        // End of file does not prove that the device state is complete: QEMU may have died while writing it.
        if !is_injected(Fault::CommitUnconfirmed) {
            self.guest.confirm_state()?;
        }
        if let Some(link) = self.peer.sender() {
            link.encoder().commit();
            let end = link.outgoing.bytes_encoded();
            if let Some(bytes) = self.output.record_commit(end) {
                engine.statistics.record_transaction(bytes);
            }
        }
        Ok(())
    }
}
