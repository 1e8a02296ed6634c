//! Compresses outgoing payloads.

use std::{fmt, mem};

use lz4_flex::block::{CompressTable, compress_into_with_table, get_maximum_output_size};
use xxhash_rust::xxh3::xxh3_64;
use zstd::zstd_safe::{CCtx, CParameter};

use super::super::limits::{COMPRESS_MIN_BYTES, PAGE_BYTES, SAMPLE_BYTES};
use super::{COMPRESSION_HEADER_BYTES, Codec, PayloadDecompressor};

/// Higher levels are several times slower and save only a few percent.
const ZSTD_LEVEL: i32 = 1;
/// A trial compresses every Nth page of a payload. N is prime, so that it follows no pattern of the guest's blocks.
const TRIAL_STEP: usize = 17;
const TRIAL_MIN_BYTES: usize = 256 << 10;

/// Compresses payloads. Buffers are allocated on first use and reused.
#[derive(Default)]
pub(in super::super) struct PayloadCompressor {
    codec: Option<Codec>,
    table: Option<CompressTable>,
    zstd: Option<CCtx<'static>>,
    compressed: Vec<u8>,
    /// Scratch buffer that makes a scattered payload contiguous.
    gathered: Vec<u8>,
    sample: Option<Vec<u8>>,
    /// The codec whose memory has been preallocated.
    ready: Option<Codec>,
}

impl fmt::Debug for PayloadCompressor {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "PayloadCompressor({:?})", self.codec)
    }
}

impl PayloadCompressor {
    /// Selects the codec. `None` disables compression.
    pub(in super::super) fn choose(&mut self, codec: Option<Codec>) {
        self.codec = codec;
    }

    /// Preallocates all memory needed to compress a payload of up to `plain_bytes`.
    pub(in super::super) fn reserve(&mut self, plain_bytes: usize) {
        if self.codec.is_none() && self.sample.is_none() {
            return;
        }
        self.gathered.clear();
        self.gathered.reserve(plain_bytes);
        if let Some(codec) = self.codec
            && self.ready != self.codec
        {
            // Codecs allocate on first use, according to the input size. Compress a dummy payload to trigger that.
            let mut gathered = mem::take(&mut self.gathered);
            gathered.resize(plain_bytes, 0);
            let _ = self.compress_with(codec, &gathered, plain_bytes);
            self.gathered = gathered;
            self.ready = self.codec;
        }
    }

    /// Whether a payload of this length should be compressed or sampled.
    pub(in super::super) fn wants(&self, plain_bytes: usize) -> bool {
        let sampling = self
            .sample
            .as_ref()
            .is_some_and(|sample| sample.len() < SAMPLE_BYTES);
        sampling || (self.codec.is_some() && plain_bytes >= COMPRESS_MIN_BYTES)
    }

