//! Property tests from the encoder to transaction assembly. A failing test prints its seed. Set `KEMARI_TEST_SEED` to
//! reproduce it.

mod corruption;
mod epochs;
mod round_trip;
mod streams;
mod transactions;

use std::time::{SystemTime, UNIX_EPOCH};

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

/// Configures the number of cases and the seed.
fn config(cases: u32) -> ProptestConfig {
    let now = || {
        SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .map_or(0, |since| since.as_secs())
    };
    let seed = std::env::var("KEMARI_TEST_SEED")
        .ok()
        .and_then(|seed| seed.parse().ok())
        .unwrap_or_else(now);
    println!("KEMARI_TEST_SEED={seed}");
    ProptestConfig {
        cases,
        rng_seed: RngSeed::Fixed(seed),
        failure_persistence: None,
        ..ProptestConfig::default()
    }
}
