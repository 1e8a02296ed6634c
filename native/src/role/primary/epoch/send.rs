//! Encodes a captured checkpoint as the frames of one transaction and sends them.
//!
//! The engine sends the pages as soon as QEMU may resume. Only the commit frame waits for proof that the device state is
//! complete. It does not wait for QEMU's reply, which is late on a shared CPU.

use std::ops::Range;
use std::time::{Duration, Instant};

use super::batches::flush_early;
use super::{Checkpoints, Pages};
use crate::disk::{DiskReplicas, Rest};
use crate::guest::{Devices, GuestError};
use crate::link::LinkError;
use crate::output_buffer::without_bulk_data;
use crate::release::Awaited;
use crate::role::primary::{Engine, Failure, Ports};
use crate::support::fault::{Fault, is_injected};
use crate::wire::TransactionHeader;

/// Interval between progress reports while a disk read is blocked.
const DISK_WAIT_REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// The engine encodes up to this many batches while QEMU is still resuming the guest.
const SHORT_MAX_BATCHES: usize = 3;

impl<P: Ports> Checkpoints<'_, P> {
    /// Selects the codec and allocates the encoder's buffers before the guest is paused.
    pub(super) fn prepare_sending(&mut self, engine: &Engine<P>) {
        let chooser = &self.capture.costs.chooser;
        if let Some(link) = self.peer.sender() {
            if chooser.codec_to_probe().is_some() {
                link.encoder().take_sample();
            }
            link.encoder().set_codec(chooser.codec());
            if self.capture.encoder.has_workers() {
                link.allow_sender_thread();
            }
        }
        self.reserve_parts(engine);
    }

    /// Reserves the memory needed to encode one chunk of pages with the current codec.
    pub fn reserve_parts(&mut self, engine: &Engine<P>) {
        if let Some(link) = self.peer.sender() {
            let pages = engine.sizes.initial_sync_chunk_pages;
            link.encoder().reserve_pages(pages);
        }
    }

    /// Sends the rest of a disk resync while the guest is paused, ahead of the first checkpoint.
    pub(super) fn send_remaining_disk_data(&mut self, engine: &Engine<P>) -> Result<(), LinkError> {
        let mut began = Instant::now();
        loop {
            let rest = self.guest.disks().rest(DISK_WAIT_REPORT_INTERVAL);
            match rest.map_err(LinkError::Copy)? {
                Rest::Batch(contents) => {
                    if let Some(link) = self.peer.sender() {
                        link.encoder().disk_copy(self.guest.generation(), &contents);
                    }
                    self.peer.flush_all(engine, self.capture.staged())?;
                    began = Instant::now();
                }
                // There is no replica to fail over to, so keep the guest paused until the disk responds.
                Rest::Awaited => engine.shared_status.beat_at_disks(began.elapsed()),
                Rest::Nothing => break,
            }
        }
        engine.shared_status.beat();
        self.guest.disks().end_sending();
        Ok(())
    }

    /// Stages `pages` of the paused guest. Those that do not fit in the staging area pass through `encode` and are sent first,
    /// which also limits the guest's dirty rate. They go in small chunks that fit in the reserved buffers.
    pub fn stage_all(
        &mut self,
        engine: &Engine<P>,
        pages: Pages,
        mut encode: impl FnMut(&mut Self),
    ) -> Result<(), LinkError> {
        let (mut excess, mut from) = (self.capture.excess(pages), 0);
        let chunk = engine.sizes.initial_sync_chunk_pages;
        while excess > 0
            && let Some(next) =
                (self.capture).stage(&mut self.guest.vm, pages, from, excess.min(chunk))
        {
            encode(self);
            self.peer.flush_all(engine, self.capture.staged())?;
            excess -= self.capture.staged_pages();
            from = next;
        }
        let limit = self.capture.staging.pages();
        self.capture.stage(&mut self.guest.vm, pages, from, limit);
        Ok(())
    }

    pub(super) fn encode_begin(&mut self, awaited: Awaited, opening: &TransactionHeader) {
        if let Some(link) = self.peer.sender() {
            link.encoder()
                .begin(awaited.generation, awaited.epoch, opening);
        }
    }

    /// Encodes the rest of the transaction after the pause. `all` means that no pages were sent during the pause.
    pub(super) fn send_staged(&mut self, engine: &mut Engine<P>, all: bool) -> Result<(), Failure> {
        self.request_last_reads(engine);
        let wait = self.wait_for_reads(engine);
        // QEMU must have finished its save before the engine can wait, or serve the guest between the batches.
        if self.capture.staged_pages() > SHORT_MAX_BATCHES * engine.sizes.batch_pages
            || wait.is_some()
        {
            let state = self.capture.staging.read_device_state(&mut self.guest.vm)?;
            self.confirm_state()?;
            self.send_pages(engine, all, true, wait)?;
            self.encode_state(engine, state);
        } else {
            self.send_pages(engine, all, false, None)?;
            let state = self.capture.staging.read_device_state(&mut self.guest.vm)?;
            self.encode_state(engine, state);
            flush_early(self.peer, self.capture.staged());
            self.confirm_state()?;
        }
        self.encode_commit(engine);
        Ok(())
    }

    pub fn flush(&mut self) {
        self.peer.flush(self.capture.staged());
    }

    fn encode_state(&mut self, engine: &Engine<P>, state: Range<usize>) {
        if let Some(link) = self.peer.sender() {
            link.encoder().device_state(
                self.capture.staging.body(),
                state,
                self.capture.encoder.cache().device_state(),
            );
        }
        self.encode_disk_writes();
        if let Some(link) = self.peer.sender() {
            let packets = self.output.buffer().sealed();
            // A powered-off guest retransmits nothing, and a switchover should not wait for a retransmission.
            if self.guest.lifecycle.is_halted() && !is_injected(Fault::OmitFinalOutput) {
                link.encoder().outputs(packets.iter());
            } else {
                (link.encoder()).outputs(without_bulk_data(packets, engine.sizes.bulk_bytes));
            }
        }
    }

    /// End of file does not prove that the device state is complete: QEMU may have died while writing it.
    fn confirm_state(&mut self) -> Result<(), GuestError> {
        if is_injected(Fault::CommitUnconfirmed) {
            return Ok(());
        }
        self.guest.vm.confirm_state()
    }

    /// Encodes the commit frame. The secondary ignores a transaction without it.
    fn encode_commit(&mut self, engine: &mut Engine<P>) {
        if let Some(link) = self.peer.sender() {
            link.encoder().commit();
            let end = link.outgoing.bytes_encoded();
            if let Some(bytes) = self.output.record_commit(end) {
                let early_bytes = std::mem::take(&mut self.capture.early_writes.sent_bytes);
                engine.statistics.record_transaction(bytes + early_bytes);
                engine.statistics.references.sent += self.capture.costs.encoded.references as u64;
                self.peer.delay.sent(bytes, engine.now());
            }
        }
    }
}