    /// Like [`PayloadCompressor::wants`], but rejects a large payload if an excerpt does not compress. The codec is selected
    /// for the guest's RAM, and its disk data may be encrypted or already compressed.
    pub(in super::super) fn wants_after_trial<'p>(
        &mut self,
        plain_bytes: usize,
        parts: impl Iterator<Item = &'p [u8]>,
    ) -> bool {
        if self.codec.is_none() || plain_bytes < TRIAL_MIN_BYTES {
            return self.wants(plain_bytes);
        }
        let mut passed = 0;
        let excerpt = parts
            .flat_map(|part| part.chunks(PAGE_BYTES))
            .filter(|piece| {
                passed += piece.len();
                (passed / PAGE_BYTES).is_multiple_of(TRIAL_STEP)
            });
        self.compress_parts(excerpt).is_some()
    }

    /// Starts collecting a sample of subsequent payloads for [`PayloadCompressor::probe_codec`].
    pub(in super::super) fn take_sample(&mut self) {
        let mut sample = self.sample.take().unwrap_or_default();
        sample.clear();
        sample.reserve(SAMPLE_BYTES);
        self.sample = Some(sample);
    }

    /// Extends the sample, if one is being collected.
    pub(in super::super) fn add_to_sample(&mut self, plain: &[u8]) {
        if let Some(sample) = &mut self.sample {
            let room = SAMPLE_BYTES.saturating_sub(sample.len()).min(plain.len());
            sample.extend_from_slice(&plain[..room]);
        }
    }

    /// Like [`PayloadCompressor::compress`], for a payload in several `parts`.
    pub(in super::super) fn compress_parts<'p>(
        &mut self,
        parts: impl Iterator<Item = &'p [u8]>,
    ) -> Option<(Codec, &[u8])> {
        let mut gathered = mem::take(&mut self.gathered);
        gathered.clear();
        parts.for_each(|part| gathered.extend_from_slice(part));
        let done = (self.compress(&gathered)).map(|(codec, payload)| (codec, payload.len()));
        self.gathered = gathered;
        done.map(|(codec, bytes)| (codec, &self.compressed[..bytes]))
    }

    /// Returns the codec and the compressed payload, or `None` to send the payload uncompressed.
    pub(in super::super) fn compress(&mut self, plain: &[u8]) -> Option<(Codec, &[u8])> {
        self.add_to_sample(plain);
        let codec = self.codec?;
        if plain.len() < COMPRESS_MIN_BYTES {
            return None;
        }
        // A saving of less than 1/16 does not justify the decompression cost.
        let max_bytes = plain.len() - plain.len() / 16;
        let bytes = self.compress_with(codec, plain, max_bytes)?;
        Some((codec, &self.compressed[..bytes]))
    }

    fn compress_with(&mut self, codec: Codec, plain: &[u8], max_bytes: usize) -> Option<usize> {
        let plain_bytes = u32::try_from(plain.len()).ok()?;
        let room = match codec {
            // LZ4 requires an output buffer of the worst-case size.
            Codec::Lz4 => COMPRESSION_HEADER_BYTES + get_maximum_output_size(plain.len()),
            // Zstandard stops when the output buffer is full.
            Codec::Zstd => max_bytes,
        };
        if self.compressed.len() < room {
            self.compressed.resize(room, 0);
        }
        let (head, output) =
            self.compressed[..room].split_at_mut_checked(COMPRESSION_HEADER_BYTES)?;
        let output_bytes = match codec {
            Codec::Lz4 => {
                let table = self.table.get_or_insert_with(CompressTable::large);
                compress_into_with_table(plain, output, table).ok()?
            }
            Codec::Zstd => {
                if self.zstd.is_none() {
                    self.zstd = zstd();
                }
                // Incompressible input returns an error. `zstd::bulk` would allocate for each such error, even while the
                // guest is paused.
                self.zstd.as_mut()?.compress2(output, plain).ok()?
            }
        };
        let (length, checksum) = head.split_at_mut(4);
        length.copy_from_slice(&plain_bytes.to_le_bytes());
        checksum.copy_from_slice(&xxh3_64(plain).to_le_bytes());
        Some(COMPRESSION_HEADER_BYTES + output_bytes).filter(|&bytes| bytes <= max_bytes)
    }

    /// Compresses and decompresses the sample. Returns its uncompressed and compressed sizes, or `None` without a sample.
    /// The caller measures the duration.
    pub(in super::super) fn probe_codec(
        &mut self,
        codec: Codec,
        decompressor: &mut PayloadDecompressor,
    ) -> Option<(u64, u64)> {
        let sample = self.sample.take().filter(|sample| !sample.is_empty())?;
        let (plain, max_bytes) = (sample.len(), sample.len() - 1);
        let compressed = match self.compress_with(codec, &sample, max_bytes) {
            Some(bytes) => {
                decompressor
                    .decompress(codec, &self.compressed[..bytes])
                    .ok()?;
                bytes
            }
            None => plain,
        };
        Some((plain as u64, compressed as u64))
    }
}

/// Creates a Zstandard compression context.
fn zstd() -> Option<CCtx<'static>> {
    let mut context = CCtx::try_create()?;
    let level = CParameter::CompressionLevel(ZSTD_LEVEL);
    context.set_parameter(level).ok()?;
    Some(context)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trial_rejects_only_data_that_does_not_compress() {
        let mut random = vec![0; 1 << 20];
        fastrand::Rng::with_seed(1).fill(&mut random);
        let mut partly = random.clone();
        partly[3 << 18..].fill(7);
        for codec in Codec::ALL {
            let mut compressor = PayloadCompressor::default();
            compressor.choose(Some(codec));
            for write_bytes in [512, 4096, 64 << 10, 1 << 20] {
                let found = [&random, &partly].map(|data| {
                    let parts = data.chunks(write_bytes).flat_map(|write| [&[0; 16], write]);
                    compressor.wants_after_trial(data.len(), parts)
                });
                assert_eq!(found, [false, true], "{codec:?}, {write_bytes}");
            }
        }
    }
}
