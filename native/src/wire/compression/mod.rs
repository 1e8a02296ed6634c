//! Payload compression. Each frame is compressed independently.
//!
//! ```text
//! u32 plain_bytes, u64 plain_checksum, the compressed payload
//! ```
//! The frame header names the [`Codec`]. Its checksum covers the compressed bytes and is verified before decompression. A
//! compressed payload is always shorter than the original, which is at most [`MAX_PAYLOAD`] bytes. That limit also bounds
//! the decompression buffer. The receiver rejects the frame unless the result matches `plain_bytes` and `plain_checksum`.

mod compressor;
mod decompressor;

use thiserror::Error;

use super::limits::MAX_PAYLOAD;

pub(super) use compressor::PayloadCompressor;
pub(super) use decompressor::PayloadDecompressor;

/// Size of the header before the compressed data.
const COMPRESSION_HEADER_BYTES: usize = 12;
/// A compression algorithm.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(u32)]
pub enum Codec {
    /// LZ4 block format.
    Lz4 = 1,
    /// One Zstandard frame.
    Zstd = 2,
}

impl Codec {
    /// All codecs, fastest first.
    pub const ALL: [Self; 2] = [Self::Lz4, Self::Zstd];
}

/// An invalid compressed payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum CompressionError {
    /// The compression header is truncated.
    #[error("compressed payload of {found} bytes has a truncated header")]
    Truncated {
        /// Its length, in bytes.
        found: usize,
    },
    /// The declared size exceeds the limit or is not larger than the compressed size.
    #[error(
        "compressed payload of {compressed} bytes declares {plain} uncompressed bytes, expected a size above the compressed size \
         and at most {MAX_PAYLOAD}"
    )]
    Length {
        /// Compressed size, in bytes.
        compressed: usize,
        /// Declared uncompressed size, in bytes.
        plain: u32,
    },
    /// Decompression failed.
    #[error("failed to decompress {codec:?} payload to the declared {plain} bytes")]
    Corrupt {
        /// The payload's codec.
        codec: Codec,
        /// Declared uncompressed size, in bytes.
        plain: u32,
    },
    /// The decompressed data has the wrong checksum.
    #[error("decompressed payload has checksum {found:#018x}, expected {expected:#018x}")]
    Checksum {
        /// Checksum before compression.
        expected: u64,
        /// Checksum after decompression.
        found: u64,
    },
}

#[cfg(test)]
mod tests {
    use super::super::limits::{COMPRESS_MIN_BYTES, SAMPLE_BYTES};
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    fn compressed(codec: Codec, plain: &[u8]) -> Option<Vec<u8>> {
        let mut compressor = PayloadCompressor::default();
        compressor.choose(Some(codec));
        let (found, payload) = compressor.compress(plain)?;
        assert_eq!(found, codec);
        Some(payload.to_vec())
    }

