//! Tests of encoding selection.

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;

/// One input to the selector.
#[derive(Debug, Clone)]
enum Measured {
    Tried(Codec, u64, u64, u64),
    Link(f64),
    Settle,
    SetCompression(Compression),
}

fn compression() -> impl Strategy<Value = Compression> {
    prop::sample::select(
        &[
            Compression::Off,
            Compression::Lz4,
            Compression::Zstd,
            Compression::Auto,
        ][..],
    )
}

fn measured() -> impl Strategy<Value = Measured> {
    let ns = 0..10_000_000u64;
    let codec = prop::sample::select(&Codec::ALL[..]);
    prop_oneof![
        2 => (codec, 0..100_000u64, 0..100_000u64, ns)
            .prop_map(|(codec, plain, compressed, ns)| Measured::Tried(codec, plain, compressed, ns)),
        2 => (0.0..1000.0f64).prop_map(Measured::Link),
        4 => Just(Measured::Settle),
        1 => compression().prop_map(Measured::SetCompression),
    ]
}

fn take(chooser: &mut EncodingSelector, measured: &Measured) {
    match *measured {
        Measured::Tried(codec, plain, compressed, ns) => {
            chooser.record_probe(codec, plain, compressed, ns);
        }
        Measured::Link(ns) => chooser.link(ns),
        Measured::Settle => chooser.settle(),
        Measured::SetCompression(compression) => chooser.set_compression(compression),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, cases: 64, ..ProptestConfig::default() })]
    /// In `auto` mode, the selected codec is within the hysteresis margin of the cheapest, and every switch lowers the cost.
    /// The other modes never switch.
    #[test]
    fn selection_stays_within_hysteresis_of_cheapest(compression in compression(), steps in vec(measured(), 1..200)) {
        let mut chooser = EncodingSelector::new(compression);
        for step in steps {
            let before = chooser.codec();
            take(&mut chooser, &step);
            let after = chooser.codec();
            if chooser.compression != Compression::Auto {
                prop_assert_eq!(after, EncodingSelector::new(chooser.compression).codec());
            } else if matches!(step, Measured::Settle) {
                let cost = chooser.cost(after);
                for other in [None, Some(Codec::Lz4), Some(Codec::Zstd)] {
                    prop_assert!(cost * SWITCH_THRESHOLD <= chooser.cost(other), "{after:?}, not {other:?}");
                }
                if before != after {
                    prop_assert!(cost < chooser.cost(before) * SWITCH_THRESHOLD);
                }
            }
        }
    }

    /// Measurement noise of ±5% does not cause repeated switches.
    #[test]
    fn selection_does_not_oscillate(noise in vec(0.95..1.05f64, 600), link in 0.1..200.0f64) {
        let (mut chooser, mut changes) = (EncodingSelector::new(Compression::Auto), 0);
        for (round, noise) in noise.into_iter().enumerate() {
            #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "small and positive")]
            let noisy = |value: f64| (value * noise) as u64;
            let before = chooser.codec();
            chooser.record_probe(Codec::Lz4, 16_384, 7000, noisy(30_000.0));
            chooser.record_probe(Codec::Zstd, 16_384, 5500, noisy(90_000.0));
            chooser.link(link * noise);
            chooser.settle();
            changes += usize::from(round > 50 && chooser.codec() != before);
        }
        prop_assert!(changes <= 1, "{changes} changes");
    }
}

/// Models data that compresses to 45% with LZ4 and to 30% with Zstandard.
fn settle_over(link_ns_per_byte: f64, compression: Compression) -> EncodingName {
    let mut chooser = EncodingSelector::new(compression);
    for _ in 0..600 {
        if let Some(codec) = chooser.codec_to_probe() {
            let (compressed, ns) = match codec {
                Codec::Lz4 => (7400, 30_000),
                Codec::Zstd => (5000, 110_000),
            };
            chooser.record_probe(codec, 16_384, compressed, ns);
        }
        chooser.link(link_ns_per_byte);
        chooser.settle();
    }
    chooser.name()
}

#[test]
fn selects_compression_only_on_slow_links() {
    let names = [0.3, 1.0, 8.0, 80.0].map(|ns| settle_over(ns, Compression::Auto));
    // Memory, 8 Gbit/s, 1 Gbit/s, 100 Mbit/s.
    assert_eq!(
        names,
        [
            EncodingName::Delta,
            EncodingName::Delta,
            EncodingName::Lz4,
            EncodingName::Zstd
        ]
    );
    for (wish, name) in [
        (Compression::Off, EncodingName::Delta),
        (Compression::Lz4, EncodingName::Lz4),
        (Compression::Zstd, EncodingName::Zstd),
    ] {
        for ns in [0.3, 80.0] {
            assert_eq!(settle_over(ns, wish), name);
        }
    }
}

#[test]
fn probes_codecs_at_start_and_periodically_only_in_auto_mode() {
    let probes = |compression| {
        let mut chooser = EncodingSelector::new(compression);
        (0..EPOCHS_BETWEEN_PROBES * 4)
            .filter_map(|epoch| {
                let trial = chooser.codec_to_probe();
                chooser.settle();
                trial.map(|codec| (epoch, codec))
            })
            .collect::<Vec<_>>()
    };
    let between = EPOCHS_BETWEEN_PROBES;
    assert_eq!(
        probes(Compression::Auto),
        [
            (0, Codec::Lz4),
            (1, Codec::Zstd),
            (between + 1, Codec::Zstd),
            (2 * between + 1, Codec::Lz4),
            (3 * between + 1, Codec::Zstd),
        ]
    );
    for chosen in [Compression::Off, Compression::Lz4, Compression::Zstd] {
        assert_eq!(probes(chosen), []);
    }
}
