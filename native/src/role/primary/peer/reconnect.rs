//! Decides which peer a disconnected primary dials next, and when. Performs no I/O.
//!
//! While one peer may hold a promotable replica, the primary dials no other. Acks from a second replica would release
//! output that the first replica, if promoted, would know nothing about.

use std::time::Instant;

/// Round-robin selection among the configured peers.
#[derive(Debug)]
pub(super) struct Calls {
    peers: usize,
    /// Index of the current peer.
    peer: usize,
    /// Consecutive failed attempts.
    in_vain: usize,
    /// End of the back-off period.
    not_before: Option<Instant>,
}

impl Calls {
    /// Starts at index `peer` in a list of length `peers`.
    pub(super) fn of(peers: usize, peer: usize) -> Self {
        Self {
            peers,
            peer,
            in_vain: 0,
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
    pub(super) fn met(&mut self) {
        self.in_vain = 0;
        self.not_before = None;
    }

    /// Records a failed attempt. Moves to the next peer only if the guest is `solo`, that is, has no replica.
    pub(super) fn failed(&mut self, solo: bool) {
        self.in_vain = self.in_vain.saturating_add(1);
        if solo {
            self.peer = (self.peer + 1) % self.peers;
        }
    }

    /// Records a failure and suspends dialing.
    pub(super) fn rest(&mut self, until: Instant, solo: bool) {
        self.failed(solo);
        // A pending demotion must not wait for a replica during the back-off.
        self.in_vain = self.peers;
        self.not_before = Some(until);
    }

    /// Whether every eligible peer has been tried without success.
    pub(super) fn are_in_vain(&self, solo: bool) -> bool {
        self.in_vain >= if solo { self.peers } else { 1 }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn solo_primary_rotates_through_peers_until_one_connects() {
        let mut calls = Calls::of(3, 0);
        let mut called = Vec::new();
        for _ in 0..5 {
            called.push(calls.peer());
            calls.failed(true);
        }
        assert_eq!(called, [0, 1, 2, 0, 1]);
        calls.met();
        assert_eq!(calls.peer(), 2);
        assert!(!calls.are_in_vain(true));
    }

    #[test]
    fn attempts_are_exhausted_after_all_eligible_peers_fail() {
        let mut calls = Calls::of(2, 0);
        calls.failed(true);
        assert!(!calls.are_in_vain(true));
        calls.failed(true);
        assert!(calls.are_in_vain(true));
        calls.met();
        calls.failed(false);
        assert!(calls.are_in_vain(false));
    }

    #[test]
    fn back_off_delays_dialing_and_counts_as_exhausted() {
        let now = Instant::now();
        let later = now + std::time::Duration::from_secs(30);
        let mut calls = Calls::of(2, 0);
        calls.rest(later, true);
        assert!(calls.must_wait(now) && calls.are_in_vain(true));
        assert_eq!(calls.peer(), 1);
        assert!(!calls.must_wait(later));
    }

    proptest! {
        #[test]
        fn only_the_possible_replica_holder_is_dialed(
            peers in 1_usize..6,
            before in 0_usize..20,
            rests in prop::collection::vec(any::<bool>(), 0..20),
        ) {
            let mut calls = Calls::of(peers, 0);
            (0..before).for_each(|_| calls.failed(true));
            calls.met();
            let holder = calls.peer();
            for rest in rests {
                if rest {
                    calls.rest(Instant::now(), false);
                } else {
                    calls.failed(false);
                }
                prop_assert_eq!(calls.peer(), holder);
            }
        }
    }
}
