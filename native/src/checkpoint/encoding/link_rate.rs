//! Estimates the link's transfer time per byte, from the chunks of an initial sync and from the ack times of checkpoints.
//!
//! An ack time includes fixed costs such as link latency and the peer's wake-up. The cost per byte is therefore the slope of
//! a linear regression of time on size. While sizes barely vary, the estimate stays near its prior. An initial sync
//! saturates the link, so it measures that prior directly.

/// Weight of the newest epoch.
const SAMPLE_WEIGHT: f64 = 1.0 / 64.0;
/// Weight of the newest initial sync chunk.
const DRAIN_WEIGHT: f64 = 1.0 / 8.0;
/// The prior dominates while the standard deviation of the sizes is below this value, in bytes.
const SIGNIFICANT_SPREAD_BYTES: f64 = 4.0 * 1024.0;
/// Ack times are clamped to this multiple of the predicted time.
const OUTLIER: f64 = 4.0;
/// Number of epochs before clamping starts.
const WARMUP_EPOCHS: u32 = 16;

/// An exponentially weighted regression of ack time on checkpoint size.
#[derive(Debug, Clone, Copy)]
pub struct LinkRate {
    prior: f64,
    sync: DrainRate,
    epochs: u32,
    bytes: f64,
    ns: f64,
    variance: f64,
    covariance: f64,
}

impl LinkRate {
    /// Creates an estimator with a prior of `ns_per_byte`.
    pub fn with_prior(ns_per_byte: f64) -> Self {
        Self {
            prior: ns_per_byte,
            sync: DrainRate::default(),
            epochs: 0,
            bytes: 0.0,
            ns: 0.0,
            variance: 0.0,
            covariance: 0.0,
        }
    }

    /// Records that the socket accepted `bytes` of an initial sync in `ns`. Restarts the regression.
    pub fn drained(&mut self, bytes: u64, ns: u64) {
        self.sync.drained(bytes, ns);
        *self = Self {
            sync: self.sync,
            ..Self::with_prior(self.sync_ns_per_byte().unwrap_or(self.prior))
        };
    }

    /// The rate of the initial sync on this link, if one has measured it.
    pub fn sync_ns_per_byte(&self) -> Option<f64> {
        self.sync.ns_per_byte()
    }

    /// Records that a checkpoint of `bytes` was acknowledged `ns` after it was sent.
    #[expect(clippy::cast_precision_loss, reason = "far below 2^52")]
    pub fn acked(&mut self, bytes: u64, ns: u64) {
        self.epochs = self.epochs.saturating_add(1);
        let share = SAMPLE_WEIGHT.max(1.0 / f64::from(self.epochs));
        let more_bytes = bytes as f64 - self.bytes;
        let most = if self.epochs <= WARMUP_EPOCHS {
            f64::INFINITY
        } else {
            (self.ns + (self.ns_per_byte() * more_bytes).max(0.0)) * OUTLIER
        };
        let more_ns = (ns as f64).min(most) - self.ns;
        self.bytes += share * more_bytes;
        self.ns += share * more_ns;
        self.variance = (1.0 - share) * (self.variance + share * more_bytes * more_bytes);
        self.covariance = (1.0 - share) * (self.covariance + share * more_bytes * more_ns);
    }

    /// The marginal transfer time, in nanoseconds per byte.
    pub fn ns_per_byte(&self) -> f64 {
        if self.epochs == 0 {
            return self.prior;
        }
        let prior_weight = SIGNIFICANT_SPREAD_BYTES * SIGNIFICANT_SPREAD_BYTES;
        let slope = (self.covariance + prior_weight * self.prior) / (self.variance + prior_weight);
        // The marginal cost cannot exceed the average cost.
        slope.clamp(0.0, self.ns / self.bytes.max(1.0))
    }
}

/// The recent transfer time per byte of a saturated link.
#[derive(Debug, Clone, Copy, Default)]
pub struct DrainRate {
    bytes: f64,
    ns: f64,
}

impl DrainRate {
    /// Records that the socket accepted `bytes` in `ns`.
    #[expect(clippy::cast_precision_loss, reason = "far below 2^52")]
    pub fn drained(&mut self, bytes: u64, ns: u64) {
        // The socket buffer absorbs the first few MiB at once. The decay soon removes that bias.
        self.bytes = self.bytes * (1.0 - DRAIN_WEIGHT) + bytes as f64;
        self.ns = self.ns * (1.0 - DRAIN_WEIGHT) + ns as f64;
    }

    /// Nanoseconds per byte, or `None` before any data was sent.
    pub fn ns_per_byte(&self) -> Option<f64> {
        (self.bytes > 0.0).then(|| self.ns / self.bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]
        /// The estimate converges for any prior, latency and jitter.
        #[test]
        fn estimates_rate_independently_of_latency(
            prior in 0.0..100.0f64,
            rate in 1u32..100,
            latency in 0u32..2_000_000,
            epochs in vec((1u32..400_000, 0u32..20_000), 300..400),
        ) {
            let mut link = LinkRate::with_prior(prior);
            for (bytes, noise) in epochs {
                link.acked(bytes.into(), u64::from(latency + noise) + u64::from(bytes) * u64::from(rate));
            }
            let (found, rate) = (link.ns_per_byte(), f64::from(rate));
            prop_assert!((found - rate).abs() < 0.15 * rate + 0.5, "{found} for {rate}");
        }

        #[test]
        fn constant_size_keeps_prior_capped_at_average_cost(
            prior in 0.0..1000.0f64,
            bytes in 1u32..1_000_000,
            ns in 0u32..100_000_000,
        ) {
            let mut link = LinkRate::with_prior(prior);
            for _ in 0..100 {
                link.acked(bytes.into(), ns.into());
            }
            let expected = prior.min(f64::from(ns) / f64::from(bytes));
            prop_assert!((link.ns_per_byte() - expected).abs() < 1e-6 * (1.0 + expected));
        }
    }

    #[test]
    fn one_stall_does_not_make_a_fast_link_slow() {
        let mut link = LinkRate::with_prior(1.0);
        let mut largest: f64 = 0.0;
        for epoch in 0..2000u64 {
            let bytes = 20_000 + epoch % 7 * 12_000;
            let stall = if epoch % 200 == 190 { 80_000_000 } else { 0 };
            link.acked(bytes, 100_000 + bytes + stall);
            largest = largest.max(link.ns_per_byte());
        }
        assert!(largest < 3.0, "{largest}");
    }

    #[test]
    fn the_recent_chunks_of_a_sync_replace_the_estimate() {
        let mut link = LinkRate::with_prior(5.0);
        link.acked(1000, 5000);
        assert_eq!(link.sync_ns_per_byte(), None);
        for _ in 0..4 {
            link.drained(1 << 20, 200_000);
        }
        assert!(link.ns_per_byte() < 0.2);
        for _ in 0..40 {
            link.drained(1 << 20, 80_000_000);
        }
        assert!(link.ns_per_byte() > 75.0);
    }

    #[test]
    fn detects_link_slowdown() {
        let mut link = LinkRate::with_prior(0.5);
        let epoch = |number: u64, rate: u64| {
            let bytes = 10_000 + number % 11 * 9_000;
            (bytes, 200_000 + bytes * rate)
        };
        for number in 0..500 {
            let (bytes, ns) = epoch(number, 1);
            link.acked(bytes, ns);
        }
        assert!(link.ns_per_byte() < 2.0);
        for number in 0..500 {
            let (bytes, ns) = epoch(number, 80);
            link.acked(bytes, ns);
        }
        assert!(link.ns_per_byte() > 60.0);
    }
}
