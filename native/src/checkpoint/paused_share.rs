//! The fraction of recent time for which the guest was paused.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use crate::limits::{PAUSED_SHARE_SAMPLES, PAUSED_SHARE_WINDOW};

/// A sliding window over samples of the cumulative pause time.
#[derive(Debug, Default)]
pub struct PausedShare {
    samples: VecDeque<(Instant, Duration)>,
}

impl PausedShare {
    /// Records the cumulative pause time at `now`.
    pub fn note(&mut self, now: Instant, paused_time: Duration) {
        while self.samples.len() > 1
            && (self.samples.len() == PAUSED_SHARE_SAMPLES
                || now.saturating_duration_since(self.samples[1].0) >= PAUSED_SHARE_WINDOW)
        {
            self.samples.pop_front();
        }
        self.samples.push_back((now, paused_time));
    }

    /// The paused percentage, or `None` with fewer than two samples.
    pub fn percent(&self) -> Option<u8> {
        let (since, paused_before) = self.samples.front()?;
        let (now, paused_time) = self.samples.back()?;
        let window = now.saturating_duration_since(*since);
        let paused_time = paused_time.saturating_sub(*paused_before);
        let percent = (paused_time.as_nanos() * 100).checked_div(window.as_nanos())?;
        Some(u8::try_from(percent).unwrap_or(100).min(100))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TENTH: Duration = Duration::from_millis(100);

    #[test]
    fn percentage_covers_only_the_window() {
        let (mut now, mut paused_time) = (Instant::now(), Duration::ZERO);
        let mut share = PausedShare::default();
        share.note(now, paused_time);
        assert_eq!(share.percent(), None);
        for _ in 0..200 {
            (now, paused_time) = (now + TENTH, paused_time + TENTH * 45 / 100);
            share.note(now, paused_time);
            assert_eq!(share.percent(), Some(45));
        }
        for _ in 0..200 {
            now += TENTH;
            share.note(now, paused_time);
        }
        assert_eq!(share.percent(), Some(0));
        assert!(share.samples.len() <= PAUSED_SHARE_SAMPLES);
    }

    #[test]
    fn bounds_sample_count_and_ignores_decreasing_total() {
        let now = Instant::now();
        let mut share = PausedShare::default();
        for number in 0..10_000 {
            share.note(
                now + Duration::from_micros(number),
                Duration::from_micros(20_000 - 2 * number),
            );
        }
        assert!(share.samples.len() <= PAUSED_SHARE_SAMPLES);
        assert_eq!(share.percent(), Some(0));
    }
}
