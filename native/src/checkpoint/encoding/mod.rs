//! Selects whole pages or deltas, and a compression codec, from measured costs. The caller supplies all timings.
//!
//! The cost of a page is its encoding time plus its transfer time. The transfer time comes from [`LinkRate`] or, during an
//! initial sync, from [`DrainRate`]. The active encoding is measured in use. Alternatives are probed periodically. A codec
//! is probed off the critical path, on a sample of an acknowledged epoch. Deltas are probed by enabling them for one epoch.

mod average;
mod link_rate;

use average::Average;
use serde::{Deserialize, Serialize};

pub use link_rate::{DrainRate, LinkRate};

use super::tuning::Compression;
use crate::limits::PAGE_BYTES;
use crate::wire::Codec;

/// Hysteresis against noise: switch only if an alternative costs less than this fraction of the current encoding.
const SWITCH_THRESHOLD: f64 = 0.85;
/// Number of epochs between probes.
const EPOCHS_BETWEEN_PROBES: u32 = 256;
/// Assume 10 Gbit/s until the link is measured, which avoids needless compression.
pub const UNKNOWN_LINK_NS_PER_BYTE: f64 = 0.8;
/// Initial estimates of the encoding time per page. A whole page needs an xxh3 of 4 KiB. A delta adds a comparison and a
/// copy.
const UNKNOWN_WHOLE_NS: f64 = 400.0;
const UNKNOWN_DELTA_NS: f64 = 1000.0;

/// How an epoch is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Encoding {
    /// Whether to send deltas for pages with a known base.
    pub changes: bool,
    /// The compression codec, if any.
    pub codec: Option<Codec>,
}

impl Encoding {
    /// The name reported in the status.
    pub fn shown(self) -> EncodingName {
        match (self.codec, self.changes) {
            (Some(Codec::Lz4), _) => EncodingName::Lz4,
            (Some(Codec::Zstd), _) => EncodingName::Zstd,
            (None, true) => EncodingName::Delta,
            (None, false) => EncodingName::Raw,
        }
    }
}

/// The checkpoint encoding as reported in the status.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum EncodingName {
    /// Whole pages.
    Raw,
    /// Page deltas.
    Delta,
    /// Compressed with LZ4.
    Lz4,
    /// Compressed with Zstandard.
    Zstd,
}

/// Measured encoding time and encoded size per page.
#[derive(Debug, Clone, Copy, Default)]
struct PageCost {
    ns: Average,
    bytes: Average,
}

/// Measured compression ratio, and compression plus decompression time per input byte.
#[derive(Debug, Clone, Copy, Default)]
struct CodecCost {
    ns: Average,
    ratio: Average,
}

/// Collects cost measurements and selects the cheapest encoding.
#[derive(Debug, Clone)]
pub struct EncodingSelector {
    compression: Compression,
    deltas_allowed: bool,
    whole: PageCost,
    changed: PageCost,
    cache_update_ns: Average,
    codecs: [CodecCost; Codec::ALL.len()],
    link_ns: Option<f64>,
    settled: Encoding,
    epochs: u32,
}

impl EncodingSelector {
    /// Creates a selector for checkpoints, which can use deltas.
    pub fn for_epochs(compression: Compression) -> Self {
        Self::new(compression, true)
    }

    /// Creates a selector for an initial sync, which has no delta bases.
    pub fn for_initial_sync(compression: Compression) -> Self {
        Self::new(compression, false)
    }

    fn new(compression: Compression, deltas_allowed: bool) -> Self {
        let codec = match compression {
            Compression::Off | Compression::Auto => None,
            Compression::Lz4 => Some(Codec::Lz4),
            Compression::Zstd => Some(Codec::Zstd),
        };
        Self {
            compression,
            deltas_allowed,
            whole: PageCost::default(),
            changed: PageCost::default(),
            cache_update_ns: Average::default(),
            codecs: [CodecCost::default(); Codec::ALL.len()],
            link_ns: None,
            settled: Encoding {
                changes: deltas_allowed,
                codec,
            },
            epochs: 0,
        }
    }

    /// Applies a new compression setting.
    pub fn set_compression(&mut self, compression: Compression) {
        if compression != self.compression {
            let requested = Self::new(compression, self.deltas_allowed);
            (self.compression, self.settled) = (compression, requested.settled);
        }
    }

    /// Returns the encoding for the next epoch. Periodically enables deltas for one epoch to measure them.
    pub fn next(&self) -> Encoding {
        let is_probe = self.deltas_allowed && self.epochs.is_multiple_of(EPOCHS_BETWEEN_PROBES);
        Encoding {
            changes: self.settled.changes || is_probe,
            ..self.settled
        }
    }

    /// The selected encoding, ignoring probes.
    pub fn settled(&self) -> Encoding {
        self.settled
    }

