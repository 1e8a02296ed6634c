//! The exponential moving average that the estimates use.

pub(super) fn update_average(mean: &mut f64, sample: f64, weight: f64) {
    *mean += (sample - *mean) * weight;
}
