//! Encodes pages and selects the codec from measured costs. The estimates and the delta cache are updated after the ack, so
//! that they do not delay output.

use std::time::{Duration, Instant};

use super::Checkpoints;
use crate::checkpoint::{
    Compression, DrainRate, EncodingSelector, LinkRate, UNKNOWN_LINK_NS_PER_BYTE,
};
use crate::fault::{Fault, is_injected};
use crate::limits::SLOW_ACK;
use crate::role::primary::output_commit::InFlight;
use crate::role::primary::{Engine, Ports};

/// Cost estimates for checkpoint encoding.
#[derive(Debug)]
pub struct EncodingCosts {
    pub chooser: EncodingSelector,
    link: LinkRate,
    /// Local cost per byte written, for copying and encryption. The peer pays a similar cost.
    writing: DrainRate,
    /// The number of consecutive acks that took at least [`SLOW_ACK`].
    pub slow_acks: u32,
}

impl EncodingCosts {
    pub fn new(compression: Compression) -> Self {
        Self {
            chooser: EncodingSelector::new(compression),
            link: LinkRate::with_prior(UNKNOWN_LINK_NS_PER_BYTE),
            writing: DrainRate::default(),
            slow_acks: 0,
        }
    }

    /// Records that writing `bytes` of page data took `ns` nanoseconds.
    pub fn written(&mut self, bytes: u64, ns: u64) {
        if bytes > 0 {
            self.writing.drained(bytes, ns);
        }
    }

    /// Records that a transaction of `bytes` was acknowledged `ns` after it was sent.
    #[expect(clippy::cast_precision_loss, reason = "far below 2^52")]
    fn acked(&mut self, bytes: u64, ns: u64) {
        self.link.acked(bytes, ns);
        let latency_ns = ns as f64 - bytes as f64 * self.link.ns_per_byte();
        let is_slow = latency_ns >= SLOW_ACK.as_nanos() as f64;
        self.slow_acks = if is_slow {
            self.slow_acks.saturating_add(1)
        } else {
            0
        };
    }

    /// Marginal cost of a byte. On a fast link, the local write cost dominates.
    fn ns_per_byte(&self) -> f64 {
        let writing = self.writing.ns_per_byte().unwrap_or(0.0);
        self.link.ns_per_byte().max(writing)
    }

    /// Restarts the link estimate, after a reconnection or with the rate measured by an initial sync.
    pub fn reset_link_rate(&mut self, ns_per_byte: Option<f64>) {
        self.link = LinkRate::with_prior(ns_per_byte.unwrap_or(self.link.ns_per_byte()));
    }
}

impl<P: Ports> Checkpoints<'_, P> {
    /// Encodes the staged pages for the current transaction, as deltas where the cache has a base.
    pub(super) fn encode_pages(&mut self) {
        let (staging, delta_cache) = (&self.capture.staging, &self.capture.delta_cache);
        if let Some(link) = self.peer.sender() {
            link.encoder()
                .pages(staging.body(), staging.runs(), |page| {
                    delta_cache.base(page)
                });
        }
    }

    /// Updates the cost estimates after an ack.
    pub(super) fn update_estimates(
        &mut self,
        engine: &Engine<P>,
        in_flight: &InFlight,
        acked_at: Instant,
    ) {
        if let Some((bytes, burst_from)) = in_flight.whole_burst() {
            (self.capture.costs).acked(bytes, since(burst_from, acked_at));
            (self.peer.delay).note_burst(bytes, acked_at.saturating_duration_since(burst_from));
        }
        self.guest
            .policy
            .set_distant(self.capture.costs.slow_acks >= engine.sizes.distant_acks);
        let ns_per_byte = self.capture.costs.ns_per_byte();
        let chooser = &mut self.capture.costs.chooser;
        chooser.link(ns_per_byte);
        if let (Some(codec), Some(link)) = (chooser.codec_to_probe(), self.peer.sender()) {
            let began = engine.now();
            if let Some((plain, packed)) = link.encoder().probe_codec(codec) {
                chooser.record_probe(codec, plain, packed, since(began, engine.now()));
            }
        }
        let before = chooser.name();
        chooser.settle();
        let encoding = chooser.name();
        if encoding != before {
            tracing::debug!(?encoding, ns_per_byte, "encoding");
            engine
                .shared_status
                .update(|status| status.encoding = Some(encoding));
        }
    }

    /// Makes the staged checkpoint the base for deltas. The secondary applies it before any later one on this link.
    pub(super) fn store_delta_bases(&mut self) {
        if is_injected(Fault::StaleBase) && !self.output.acked_epoch().is_multiple_of(3) {
            return;
        }
        let (staging, delta_cache) = (&self.capture.staging, &mut self.capture.delta_cache);
        delta_cache.note(staging.body(), staging.runs());
        delta_cache.store_device_state(staging.device_state());
    }
}

/// Elapsed time in nanoseconds.
pub fn since(began: Instant, ended: Instant) -> u64 {
    let span: Duration = ended.saturating_duration_since(began);
    u64::try_from(span.as_nanos()).unwrap_or(u64::MAX)
}
