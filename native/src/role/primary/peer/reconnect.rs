//! Decides which peer a disconnected primary dials next, and when. Performs no I/O.
//!
//! While one peer may hold a promotable replica, the primary dials no other. Acks from a second replica would release
//! output that the first replica, if promoted, would know nothing about.

use std::time::Instant;

use crate::spec::Peer;

/// Round-robin selection among the configured peers. The list can change at any time.
#[derive(Debug, Default)]
pub(super) struct Reconnect {
    /// The node that is connected or is being dialed.
    node: String,
    /// Its last known address. It outlives the node's removal from the list.
    target: Option<Peer>,
    /// Consecutive failed attempts.
    failures: usize,
    /// End of the back-off period.
    not_before: Option<Instant>,
}

impl Reconnect {
    /// Starts with `node`, which may hold the replica.
    pub(super) fn with_holder(node: String, peers: &[Peer]) -> Self {
        let target = peers.iter().find(|peer| peer.node == node).cloned();
        Self {
            node,
            target,
            ..Self::default()
        }
    }

    /// Name of the peer that is connected or is being dialed.
    pub(super) fn node(&self) -> &str {
        &self.node
    }

    /// Returns the peer to dial, at its current address. Only a `solo` primary gives up a peer that is no longer listed.
    pub(super) fn select(&mut self, peers: &[Peer], solo: bool) -> Option<Peer> {
        match peers.iter().find(|peer| peer.node == self.node) {
            Some(listed) => self.move_to(Some(listed)),
            None if solo => self.move_to(peers.first()),
            None => {}
        }
        self.target.clone()
    }

    fn move_to(&mut self, peer: Option<&Peer>) {
        if let Some(peer) = peer {
            self.node.clone_from(&peer.node);
        }
        self.target = peer.cloned();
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
    pub(super) fn failed(&mut self, peers: &[Peer], solo: bool) {
        self.failures = self.failures.saturating_add(1);
        if solo {
            let mut rest = peers.iter().skip_while(|peer| peer.node != self.node);
            let next = rest.nth(1).or(peers.first());
            self.move_to(next);
        }
    }

    /// Records a failure and suspends dialing.
    pub(super) fn back_off(&mut self, until: Instant, peers: &[Peer], solo: bool) {
        self.failed(peers, solo);
        // A pending demotion must not wait for a replica during the back-off.
        self.failures = self.failures.max(peers.len());
        self.not_before = Some(until);
    }

    /// Whether every eligible peer has been tried without success.
    pub(super) fn attempts_exhausted(&self, peers: &[Peer], solo: bool) -> bool {
        let eligible = if solo {
            peers.len()
        } else {
            usize::from(self.target.is_some())
        };
        self.failures >= eligible
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn peers(numbers: impl IntoIterator<Item = u8>) -> Vec<Peer> {
        let peer = |number| Peer {
            node: format!("n{number}"),
            address: [10, 0, 0, number].into(),
            port: 7900,
            rdma: false,
        };
        numbers.into_iter().map(peer).collect()
    }

    #[test]
    fn solo_primary_rotates_through_peers_until_one_connects() {
        let (mut reconnect, peers) = (Reconnect::default(), peers(0..3));
        let mut dialed = Vec::new();
        for _ in 0..5 {
            dialed.push(reconnect.select(&peers, true).expect("a peer").node);
            reconnect.failed(&peers, true);
        }
        assert_eq!(dialed, ["n0", "n1", "n2", "n0", "n1"]);
        reconnect.connected();
        assert_eq!(reconnect.node(), "n2");
        assert!(!reconnect.attempts_exhausted(&peers, true));
    }

    #[test]
    fn attempts_are_exhausted_after_all_eligible_peers_fail() {
        let (mut reconnect, peers) = (Reconnect::default(), peers(0..2));
        reconnect.failed(&peers, true);
        assert!(!reconnect.attempts_exhausted(&peers, true));
        reconnect.failed(&peers, true);
        assert!(reconnect.attempts_exhausted(&peers, true));
        reconnect.connected();
        assert!(!reconnect.attempts_exhausted(&peers, false));
        reconnect.failed(&peers, false);
        assert!(reconnect.attempts_exhausted(&peers, false));
    }

    #[test]
    fn back_off_delays_dialing_and_counts_as_exhausted() {
        let now = Instant::now();
        let later = now + std::time::Duration::from_secs(30);
        let peers = peers(0..2);
        let mut reconnect = Reconnect::with_holder("n0".to_owned(), &peers);
        reconnect.back_off(later, &peers, true);
        assert!(reconnect.must_wait(now) && reconnect.attempts_exhausted(&peers, true));
        assert_eq!(reconnect.node(), "n1");
        assert!(!reconnect.must_wait(later));
    }

    #[test]
    fn holder_is_dialed_at_its_last_known_address_until_the_guest_is_solo() {
        let mut listed = peers([2, 3]);
        let mut reconnect = Reconnect::with_holder("n2".to_owned(), &listed);
        listed[0].port = 7901;
        assert_eq!(reconnect.select(&listed, false).as_ref(), Some(&listed[0]));
        let (removed, rest) = listed.split_at(1);
        assert_eq!(reconnect.select(rest, false).as_ref(), removed.first());
        assert_eq!(reconnect.select(rest, true).as_ref(), rest.first());
        assert_eq!(reconnect.select(&[], true), None);
    }

    proptest! {
        #[test]
        fn only_the_possible_replica_holder_is_dialed(
            steps in prop::collection::vec((any::<bool>(), prop::collection::btree_set(0_u8..4, 0..4)), 0..20),
        ) {
            let mut reconnect = Reconnect::with_holder("n1".to_owned(), &[]);
            for (back_off, numbers) in steps {
                let peers = peers(numbers);
                if back_off {
                    reconnect.back_off(Instant::now(), &peers, false);
                } else {
                    reconnect.failed(&peers, false);
                }
                prop_assert!(reconnect.select(&peers, false).is_none_or(|peer| peer.node == "n1"));
            }
        }
    }
}
