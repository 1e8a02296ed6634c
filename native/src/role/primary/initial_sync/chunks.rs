//! Encodes and sends the chunks of an initial sync, and selects their codec.

use std::time::Instant;

use super::InitialSync;
use crate::checkpoint::{Compression, DrainRate, EncodingSelector};
use crate::role::primary::epoch::since;
use crate::role::primary::{Engine, Ports, Primary};
use crate::wire::Codec;

/// Cost estimates for the chunks of an initial sync.
#[derive(Debug)]
pub struct ChunkCosts {
    chooser: EncodingSelector,
    drain: DrainRate,
    /// Size and send time of the chunk in flight.
    sent: Option<(u64, Instant)>,
}

impl ChunkCosts {
    pub fn new(compression: Compression) -> Self {
        Self {
            chooser: EncodingSelector::new(compression),
            drain: DrainRate::default(),
            sent: None,
        }
    }

    /// Records that the send queue is empty.
    pub fn drained(&mut self, now: Instant) {
        if let Some((bytes, sent_at)) = self.sent.take() {
            self.drain.drained(bytes, since(sent_at, now));
            if let Some(ns_per_byte) = self.drain.ns_per_byte() {
                self.chooser.link(ns_per_byte);
            }
            self.chooser.settle();
        }
    }

    /// Measured transfer time per byte.
    pub fn ns_per_byte(&self) -> Option<f64> {
        self.drain.ns_per_byte()
    }
}

impl<P: Ports> Primary<P> {
    /// Sends the staged pages as one chunk of the initial sync.
    pub(super) fn send_chunk(&mut self, engine: &Engine<P>) {
        let (Some(InitialSync { chunks, .. }), Some(link)) =
            (&mut self.initial_sync, self.peer.sender())
        else {
            return;
        };
        let (codec, trial) = (chunks.chooser.codec(), chunks.chooser.codec_to_probe());
        let (body, runs) = (self.capture.staging().body(), self.capture.staging().runs());
        let before = link.outgoing.bytes_encoded();
        let mut encoder = link.encoder();
        encoder.set_codec(codec);
        if trial.is_some() {
            encoder.take_sample();
        }
        encoder.sync_pages(self.generation, self.output.acked_epoch() + 1, body, runs);
        chunks.sent = Some((link.outgoing.bytes_encoded() - before, engine.now()));
        self.flush_link();
        self.benchmark_codec(engine, trial);
    }

    /// Benchmarks a codec while the link is busy.
    fn benchmark_codec(&mut self, engine: &Engine<P>, trial: Option<Codec>) {
        if let (Some(codec), Some(initial_sync), Some(link)) =
            (trial, &mut self.initial_sync, self.peer.sender())
        {
            let began = engine.now();
            if let Some((plain, packed)) = link.encoder().probe_codec(codec) {
                let chooser = &mut initial_sync.chunks.chooser;
                chooser.record_probe(codec, plain, packed, since(began, engine.now()));
            }
        }
    }
}
