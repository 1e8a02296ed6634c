//! The quantiles of a series, kept in constant memory.

use std::cell::OnceCell;

use hdrhistogram::Histogram;

/// Median, 99th percentile and maximum.
pub type Quantiles = (u64, u64, u64);

/// Computes its quantiles only after a change. An idle primary publishes them ten times for each checkpoint.
#[derive(Debug)]
pub(super) struct Distribution {
    histogram: Histogram<u32>,
    quantiles: OnceCell<Quantiles>,
}

impl Distribution {
    /// A sample above `largest` counts as `largest`.
    pub(super) fn new(largest: u64) -> Self {
        Self {
            histogram: Histogram::new_with_max(largest, 2).expect("constant bounds are valid"),
            quantiles: OnceCell::new(),
        }
    }

    pub(super) fn record(&mut self, sample: u64) {
        self.histogram.saturating_record(sample);
        self.quantiles.take();
    }

    pub(super) fn reset(&mut self) {
        self.histogram.reset();
        self.quantiles.take();
    }

    /// `None` before the first sample.
    pub(super) fn quantiles(&self) -> Option<Quantiles> {
        let at = |quantile| self.histogram.value_at_quantile(quantile);
        let compute = || (at(0.5), at(0.99), self.histogram.max());
        (!self.histogram.is_empty()).then(|| *self.quantiles.get_or_init(compute))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_follow_each_change() {
        let mut distribution = Distribution::new(1000);
        distribution.record(5);
        assert_eq!(distribution.quantiles(), Some((5, 5, 5)));
        distribution.record(9);
        assert_eq!(distribution.quantiles(), Some((5, 9, 9)));
        distribution.reset();
        assert_eq!(distribution.quantiles(), None);
    }
}
