//! Encodes and sends the chunks of an initial sync, and selects their codec.

use std::time::Instant;

use super::InitialSync;
use crate::checkpoint::{Compression, EncodingSelector, LinkRate};
use crate::role::primary::epoch::since;
use crate::role::primary::{Checkpoints, Engine, Ports};

/// Cost estimates for the chunks of an initial sync.
#[derive(Debug)]
pub struct ChunkCosts {
    chooser: EncodingSelector,
    /// Size and send time of the chunk in flight.
    sent: Option<(u64, Instant)>,
}

impl ChunkCosts {
    pub fn new(compression: Compression) -> Self {
        Self {
            chooser: EncodingSelector::new(compression),
            sent: None,
        }
    }

    /// Records that the send queue is empty.
    pub fn drained(&mut self, link: &mut LinkRate, now: Instant) {
        if let Some((bytes, sent_at)) = self.sent.take() {
            link.drained(bytes, since(sent_at, now));
            self.chooser.link(link.ns_per_byte());
            self.chooser.settle();
        }
    }
}

impl InitialSync {
    /// Sends the staged pages as one chunk of the initial sync. Returns its size.
    pub(super) fn send_chunk<P: Ports>(
        &mut self,
        engine: &Engine<P>,
        parts: &mut Checkpoints<P>,
    ) -> u64 {
        let (before, trial) = (
            parts.peer.bytes_encoded(),
            self.chunks.chooser.codec_to_probe(),
        );
        if let Some(link) = parts.peer.sender() {
            link.encoder().set_codec(self.chunks.chooser.codec());
            if trial.is_some() {
                link.encoder().take_sample();
            }
        }
        self.encode_pages(parts);
        let bytes = parts.peer.bytes_encoded() - before;
        self.chunks.sent = Some((bytes, engine.now()));
        parts.flush();
        // Benchmark the codec while the link is busy.
        if let (Some(codec), Some(link)) = (trial, parts.peer.sender()) {
            let began = engine.now();
            if let Some((plain, packed)) = link.encoder().probe_codec(codec) {
                let chooser = &mut self.chunks.chooser;
                chooser.record_probe(codec, plain, packed, since(began, engine.now()));
            }
        }
        bytes
    }

    /// Encodes the staged pages.
    pub(super) fn encode_pages<P: Ports>(&mut self, parts: &mut Checkpoints<P>) {
        self.sent_pages += parts.capture.staged_pages() as u64;
        let (generation, epoch) = (parts.guest.generation(), parts.output.acked_epoch() + 1);
        if let Some(link) = parts.peer.sender() {
            let staging = parts.capture.staging();
            (link.encoder()).sync_pages(generation, epoch, staging.body(), staging.runs());
        }
    }
}