    fn payload() -> impl Strategy<Value = Vec<u8>> {
        let run = (any::<u8>(), 1..400usize, any::<bool>());
        vec(run, 0..60).prop_map(|runs| {
            let run = |(seed, length, even): (u8, usize, bool)| {
                (0..length).map(move |at| {
                    let noise = u8::try_from(at * at % 251).expect("value fits the integer type");
                    if even { seed } else { seed ^ noise }
                })
            };
            runs.into_iter().flat_map(run).collect()
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]
        #[test]
        fn compressed_payload_is_smaller_and_round_trips(plain in payload(), codec in prop::sample::select(&Codec::ALL[..])) {
            if let Some(compressed) = compressed(codec, &plain) {
                prop_assert!(compressed.len() < plain.len());
                let mut decompressor = PayloadDecompressor::default();
                prop_assert_eq!(decompressor.decompress(codec, &compressed), Ok(()));
                prop_assert_eq!(decompressor.plain(), plain);
            }
        }

        /// A bit flip that the frame checksum misses yields either the original payload or an error.
        #[test]
        fn a_flipped_bit_never_yields_another_payload(
            plain in payload(),
            codec in prop::sample::select(&Codec::ALL[..]),
            at in any::<prop::sample::Index>(),
            bit in 0..8u32,
        ) {
            if let Some(mut compressed) = compressed(codec, &plain) {
                let at = at.index(compressed.len());
                compressed[at] ^= 1 << bit;
                let mut decompressor = PayloadDecompressor::default();
                if decompressor.decompress(codec, &compressed).is_ok() {
                    prop_assert_eq!(decompressor.plain(), plain);
                }
            }
        }

        #[test]
        fn every_truncation_is_refused(
            plain in payload(),
            codec in prop::sample::select(&Codec::ALL[..]),
            at in any::<prop::sample::Index>(),
        ) {
            if let Some(compressed) = compressed(codec, &plain) {
                let cut = &compressed[..at.index(compressed.len())];
                prop_assert!(PayloadDecompressor::default().decompress(codec, cut).is_err());
            }
        }

        #[test]
        fn random_bytes_are_refused_within_bounds(
            mut bytes in vec(any::<u8>(), 0..300),
            codec in prop::sample::select(&Codec::ALL[..]),
            announced in 0..2_000_000u32,
        ) {
            if let Some(length) = bytes.first_chunk_mut() {
                *length = announced.to_le_bytes();
            }
            let mut decompressor = PayloadDecompressor::default();
            prop_assert!(decompressor.decompress(codec, &bytes).is_err());
            prop_assert!(decompressor.plain().len() <= MAX_PAYLOAD);
        }
    }

    #[test]
    fn rejects_decompression_bomb_by_declared_and_actual_size() {
        let plain = vec![0; MAX_PAYLOAD];
        for codec in Codec::ALL {
            let mut bomb = compressed(codec, &plain).expect("zeros");
            assert!(bomb.len() < plain.len() / 100);
            let mut decompressor = PayloadDecompressor::default();
            assert_eq!(decompressor.decompress(codec, &bomb), Ok(()));
            for announced in [MAX_PAYLOAD + 1, u32::MAX as usize, bomb.len(), 0] {
                let announced = u32::try_from(announced).expect("fits");
                bomb[..4].copy_from_slice(&announced.to_le_bytes());
                let refused = CompressionError::Length {
                    compressed: bomb.len(),
                    plain: announced,
                };
                assert_eq!(decompressor.decompress(codec, &bomb), Err(refused));
            }
            // Test data that is longer, then shorter, than declared.
            let announced = u32::try_from(MAX_PAYLOAD).expect("fits") - 1;
            bomb[..4].copy_from_slice(&announced.to_le_bytes());
            let corrupt = CompressionError::Corrupt {
                codec,
                plain: announced,
            };
            assert_eq!(decompressor.decompress(codec, &bomb), Err(corrupt));
            let mut short = compressed(codec, &plain[1..]).expect("zeros");
            short[..4].copy_from_slice(&(announced + 1).to_le_bytes());
            assert!(matches!(
                decompressor.decompress(codec, &short),
                Err(CompressionError::Corrupt { .. })
            ));
        }
    }

    #[test]
    fn skips_incompressible_and_short_payloads() {
        let mut seed = 1u64;
        let noise: Vec<u8> = (0..5000)
            .map(|_| {
                seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                seed.to_be_bytes()[0]
            })
            .collect();
        for codec in Codec::ALL {
            assert_eq!(compressed(codec, &noise), None);
            assert_eq!(compressed(codec, &[0; COMPRESS_MIN_BYTES - 1]), None);
            assert!(compressed(codec, &[0; COMPRESS_MIN_BYTES]).is_some());
        }
    }

    #[test]
    fn sample_is_bounded_and_consumed_once() {
        let (mut compressor, mut decompressor) =
            (PayloadCompressor::default(), PayloadDecompressor::default());
        assert!(!compressor.wants(1 << 20));
        assert_eq!(compressor.probe_codec(Codec::Lz4, &mut decompressor), None);
        compressor.take_sample();
        while compressor.wants(1) {
            assert_eq!(compressor.compress(&[3; 5000]), None, "no codec is chosen");
        }
        let (before, after) = compressor
            .probe_codec(Codec::Zstd, &mut decompressor)
            .expect("a sample");
        assert_eq!(before, SAMPLE_BYTES as u64);
        assert!(after < 100);
        assert_eq!(compressor.probe_codec(Codec::Zstd, &mut decompressor), None);
    }
}
