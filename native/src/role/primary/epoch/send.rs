//! Encodes a captured checkpoint as the frames of one transaction and sends them.

use super::encoding::since;
use crate::fault::{Fault, makes};
use crate::guest::Vm;
use crate::link::LinkError;
use crate::release::Awaited;
use crate::role::primary::{Engine, Fatal, PeerLink, Ports, Primary, ack_timeout};
use crate::wire::{CapturedRun, Opening};

/// Total number of pages in `runs`.
pub fn pages_in(runs: &[CapturedRun]) -> usize {
    runs.iter().map(|run| run.pages as usize).sum()
}

impl<P: Ports> Primary<P> {
    /// Selects the codec and allocates the encoder's buffers before the guest is paused.
    pub(super) fn prepare_sending(&mut self, engine: &Engine<P>) {
        self.take_sample();
        let codec = self.measured.chooser.next().codec;
        if let Some(link) = &mut self.link {
            link.encoder().pack_by(codec);
        }
        self.reserve_parts(engine);
    }

    /// Reserves the memory needed to encode one chunk of pages with the current codec.
    pub(in crate::role::primary) fn reserve_parts(&mut self, engine: &Engine<P>) {
        if let Some(link) = &mut self.link {
            let pages = engine.sizes.baseline_chunk_pages;
            link.encoder().reserve_pages(pages);
        }
    }

    /// Sends the pages that do not fit in the staging area while the guest is paused, which also limits its dirty rate.
    /// Sends small chunks that fit in the reserved buffers. Returns the first unsent page, or `None` if all pages fit.
    pub(super) fn send_excess(
        &mut self,
        engine: &Engine<P>,
        awaited: Awaited,
        opening: &Opening,
    ) -> Result<Option<usize>, LinkError> {
        let mut excess = (self.captured.count()).saturating_sub(self.staging.pages());
        if excess == 0 {
            return Ok(None);
        }
        // These pages are no longer staged when the ack arrives, so their delta bases cannot be updated.
        if !makes(Fault::KeepBasesOfParts) {
            self.shadow.forget();
        }
        self.encode_begin(awaited, opening);
        let mut from = 0;
        while excess > 0
            && let Some(next) = self.staging.copy(
                |offset, into| self.guest.capture(offset, into),
                &self.captured,
                from,
                excess.min(engine.sizes.baseline_chunk_pages),
            )
        {
            self.encode_pages(engine);
            self.flush_link_now(engine)?;
            excess -= pages_in(self.staging.runs());
            from = next;
        }
        Ok(Some(from))
    }

    /// Blocks until all queued data is written.
    pub(in crate::role::primary) fn flush_link_now(
        &mut self,
        engine: &Engine<P>,
    ) -> Result<(), LinkError> {
        let link = self.link.as_mut().ok_or(LinkError::Closed)?;
        let patience = self.patience.unheard(ack_timeout(engine));
        link.flush_all(self.staging.body(), patience, &engine.clock, || {
            engine.board.beat();
        })
    }

    pub(super) fn encode_begin(&mut self, awaited: Awaited, opening: &Opening) {
        if let Some(link) = &mut self.link {
            link.encoder()
                .begin(awaited.generation, awaited.epoch, opening);
        }
    }

    /// Sends the pages while QEMU is resuming the guest. `all` means that none were sent during the pause.
    pub(super) fn send_pages(&mut self, engine: &mut Engine<P>, all: bool) {
        let began = engine.now();
        let written = |link: &Option<PeerLink<P>>| {
            link.as_ref()
                .map_or(0, |link| link.outgoing.bytes_written())
        };
        let before = written(&self.link);
        self.flush_link(engine);
        let bytes = written(&self.link).saturating_sub(before);
        self.measured.written(bytes, since(began, engine.now()));
        if all && let Some(in_flight) = &mut self.in_flight {
            in_flight.burst_from = Some(began);
        }
    }

    pub(super) fn encode_state(&mut self) -> Result<(), Fatal> {
        let state = self.staging.read_device_state(&mut self.guest)?;
        if let Some(link) = &mut self.link {
            let mut encoder = link.encoder();
            encoder.device_state(self.staging.body(), state, self.shadow.device_state());
            if let Some(in_flight) = &self.in_flight {
                encoder.disk_writes(&in_flight.writes);
            }
            encoder.outputs(self.hold.sealed().iter());
        }
        Ok(())
    }

    /// Encodes the commit frame. The secondary ignores a transaction without it.
    pub(super) fn encode_commit(&mut self, engine: &mut Engine<P>) -> Result<(), Fatal> {
        // End of file does not prove that the device state is complete: QEMU may have died while writing it.
        if !makes(Fault::CommitUnconfirmed) {
            self.guest.confirm_state()?;
        }
        if let Some(link) = &mut self.link {
            link.encoder().commit();
            let end = link.outgoing.bytes_encoded();
            if let Some(in_flight) = &mut self.in_flight {
                engine
                    .statistics
                    .record_transaction(end - in_flight.begins_at);
                in_flight.commit_ends_at = Some(end);
            }
        }
        Ok(())
    }
}
