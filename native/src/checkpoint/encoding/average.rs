//! An exponentially weighted moving average.

/// Weight of a new sample.
const SAMPLE_WEIGHT: f64 = 1.0 / 16.0;
/// Weight of a duration above the mean.
const SLOW_SAMPLE_WEIGHT: f64 = 1.0 / 128.0;
/// Samples are clamped to this multiple of the mean, because outliers mostly reflect unrelated host load.
const OUTLIER: f64 = 4.0;

/// A moving average that clamps outliers.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Average {
    mean: Option<f64>,
}

impl Average {
    pub(super) fn add(&mut self, value: f64) {
        self.mean = Some(match self.mean {
            None => value,
            // Skip the clamp, which would keep a zero mean at zero.
            Some(mean) if mean <= 0.0 => mean + (value - mean) * SAMPLE_WEIGHT,
            Some(mean) => mean + (value.min(mean * OUTLIER) - mean) * SAMPLE_WEIGHT,
        });
    }

    /// Adds a duration. Durations above the mean weigh less, because host load may have inflated them.
    pub(super) fn add_time(&mut self, ns: f64) {
        match self.mean {
            Some(mean) if ns > mean => {
                self.mean = Some(mean + (ns.min(mean * OUTLIER) - mean) * SLOW_SAMPLE_WEIGHT);
            }
            _ => self.add(ns),
        }
    }

    pub(super) fn or(&self, unknown: f64) -> f64 {
        self.mean.unwrap_or(unknown)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tracks_sustained_change_and_damps_outliers() {
        let mut average = Average::default();
        assert!((average.or(7.0) - 7.0).abs() < f64::EPSILON);
        average.add(100.0);
        average.add(1e9);
        assert!(average.or(0.0) < 120.0);
        for _ in 0..200 {
            average.add(1000.0);
        }
        assert!((990.0..=1000.0).contains(&average.or(0.0)));
        for _ in 0..400 {
            average.add(0.0);
        }
        assert!(average.or(9.0) < 1.0);
        average = Average::default();
        for _ in 0..100 {
            // Every third sample simulates preemption.
            for ns in [800.0, 900.0, 5000.0] {
                average.add_time(ns);
            }
        }
        assert!(
            (700.0..1300.0).contains(&average.or(0.0)),
            "{}",
            average.or(0.0)
        );
        for _ in 0..1000 {
            average.add_time(4000.0);
        }
        assert!(average.or(0.0) > 3900.0);
        average = Average::default();
        average.add(0.0);
        average.add(160.0);
        assert!(average.or(0.0) > 9.0);
    }
}
