//! Schedules the guest's requests according to a disk's I/O limits.
//!
//! QEMU's own throttling does not suit a protected guest. Each checkpoint drains the waiting requests, and QEMU still charges
//! them. The debt would grow without a bound, and would stall the disk once the checkpoints end.
//!
//! A checkpoint completes the delayed requests. Holding them would enforce the limit, but would pause the guest and its network
//! for as long as its queue takes.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::spec::{IoDirection, IoLimits, IoUnit};

/// How far a guest may get ahead of a rate that has no burst. QEMU allows the same.
const TOLERANCE: Duration = Duration::from_millis(100);
/// The longest delay that remains of requests that a checkpoint has released early.
const DEBT_MAX: Duration = Duration::from_secs(1);
/// Keeps all times representable.
const TOLERANCE_MAX: Duration = Duration::from_hours(24 * 365);
const NANOS_PER_S: u128 = 1_000_000_000;

/// The limits of one disk or group, as leaky buckets.
#[derive(Debug)]
pub struct Throttle {
    operation_bytes: Option<u64>,
    buckets: Mutex<Vec<Bucket>>,
}

#[derive(Debug)]
struct Bucket {
    direction: IoDirection,
    unit: IoUnit,
    per_s: u64,
    /// The capacity, as the time in which a full bucket drains.
    tolerance: Duration,
    empty_at: Instant,
}

/// The time in which `amount` drains at `per_s`.
fn time_for(amount: u128, per_s: u128) -> Duration {
    let nanos = amount.saturating_mul(NANOS_PER_S) / per_s;
    Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX)).min(TOLERANCE_MAX)
}

impl Throttle {
    /// Starts with empty buckets.
    pub fn new(limits: &IoLimits, now: Instant) -> Self {
        let mut buckets = Vec::new();
        for rate in &limits.rates {
            let bucket = |per_s, tolerance| Bucket {
                direction: rate.direction,
                unit: rate.unit,
                per_s,
                tolerance,
                empty_at: now,
            };
            let average = rate.per_s.get();
            let tolerance = rate.burst.map_or(TOLERANCE, |burst| {
                let credit = u128::from(burst.per_s.get()) * u128::from(burst.length_s);
                time_for(credit, average.into())
            });
            buckets.push(bucket(average, tolerance));
            buckets.extend(rate.burst.map(|burst| bucket(burst.per_s.get(), TOLERANCE)));
        }
        Self {
            operation_bytes: limits.operation_bytes.map(Into::into),
            buckets: Mutex::new(buckets),
        }
    }

    /// Charges a read or a write of `bytes`, and returns how long it must wait.
    pub fn charge(&self, direction: IoDirection, bytes: u64, now: Instant) -> Duration {
        let applies =
            |bucket: &&mut Bucket| [direction, IoDirection::Total].contains(&bucket.direction);
        let mut wait = Duration::ZERO;
        for bucket in self.buckets().iter_mut().filter(applies) {
            let (amount, divisor) = match (bucket.unit, self.operation_bytes) {
                (IoUnit::Bytes, _) => (bytes, 1),
                (IoUnit::Iops, Some(size)) if bytes > size => (bytes, size),
                (IoUnit::Iops, _) => (1, 1),
            };
            let cost = time_for(
                amount.into(),
                u128::from(bucket.per_s) * u128::from(divisor),
            );
            let level = bucket.empty_at.saturating_duration_since(now);
            wait = wait.max(level.saturating_sub(bucket.tolerance));
            bucket.empty_at = now + level + cost;
        }
        wait
    }

    /// Bounds the debt after a request was released early.
    pub fn cap_debt(&self, now: Instant) {
        for bucket in self.buckets().iter_mut() {
            bucket.empty_at = bucket.empty_at.min(now + bucket.tolerance + DEBT_MAX);
        }
    }

    fn buckets(&self) -> MutexGuard<'_, Vec<Bucket>> {
        self.buckets.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn throttle(limits: Value) -> (Throttle, Instant) {
        let now = Instant::now();
        let limits = serde_json::from_value(limits).expect("valid limits");
        (Throttle::new(&limits, now), now)
    }

    /// The time at which the last of `count` consecutive requests starts, in milliseconds.
    fn duration_ms(limits: Value, direction: IoDirection, bytes: u64, count: usize) -> u128 {
        let (throttle, start) = throttle(limits);
        let end = (0..count).fold(start, |now, _| now + throttle.charge(direction, bytes, now));
        (end - start).as_millis()
    }

    #[test]
    fn a_rate_applies_to_its_direction_and_unit() {
        let rate = |direction, unit| json!({"rates": [{"direction": direction, "unit": unit, "per_s": 100}]});
        let reads = |limits| duration_ms(limits, IoDirection::Read, 2, 101);
        assert_eq!(reads(rate("total", "iops")), 900);
        assert_eq!(reads(rate("read", "bytes")), 1900);
        assert_eq!(reads(rate("write", "iops")), 0);
    }

    #[test]
    fn a_large_request_counts_as_several_operations() {
        let limits = json!({"operation_bytes": 4096, "rates": [{"direction": "write", "unit": "iops", "per_s": 100}]});
        assert_eq!(
            duration_ms(limits.clone(), IoDirection::Write, 512, 101),
            900
        );
        assert_eq!(duration_ms(limits, IoDirection::Write, 6144, 101), 1400);
    }

    #[test]
    fn a_burst_ends_when_its_credit_is_used() {
        let burst = json!({"per_s": 1000, "length_s": 2});
        let limits = json!({"rates": [{"direction": "total", "unit": "iops", "per_s": 100, "burst": burst}]});
        assert_eq!(duration_ms(limits.clone(), IoDirection::Read, 1, 1001), 900);
        assert_eq!(duration_ms(limits, IoDirection::Read, 1, 3001), 10_000);
    }

    #[test]
    fn requests_that_checkpoints_release_leave_a_bounded_debt() {
        let (throttle, now) =
            throttle(json!({"rates": [{"direction": "total", "unit": "bytes", "per_s": 1}]}));
        throttle.charge(IoDirection::Write, 1 << 20, now);
        throttle.cap_debt(now);
        assert_eq!(throttle.charge(IoDirection::Read, 1, now), DEBT_MAX);
    }
}
