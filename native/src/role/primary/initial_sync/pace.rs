//! Slows an initial sync while the checkpoint of another guest waits for the link. Performs no I/O.
//!
//! TCP gives each connection an equal share, so nine syncs would leave a protected guest a tenth of the link. Each sync instead
//! yields all but a fraction of the rate that it has had. Together, any number of syncs then take that fraction of the link.
//!
//! An engine whose large checkpoint stays on the link asks for this by touching the runtime directory that all engines share. A
//! request expires by itself, so a stalled engine cannot block a sync. Packet priorities would depend on the host's queueing
//! discipline, and a fair queue hides the delay that a low-priority congestion control needs.

use std::time::{Duration, Instant, SystemTime};

use crate::link::SendLimits;

/// A sync that yields keeps 1/N of its rate.
const SHARE: u64 = 6;
/// Bytes per second. The secondary must keep receiving data, because heartbeats cannot overtake it.
const RATE_MIN: u64 = 64 << 10;
/// The interval at which a sync looks for requests and renews its allowance.
const TICK: Duration = Duration::from_millis(10);
/// A request holds for this long, so that the syncs do not refill the queues between the checkpoints of one burst.
const REQUEST_TIME: Duration = Duration::from_millis(250);
/// The rate is measured over this much time without yielding, from the first byte.
const WINDOW: Duration = Duration::from_millis(500);
/// After yielding for this long, a sync measures its rate again. The old rate may be that of zero pages.
const RATE_LIFETIME: Duration = Duration::from_secs(5);
/// The kernel sends what it has queued despite a request. It may queue the data for this long, and at least this many bytes.
const QUEUE_TIME: Duration = Duration::from_millis(20);
const QUEUE_MIN_BYTES: usize = 64 << 10;

#[derive(Debug)]
pub(super) struct Pace {
    updated: Instant,
    written: u64,
    request: Option<SystemTime>,
    requested_until: Instant,
    /// Bytes per second without yielding.
    rate: u64,
    /// The bytes and the time of the unfinished measurement.
    window: (u64, Duration),
    /// How much longer the sync may yield with this rate.
    credit: Duration,
    is_yielding: bool,
    has_yielded: bool,
}

impl Pace {
    /// `written` is the link's byte count.
    pub(super) fn new(written: u64, now: Instant) -> Self {
        Self {
            updated: now,
            written,
            request: None,
            requested_until: now,
            rate: 0,
            window: (0, Duration::ZERO),
            credit: Duration::ZERO,
            is_yielding: false,
            has_yielded: false,
        }
    }

    /// When the next update is due.
    pub(super) fn due(&self) -> Instant {
        self.updated + TICK
    }

    pub(super) fn is_yielding(&self) -> bool {
        self.is_yielding
    }

    pub(super) fn has_yielded(&self) -> bool {
        self.has_yielded
    }

    /// Returns the limits until the next update. Only a change of `request` counts, so a step of the clock does no harm.
    pub(super) fn update(
        &mut self,
        written: u64,
        request: Option<SystemTime>,
        now: Instant,
    ) -> SendLimits {
        let elapsed = now - std::mem::replace(&mut self.updated, now);
        let sent = written.saturating_sub(std::mem::replace(&mut self.written, written));
        if self.is_yielding {
            self.credit = self.credit.saturating_sub(elapsed);
        } else if sent > 0 || self.window.0 > 0 {
            self.window = (self.window.0 + sent, self.window.1 + elapsed);
        }
        if self.window.1 >= WINDOW {
            let (bytes, time) = std::mem::take(&mut self.window);
            self.rate =
                u64::try_from(u128::from(bytes) * 1000 / time.as_millis()).unwrap_or(u64::MAX);
            self.credit = RATE_LIFETIME;
        }
        if std::mem::replace(&mut self.request, request) != request {
            self.requested_until = now + REQUEST_TIME;
        }
        self.is_yielding = now < self.requested_until && !self.credit.is_zero();
        self.has_yielded |= self.is_yielding;
        SendLimits {
            allowance: (self.is_yielding)
                .then(|| bytes_in(elapsed.min(5 * TICK), (self.rate / SHARE).max(RATE_MIN))),
            queue_bytes: Some(bytes_in(QUEUE_TIME, self.rate).max(QUEUE_MIN_BYTES)),
        }
    }
}

fn bytes_in(time: Duration, rate: u64) -> usize {
    usize::try_from(u128::from(rate) * time.as_millis() / 1000).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The bytes sent in each of 1,200 ticks. `offered` gives the bytes that a tick would send without a limit.
    fn run(offered: impl Fn(u32) -> usize, is_requested: impl Fn(u32) -> bool) -> Vec<usize> {
        let began = Instant::now();
        let (mut pace, mut written, mut request) = (Pace::new(0, began), 0, None);
        let tick = |tick| {
            if is_requested(tick) {
                request = Some(SystemTime::UNIX_EPOCH + TICK * tick);
            }
            let limits = pace.update(written, request, began + TICK * tick);
            let sent = offered(tick).min(limits.allowance.unwrap_or(usize::MAX));
            written += sent as u64;
            sent
        };
        (0..1200).map(tick).collect()
    }

    #[test]
    fn sync_yields_only_while_requests_arrive() {
        let sent = run(
            |_| 60_000,
            |tick| (100..300).contains(&tick) && tick % 2 == 0,
        );
        assert_eq!(sent[..100], [60_000; 100]);
        assert_eq!(sent[100..300], [10_000; 200]);
        assert_eq!(sent[330..], [60_000; 870]);
    }

    #[test]
    fn endless_requests_do_not_keep_a_sync_at_the_rate_of_its_zero_pages() {
        let sent = run(|tick| if tick < 50 { 60 } else { 60_000 }, |_| true);
        assert!(sent[50..].iter().all(|&bytes| bytes > 0));
        assert!(sent[620..].iter().all(|&bytes| bytes >= 10_000));
        assert!(sent[620..].iter().sum::<usize>() < 580 * 20_000);
    }
}
