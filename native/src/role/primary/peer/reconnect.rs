//! Decides which peer a disconnected primary dials next, and when. Performs no I/O.
//!
//! While one peer may hold a promotable replica, the primary dials no other. Acks from a second replica would release
//! output that the first replica, if promoted, would know nothing about.

use std::time::Instant;

/// Round-robin selection among the configured peers.
#[derive(Debug)]
pub(super) struct Reconnect {
    peers: usize,
    /// Index of the current peer.
    peer: usize,
    /// Consecutive failed attempts.
    failures: usize,
    /// End of the back-off period.
    not_before: Option<Instant>,
}

impl Reconnect {
    /// Starts at index `peer` in a list of length `peers`.
    pub(super) fn new(peers: usize, peer: usize) -> Self {
        Self {
            peers,
            peer,
            failures: 0,
            not_before: None,
        }
    }

    /// Index of the peer that is connected or is being dialed.
    pub(super) fn peer(&self) -> usize {
        self.peer
    }

    /// Whether the back-off period is still running.
    pub(super) fn must_wait(&self, now: Instant) -> bool {
        self.not_before.is_some_and(|after| now < after)
    }

    /// Records a successful connection.
    pub(super) fn connected(&mut self) {
        self.failures = 0;
        self.not_before = None;
    }

    /// Records a failed attempt. Moves to the next peer only if the guest is `solo`, that is, has no replica.
    pub(super) fn failed(&mut self, solo: bool) {
        self.failures = self.failures.saturating_add(1);
        if solo {
            self.peer = (self.peer + 1) % self.peers;
        }
    }

    /// Records a failure and suspends dialing.
    pub(super) fn back_off(&mut self, until: Instant, solo: bool) {
        self.failed(solo);
        // A pending demotion must not wait for a replica during the back-off.
        self.failures = self.peers;
        self.not_before = Some(until);
    }

    /// Whether every eligible peer has been tried without success.
    pub(super) fn attempts_exhausted(&self, solo: bool) -> bool {
        self.failures >= if solo { self.peers } else { 1 }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn solo_primary_rotates_through_peers_until_one_connects() {
        let mut reconnect = Reconnect::new(3, 0);
        let mut dialed = Vec::new();
        for _ in 0..5 {
            dialed.push(reconnect.peer());
            reconnect.failed(true);
        }
        assert_eq!(dialed, [0, 1, 2, 0, 1]);
        reconnect.connected();
        assert_eq!(reconnect.peer(), 2);
        assert!(!reconnect.attempts_exhausted(true));
    }

    #[test]
    fn attempts_are_exhausted_after_all_eligible_peers_fail() {
        let mut reconnect = Reconnect::new(2, 0);
        reconnect.failed(true);
        assert!(!reconnect.attempts_exhausted(true));
        reconnect.failed(true);
        assert!(reconnect.attempts_exhausted(true));
        reconnect.connected();
        reconnect.failed(false);
        assert!(reconnect.attempts_exhausted(false));
    }

    #[test]
    fn back_off_delays_dialing_and_counts_as_exhausted() {
        let now = Instant::now();
        let later = now + std::time::Duration::from_secs(30);
        let mut reconnect = Reconnect::new(2, 0);
        reconnect.back_off(later, true);
        assert!(reconnect.must_wait(now) && reconnect.attempts_exhausted(true));
        assert_eq!(reconnect.peer(), 1);
        assert!(!reconnect.must_wait(later));
    }

    proptest! {
        #[test]
        fn only_the_possible_replica_holder_is_dialed(
            peers in 1_usize..6,
            before in 0_usize..20,
            back_offs in prop::collection::vec(any::<bool>(), 0..20),
        ) {
            let mut reconnect = Reconnect::new(peers, 0);
            (0..before).for_each(|_| reconnect.failed(true));
            reconnect.connected();
            let holder = reconnect.peer();
            for back_off in back_offs {
                if back_off {
                    reconnect.back_off(Instant::now(), false);
                } else {
                    reconnect.failed(false);
                }
                prop_assert_eq!(reconnect.peer(), holder);
            }
        }
    }
}
