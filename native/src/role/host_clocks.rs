//! Converts the primary's capture time to the secondary's monotonic clock.
//!
//! ```text
//!  primary    stopped ──────► (wall-clock timestamp)
//!                 └──┄┄ transit ┄┄──┐
//!  secondary                     arrived ────────────────► promoted
//!                 └─────── the guest's clocks are set forward by this
//! ```
//! The secondary measures the time since arrival itself. The transit time is known only if both wall clocks agree.
//! Otherwise it counts as zero, and the guest's clocks lose a few milliseconds. They are never set back.

use std::time::{Duration, Instant, SystemTime};

use crate::limits::{HOST_CLOCKS_AGREE, HOST_CLOCKS_REMEMBERED, TRANSIT_MAX};

/// The local arrival time of a transaction.
#[derive(Debug, Clone, Copy)]
pub struct Arrival {
    /// Monotonic time.
    pub at: Instant,
    /// Wall-clock time.
    pub wall: SystemTime,
}

/// Local arrival time minus the primary's capture time, in nanoseconds.
type Difference = i128;

/// Wall-clock differences of recent transactions.
#[derive(Debug, Clone, Default)]
pub struct HostClocks {
    recent: [Option<Difference>; HOST_CLOCKS_REMEMBERED],
    next: usize,
}

impl HostClocks {
    /// Records a transaction and returns its capture time on the local monotonic clock.
    pub fn note(&mut self, captured_ns: u64, arrival: Arrival) -> Instant {
        let difference = difference(captured_ns, arrival.wall);
        self.recent[self.next] = Some(difference);
        self.next = (self.next + 1) % HOST_CLOCKS_REMEMBERED;
        let transit = if self.agree() { difference } else { 0 };
        let transit = Duration::from_nanos(u64::try_from(transit).unwrap_or(0));
        arrival
            .at
            .checked_sub(transit.min(TRANSIT_MAX))
            .unwrap_or(arrival.at)
    }

    /// Whether the wall clocks agree. Uses the smallest recent difference, because larger ones may be real delays.
    pub fn agree(&self) -> bool {
        let bound = HOST_CLOCKS_AGREE.as_nanos();
        let fastest = self.recent.iter().flatten().min();
        fastest.is_some_and(|fastest| fastest.unsigned_abs() <= bound)
    }

    /// How far the local clock is ahead of the primary's, to the nearest second. `None` until the window is full,
    /// because the first transactions are large and slow.
    pub fn offset_s(&self) -> Option<i64> {
        const SECOND: Difference = 1_000_000_000;
        let fastest = self.recent.iter().copied().min().flatten()?;
        i64::try_from((fastest + SECOND / 2).div_euclid(SECOND)).ok()
    }
}

fn difference(captured_ns: u64, arrived: SystemTime) -> Difference {
    let since_1970 = match arrived.duration_since(SystemTime::UNIX_EPOCH) {
        Ok(after) => Difference::try_from(after.as_nanos()).unwrap_or(Difference::MAX / 2),
        Err(_) => 0,
    };
    since_1970 - Difference::from(captured_ns)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const MS: i64 = 1_000_000;
    const ARRIVED_NS: i64 = 1_700_000_000_000_000_000;

    /// Returns the estimated transit time for each clock difference, both in milliseconds.
    fn before_arrival_ms(differences_ms: &[i64]) -> Vec<u128> {
        let mut clocks = HostClocks::default();
        let at = Instant::now() + Duration::from_secs(100_000);
        let since_1970 = Duration::from_nanos(ARRIVED_NS.unsigned_abs());
        let wall = SystemTime::UNIX_EPOCH + since_1970;
        differences_ms
            .iter()
            .map(|ms| {
                let captured_ns = (ARRIVED_NS - ms * MS).unsigned_abs();
                (at - clocks.note(captured_ns, Arrival { at, wall })).as_millis()
            })
            .collect()
    }

    #[test]
    fn transit_time_counts_while_the_clocks_agree() {
        assert_eq!(before_arrival_ms(&[2, 1, 3]), [2, 1, 3]);
        // One delayed transaction among fast ones.
        assert_eq!(before_arrival_ms(&[2, 4000, 1]), [2, 4000, 1]);
        // A skew that is normal under NTP.
        assert_eq!(before_arrival_ms(&[-3, -2]), [0, 0]);
    }

    #[test]
    fn transit_time_is_zero_if_the_clocks_disagree() {
        assert_eq!(before_arrival_ms(&[-3_600_000, -3_600_000]), [0, 0]);
        assert_eq!(before_arrival_ms(&[3_600_000, 3_600_000]), [0, 0]);
        // A clock step is detected once it fills the sample window.
        let mut set = vec![1; 3];
        set.extend([30_000; HOST_CLOCKS_REMEMBERED]);
        assert_eq!(before_arrival_ms(&set).last(), Some(&0));
    }

    #[test]
    fn the_offset_is_the_smallest_difference_of_a_full_window() {
        let wall = SystemTime::UNIX_EPOCH + Duration::from_nanos(ARRIVED_NS.unsigned_abs());
        for (offset_ms, expected) in [(-3, 0), (3_599_900, 3600), (-89_900, -90)] {
            let (mut clocks, at) = (HostClocks::default(), Instant::now());
            for delay_ms in (0..).step_by(1000).take(HOST_CLOCKS_REMEMBERED) {
                assert_eq!(clocks.offset_s(), None);
                let captured_ns = (ARRIVED_NS - (offset_ms + delay_ms) * MS).unsigned_abs();
                clocks.note(captured_ns, Arrival { at, wall });
            }
            assert_eq!(clocks.offset_s(), Some(expected));
        }
    }

    proptest! {
        /// For any peer timestamp, the correction is non-negative and bounded.
        #[test]
        fn transit_time_is_bounded(captured: Vec<u64>, arrived: u32) {
            let mut clocks = HostClocks::default();
            for captured_ns in captured {
                let at = Instant::now() + Duration::from_secs(100_000);
                let wall = SystemTime::UNIX_EPOCH + Duration::from_secs(u64::from(arrived));
                let noted = clocks.note(captured_ns, Arrival { at, wall });
                prop_assert!(noted <= at && at - noted <= TRANSIT_MAX);
            }
        }
    }
}