    /// The codec to probe in the next epoch, if a probe is due.
    pub fn codec_to_probe(&self) -> Option<Codec> {
        let (turn, rest) = (
            self.epochs / EPOCHS_BETWEEN_PROBES,
            self.epochs % EPOCHS_BETWEEN_PROBES,
        );
        // Probe every codec at the start, then one per interval.
        let early = usize::try_from(self.epochs).unwrap_or(usize::MAX);
        let due = if early < Codec::ALL.len() {
            Some(early)
        } else {
            (rest == 1).then_some(turn as usize % Codec::ALL.len())
        };
        due.filter(|_| self.compression == Compression::Auto)
            .map(|index| Codec::ALL[index])
    }

    /// Records that encoding `pages` pages took `ns` and produced `plain_bytes` before compression.
    pub fn encoded(&mut self, encoding: Encoding, pages: u64, plain_bytes: u64, ns: u64) {
        if pages == 0 {
            return;
        }
        let cost = if encoding.changes {
            &mut self.changed
        } else {
            &mut self.whole
        };
        cost.bytes.add(ratio(plain_bytes, pages));
        // With a codec, `ns` includes the compression time, which cannot be separated.
        if encoding.codec.is_none() {
            cost.ns.add_time(ratio(ns, pages));
        }
    }

    /// Records that adding `pages` pages to the delta cache took `ns`.
    pub fn record_cache_update(&mut self, pages: u64, ns: u64) {
        if pages > 0 {
            self.cache_update_ns.add_time(ratio(ns, pages));
        }
    }

    /// Records a codec probe. `ns` covers both compression and decompression.
    pub fn record_probe(&mut self, codec: Codec, plain_bytes: u64, compressed_bytes: u64, ns: u64) {
        if plain_bytes > 0 {
            let cost = &mut self.codecs[index(codec)];
            cost.ns.add_time(ratio(ns, plain_bytes));
            cost.ratio.add(ratio(compressed_bytes, plain_bytes));
        }
    }

    /// Sets the link's transfer time, in nanoseconds per byte.
    pub fn link(&mut self, ns_per_byte: f64) {
        self.link_ns = Some(ns_per_byte);
    }

    /// Ends an epoch. Switches to the cheapest encoding if it beats the hysteresis threshold.
    pub fn settle(&mut self) {
        self.epochs = self.epochs.wrapping_add(1);
        let cheapest = self
            .possible()
            .min_by(|a, b| self.cost(*a).total_cmp(&self.cost(*b)));
        if let Some(cheapest) = cheapest
            && self.cost(cheapest) < self.cost(self.settled) * SWITCH_THRESHOLD
        {
            self.settled = cheapest;
        }
    }

    /// Estimates the cost of one page, in nanoseconds.
    fn cost(&self, encoding: Encoding) -> f64 {
        let (encode_ns, bytes) = if encoding.changes {
            // Count the delta cache update, because a busy host cannot finish it before the next epoch.
            let cache_update = self.cache_update_ns.or(UNKNOWN_DELTA_NS - UNKNOWN_WHOLE_NS);
            let ns = self.changed.ns.or(UNKNOWN_WHOLE_NS) + cache_update;
            (ns, self.changed.bytes.or(0.0))
        } else {
            #[expect(clippy::cast_precision_loss, reason = "4096")]
            let page = PAGE_BYTES as f64;
            let ns = self.whole.ns.or(UNKNOWN_WHOLE_NS);
            (ns, self.whole.bytes.or(page))
        };
        encode_ns + bytes * self.cost_of_byte(encoding.codec)
    }

    fn cost_of_byte(&self, codec: Option<Codec>) -> f64 {
        let link = self.link_ns.unwrap_or(UNKNOWN_LINK_NS_PER_BYTE);
        match codec.map(|codec| self.codecs[index(codec)]) {
            None => link,
            Some(cost) => cost.ns.or(0.0) + cost.ratio.or(1.0) * link,
        }
    }

    /// The encodings that the compression setting and the available measurements allow.
    fn possible(&self) -> impl Iterator<Item = Encoding> + use<> {
        let codecs: [Option<Option<Codec>>; 3] = match self.compression {
            Compression::Off => [Some(None), None, None],
            Compression::Lz4 => [Some(Some(Codec::Lz4)), None, None],
            Compression::Zstd => [Some(Some(Codec::Zstd)), None, None],
            Compression::Auto => {
                let known = |codec| {
                    let is_known = self.codecs[index(codec)].ns.is_known();
                    is_known.then_some(Some(codec))
                };
                [Some(None), known(Codec::Lz4), known(Codec::Zstd)]
            }
        };
        let deltas_allowed = self.deltas_allowed;
        codecs.into_iter().flatten().flat_map(move |codec| {
            [false, true]
                .into_iter()
                .filter(move |changes| deltas_allowed || !changes)
                .map(move |changes| Encoding { changes, codec })
        })
    }
}

fn index(codec: Codec) -> usize {
    match codec {
        Codec::Lz4 => 0,
        Codec::Zstd => 1,
    }
}

#[expect(clippy::cast_precision_loss, reason = "far below 2^52")]
fn ratio(of: u64, by: u64) -> f64 {
    of as f64 / by as f64
}

#[cfg(test)]
mod tests;
