//! The rate at which the scrub compares the replica's RAM with the guest's.

use std::time::Duration;

use crate::limits::PAGE_BYTES;

/// Bytes per second of an urgent pass, and of the later passes of all guests together on a host whose RAM is full.
const HOST_RATE: u64 = 10 << 20;
/// The least bytes per second of a guest. It needs no more frames than the heartbeats of an idle link.
const GUEST_RATE_MIN: u64 = 1 << 20;
/// A slow host rests this many times as long as it has hashed.
const REST_FACTOR: u32 = 200;
/// The longest such rest. The measured time can include a wait for a CPU.
const REST_MAX: Duration = Duration::from_millis(250);

/// How fast the scrub runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScrubPace {
    /// Only a command starts a pass.
    Off,
    /// The guests of a host share one rate, in proportion to their RAM.
    Shared {
        /// The RAM of the host.
        host_pages: u64,
    },
    /// Bytes per second. 0 means no limit.
    Fixed(u64),
}

impl ScrubPace {
    /// The environment variable that replaces the default pace. Its value is in MiB/s, and 0 selects [`Self::Off`].
    pub const VARIABLE: &str = "KEMARI_SCRUB_RATE";

    /// Parses the value of [`Self::VARIABLE`].
    pub fn parse(text: &str) -> Option<Self> {
        Some(match text.trim().parse::<u16>().ok()? {
            0 => Self::Off,
            mib => Self::Fixed(u64::from(mib) << 20),
        })
    }

    /// The time to wait after `pages` of `guest_pages` pages, whose hashing took `cost`.
    pub fn rest(
        self,
        pages: usize,
        guest_pages: usize,
        is_urgent: bool,
        cost: Duration,
    ) -> Duration {
        let at = |rate| {
            let nanos = ((pages * PAGE_BYTES) as u64 * 1_000_000_000).checked_div(rate);
            Duration::from_nanos(nanos.unwrap_or(0))
        };
        match self {
            Self::Off => Duration::ZERO,
            Self::Fixed(rate) => at(rate),
            Self::Shared { host_pages } => {
                let share = HOST_RATE * guest_pages as u64 / host_pages.max(1);
                let least = if is_urgent { HOST_RATE } else { GUEST_RATE_MIN };
                at(share.clamp(least, HOST_RATE)).max((cost * REST_FACTOR).min(REST_MAX))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn guests_share_the_rate_of_their_host_and_a_slow_host_rests_longer() {
        let pace = ScrubPace::Shared {
            host_pages: 1 << 24,
        };
        for (guest_pages, is_urgent, cost_us, rest_us) in [
            (1 << 23, false, 0, 50_000),
            (1 << 15, false, 0, 250_000),
            (1 << 15, true, 50, 25_000),
            (1 << 15, true, 500, 100_000),
            (1 << 15, true, 900_000, 250_000),
        ] {
            let rest = pace.rest(64, guest_pages, is_urgent, Duration::from_micros(cost_us));
            assert_eq!(rest, Duration::from_micros(rest_us));
        }
    }

    #[test]
    fn the_variable_gives_whole_mebibytes_per_second() {
        assert_eq!(ScrubPace::parse("0"), Some(ScrubPace::Off));
        assert_eq!(ScrubPace::parse(" 64\r"), Some(ScrubPace::Fixed(64 << 20)));
        for text in ["", "-1", "1.5", "65536", "fast"] {
            assert_eq!(ScrubPace::parse(text), None);
        }
    }
}
