//! Measures the costs of checkpoints, and selects the codec. The estimates and the delta cache are updated after the ack, so
//! that they do not delay output.

use std::time::{Duration, Instant};

use super::Checkpoints;
use crate::checkpoint::{
    Compression, DrainRate, EncodingSelector, LinkRate, NewPages, Transfer,
    UNKNOWN_LINK_NS_PER_BYTE,
};
use crate::limits::{PAGE_BYTES, SLOW_ACK};
use crate::link::Link;
use crate::role::primary::output_commit::InFlight;
use crate::role::primary::{Engine, Ports};
use crate::support::fault::{Fault, is_injected};

/// The encoding of one checkpoint.
#[derive(Debug, Clone, Copy, Default)]
pub struct Encoded {
    pub new_pages: NewPages,
    /// The size of the pages on the link.
    pub bytes: u64,
    /// The size of the disk writes on the link.
    pub disk_bytes: u64,
    /// The early writes that still waited for the link when the transaction began.
    pub early_bytes: u64,
    /// The pages and written blocks that were sent as references.
    pub references: usize,
    /// The time for the pages.
    pub time: Duration,
    /// The part of `time` that encrypted the bytes and wrote them to the socket.
    pub writing: Duration,
    /// The start of `time`, plus the part of it that did not write.
    pub sending_from: Option<Instant>,
}

impl Encoded {
    /// Divides the time until the ack of a transaction of `bytes`. `sending` excludes the encoding.
    #[expect(clippy::cast_precision_loss, reason = "far below 2^52")]
    fn transfer(&self, bytes: u64, sending: Duration, round_trip: Duration) -> Transfer {
        let NewPages {
            count,
            cost,
            total_cost,
            ..
        } = self.new_pages;
        let other_bytes = (bytes.saturating_sub(self.bytes) + self.early_bytes) as f64;
        let whole = sending + self.time.saturating_sub(self.writing);
        let time_for = |cost: f64| {
            (whole.saturating_sub(round_trip))
                .mul_f64(cost / (total_cost as f64 + other_bytes).max(1.0))
        };
        let new = time_for(cost as f64);
        Transfer {
            new_pages: u32::try_from(count).unwrap_or(u32::MAX),
            new,
            fixed: whole.saturating_sub(new),
            encoding: self.time,
            disk: (self.disk_bytes > 0)
                .then(|| time_for((self.disk_bytes + self.early_bytes) as f64)),
        }
    }
}

/// Cost estimates for checkpoint encoding.
#[derive(Debug)]
pub struct EncodingCosts {
    pub chooser: EncodingSelector,
    pub link: LinkRate,
    /// Local cost per byte written, for copying and encryption. The peer pays a similar cost.
    writing: DrainRate,
    /// The number of consecutive acks that took at least [`SLOW_ACK`].
    pub slow_acks: u32,
    /// The last checkpoint.
    pub encoded: Encoded,
    /// The time on the link for the disk writes of the last acknowledged checkpoint.
    pub disk_transfer: Duration,
}

impl EncodingCosts {
    pub fn new(compression: Compression) -> Self {
        Self {
            chooser: EncodingSelector::new(compression),
            link: LinkRate::with_prior(UNKNOWN_LINK_NS_PER_BYTE),
            writing: DrainRate::default(),
            slow_acks: 0,
            encoded: Encoded::default(),
            disk_transfer: Duration::ZERO,
        }
    }

    /// Records that writing `bytes` of page data took `time`.
    pub fn written(&mut self, bytes: u64, time: Duration) {
        if bytes > 0 {
            self.writing.drained(bytes, nanoseconds(time));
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
}

impl<P: Ports> Checkpoints<'_, P> {
    /// Updates the cost estimates after an ack.
    pub(super) fn update_estimates(
        &mut self,
        engine: &Engine<P>,
        in_flight: &InFlight,
        acked_at: Instant,
    ) {
        let encoded = self.capture.costs.encoded;
        // The secondary's work on references would look like a slow link.
        let is_mostly_data =
            |(bytes, _): &(u64, _)| *bytes >= (encoded.references * PAGE_BYTES) as u64;
        if let Some((bytes, burst_from)) = in_flight.whole_burst().filter(is_mostly_data) {
            let bytes = bytes + encoded.early_bytes;
            (self.capture.costs).acked(bytes, since(burst_from, acked_at));
            let sending = acked_at.saturating_duration_since(burst_from);
            self.peer.delay.note_burst(bytes, sending);
        }
        // A checkpoint that exceeded the staging area counts too. Otherwise nothing would make the next one smaller.

        let burst = in_flight.whole_burst();
        let after_pause = (encoded.sending_from).map(|at| (encoded.bytes + encoded.disk_bytes, at));
        if let Some((bytes, from)) = burst.or(after_pause) {
            let sending = acked_at.saturating_duration_since(from);
            // A small checkpoint saves the system call.
            let link = self.peer.link().filter(|_| {
                encoded.new_pages.count >= engine.sizes.scattered_pages || encoded.disk_bytes > 0
            });
            let round_trip =
                (link.and_then(Link::tcp_info)).map_or(Duration::ZERO, |info| info.min_rtt);
            let transfer = encoded.transfer(bytes, sending, round_trip);
            self.capture.costs.disk_transfer = transfer.disk.unwrap_or_default();
            self.guest.policy.record_transfer(transfer);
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
        self.capture.encoder.update_cache(&self.capture.staging);
    }
}

/// Elapsed time in nanoseconds.
pub fn since(began: Instant, ended: Instant) -> u64 {
    nanoseconds(ended.saturating_duration_since(began))
}

pub(super) fn nanoseconds(span: Duration) -> u64 {
    u64::try_from(span.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_writes_get_their_share_of_the_transfer_without_the_round_trip() {
        let ms = Duration::from_millis;
        let disk_time = |disk_bytes: u64| {
            let encoded = Encoded {
                new_pages: NewPages {
                    total_cost: 1000,
                    ..NewPages::default()
                },
                bytes: 1000,
                disk_bytes,
                ..Encoded::default()
            };
            encoded.transfer(1000 + disk_bytes, ms(140), ms(100)).disk
        };
        assert_eq!([disk_time(0), disk_time(3000)], [None, Some(ms(30))]);
    }
}
