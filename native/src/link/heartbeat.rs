//! Link liveness. Each node sends data or a heartbeat at least every [`LINK_HEARTBEAT_INTERVAL`]. It closes the link after
//! [`PEER_SILENCE`] without input. Any traffic counts, so a busy link needs no heartbeats. The caller supplies the time.

use std::time::{Duration, Instant};

use crate::limits::{LINK_HEARTBEAT_INTERVAL, PEER_SILENCE};

/// Recent activity in both directions of a link.
#[derive(Debug)]
pub(super) struct HeartbeatMonitor {
    received: Activity,
    sent: Activity,
    checked_at: Instant,
}

/// A traffic counter and the time of its last observed change.
#[derive(Debug, Clone, Copy)]
struct Activity {
    count: u64,
    at: Instant,
}

impl Activity {
    fn note(&mut self, count: u64, now: Instant) {
        if count != self.count {
            *self = Self { count, at: now };
        }
    }

    fn age(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.at)
    }
}

/// The result of a liveness check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    /// No action is needed.
    Quiet,
    /// A heartbeat is due.
    Due,
    /// The peer has been silent for too long.
    Silent(Duration),
}

impl HeartbeatMonitor {
    /// Starts monitoring a link. `sent` is the initial value of the send counter.
    pub(super) fn new(sent: u64, now: Instant) -> Self {
        Self {
            received: Activity { count: 0, at: now },
            sent: Activity {
                count: sent,
                at: now,
            },
            checked_at: now,
        }
    }

    /// Checks liveness from the cumulative counters `received` and `sent`. Read all available input first.
    pub(super) fn check(&mut self, received: u64, sent: u64, now: Instant) -> Verdict {
        // Do not count a local stall against the peer's timeout.
        let absent = now.saturating_duration_since(self.checked_at);
        if absent > 2 * LINK_HEARTBEAT_INTERVAL {
            self.received.at += absent;
        }
        self.checked_at = now;
        self.received.note(received, now);
        let silent = self.received.age(now);
        if silent >= PEER_SILENCE {
            Verdict::Silent(silent)
        } else if self.is_due(sent, now) {
            Verdict::Due
        } else {
            Verdict::Quiet
        }
    }

    /// Time without data from the peer, as of the last check.
    pub(super) fn silence(&self) -> Duration {
        self.received.age(self.checked_at)
    }

    /// When a check last observed data from the peer.
    pub(super) fn last_received_at(&self) -> Instant {
        self.received.at
    }

    /// Whether a heartbeat is due, given the current send counter.
    pub(super) fn is_due(&mut self, sent: u64, now: Instant) -> bool {
        self.sent.note(sent, now);
        self.sent.age(now) >= LINK_HEARTBEAT_INTERVAL
    }

    /// The deadline for the next check.
    pub(super) fn next_check(&self) -> Instant {
        (self.sent.at + LINK_HEARTBEAT_INTERVAL).max(self.checked_at + LINK_HEARTBEAT_INTERVAL / 4)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP: Duration = Duration::from_millis(50);

    /// Runs one check per step. `received` and `sent` return the counters at a given step.
    fn run(
        steps: u32,
        mut received: impl FnMut(u32) -> u64,
        mut sent: impl FnMut(u32) -> u64,
    ) -> Vec<Verdict> {
        let start = Instant::now();
        let mut heartbeat = HeartbeatMonitor::new(0, start);
        (1..=steps)
            .map(|step| heartbeat.check(received(step), sent(step), start + STEP * step))
            .collect()
    }

    #[test]
    fn busy_link_needs_no_heartbeat() {
        let verdicts = run(1000, u64::from, u64::from);
        assert!(verdicts.iter().all(|verdict| *verdict == Verdict::Quiet));
    }

    #[test]
    fn idle_link_sends_periodic_heartbeats() {
        let start = Instant::now();
        let (mut heartbeat, mut sent) = (HeartbeatMonitor::new(0, start), 0);
        for step in 1..=100 {
            let now = start + STEP * step;
            if heartbeat.check(u64::from(step), sent, now) == Verdict::Due {
                sent += 1;
            }
            assert!(heartbeat.next_check() > now);
            assert!(heartbeat.next_check() <= now + LINK_HEARTBEAT_INTERVAL);
        }
        // 100 steps of 50 ms. A heartbeat and the check that observes it take 300 ms.
        let expected = 5000 / 300;
        assert!(
            (expected - 1..=expected + 4).contains(&sent),
            "sent {sent} heartbeats in five seconds"
        );
    }

    #[test]
    fn reports_unresponsive_peer_only_after_timeout() {
        let verdicts = run(200, |step| u64::from(step.min(20)), u64::from);
        let silent = verdicts
            .iter()
            .position(|verdict| matches!(verdict, Verdict::Silent(_)))
            .expect("silent");
        let since = STEP * u32::try_from(silent + 1 - 20).expect("value fits the integer type");
        assert!(
            (PEER_SILENCE..PEER_SILENCE + 2 * STEP).contains(&since),
            "{since:?}"
        );
    }

    #[test]
    fn local_stall_does_not_time_out_peer() {
        let start = Instant::now();
        let mut heartbeat = HeartbeatMonitor::new(0, start);
        assert_eq!(heartbeat.check(1, 1, start + STEP), Verdict::Quiet);
        let back = start + 10 * PEER_SILENCE;
        assert_eq!(heartbeat.check(1, 1, back), Verdict::Due);
        assert_eq!(heartbeat.check(1, 2, back + STEP), Verdict::Quiet);
        // A peer that remains silent still times out.
        let verdicts: Vec<_> = (2..200)
            .map(|step| heartbeat.check(1, u64::from(step), back + STEP * step))
            .collect();
        assert!(matches!(verdicts.last(), Some(Verdict::Silent(_))));
    }
}
