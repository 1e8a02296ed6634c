//! Selects a compression codec from measured costs. The caller supplies all timings.
//!
//! The cost of a byte is its compression time plus the transfer time of the result. The transfer time comes from [`LinkRate`].
//! Each codec is probed periodically, off the critical path, on a sample of an acknowledged epoch.

mod average;
mod link_rate;

use average::Average;
use serde::{Deserialize, Serialize};

pub use link_rate::{DrainRate, LinkRate};

use super::tuning::Compression;
use crate::wire::Codec;

/// Hysteresis against noise: switch only if an alternative costs less than this fraction of the current codec.
const SWITCH_THRESHOLD: f64 = 0.85;
/// Number of epochs between probes.
const EPOCHS_BETWEEN_PROBES: u32 = 256;
/// Assume 10 Gbit/s until the link is measured, which avoids needless compression.
pub const UNKNOWN_LINK_NS_PER_BYTE: f64 = 0.8;

/// The checkpoint encoding as reported in the status.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum EncodingName {
    /// Page deltas without compression.
    Delta,
    /// Compressed with LZ4.
    Lz4,
    /// Compressed with Zstandard.
    Zstd,
}

/// Measured compression ratio, and compression plus decompression time per input byte.
#[derive(Debug, Clone, Copy, Default)]
struct CodecCost {
    ns: Average,
    ratio: Average,
}

/// Collects cost measurements and selects the cheapest codec.
#[derive(Debug, Clone)]
pub struct EncodingSelector {
    compression: Compression,
    codecs: [CodecCost; Codec::ALL.len()],
    link_ns: f64,
    codec: Option<Codec>,
    epochs: u32,
}

impl EncodingSelector {
    /// Creates a selector without measurements.
    pub fn new(compression: Compression) -> Self {
        Self {
            compression,
            codecs: [CodecCost::default(); Codec::ALL.len()],
            link_ns: UNKNOWN_LINK_NS_PER_BYTE,
            codec: match compression {
                Compression::Off | Compression::Auto => None,
                Compression::Lz4 => Some(Codec::Lz4),
                Compression::Zstd => Some(Codec::Zstd),
            },
            epochs: 0,
        }
    }

    /// Applies a new compression setting.
    pub fn set_compression(&mut self, compression: Compression) {
        if compression != self.compression {
            (self.compression, self.codec) = (compression, Self::new(compression).codec);
        }
    }

    /// The selected codec, if any.
    pub fn codec(&self) -> Option<Codec> {
        self.codec
    }

    /// The name reported in the status.
    pub fn name(&self) -> EncodingName {
        match self.codec {
            None => EncodingName::Delta,
            Some(Codec::Lz4) => EncodingName::Lz4,
            Some(Codec::Zstd) => EncodingName::Zstd,
        }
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
        self.link_ns = ns_per_byte;
    }

    /// Ends an epoch. In `auto` mode, switches to the cheapest codec if it beats the hysteresis threshold.
    pub fn settle(&mut self) {
        self.epochs = self.epochs.wrapping_add(1);
        if self.compression != Compression::Auto {
            return;
        }
        let cheapest = (Codec::ALL.map(Some).into_iter().chain([None]))
            .min_by(|a, b| self.cost(*a).total_cmp(&self.cost(*b)))
            .flatten();
        if self.cost(cheapest) < self.cost(self.codec) * SWITCH_THRESHOLD {
            self.codec = cheapest;
        }
    }

    /// Estimates the cost of one byte, in nanoseconds. A codec that has not been probed saves nothing.
    fn cost(&self, codec: Option<Codec>) -> f64 {
        match codec.map(|codec| self.codecs[index(codec)]) {
            None => self.link_ns,
            Some(cost) => cost.ns.or(0.0) + cost.ratio.or(1.0) * self.link_ns,
        }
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
