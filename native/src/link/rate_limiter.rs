//! Limits the concurrency and rate of handshakes, which bounds their threads and CPU time. Each peer address has its own
//! quota, so unknown clients cannot lock a peer out.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::limits::{HANDSHAKES_MAX, HANDSHAKES_PER_SECOND};

/// A handshake slot. Dropping it frees the slot.
#[derive(Debug)]
pub(super) struct Slot(#[expect(dead_code, reason = "counted, never read")] Arc<()>);

/// Assigns handshake slots by source address.
#[derive(Debug)]
pub(super) struct RateLimiter {
    for_peers: Vec<(IpAddr, Pool)>,
    for_unknown: Pool,
}

#[derive(Debug)]
struct Pool {
    slots: Arc<()>,
    /// Handshakes that may still start in the current second.
    credit: usize,
    credited_at: Instant,
}

impl RateLimiter {
    pub(super) fn new(peers: impl Iterator<Item = IpAddr>, now: Instant) -> Self {
        let pool = || Pool {
            slots: Arc::new(()),
            credit: HANDSHAKES_PER_SECOND,
            credited_at: now,
        };
        Self {
            for_peers: peers.map(|peer| (peer.to_canonical(), pool())).collect(),
            for_unknown: pool(),
        }
    }

    /// Acquires a slot, or returns `None` if the address is over its quota.
    pub(super) fn acquire(&mut self, from: IpAddr, now: Instant) -> Option<Slot> {
        let from = from.to_canonical();
        let mut peers = self.for_peers.iter_mut();
        let peer = peers.find(|(address, _)| *address == from);
        peer.map_or(&mut self.for_unknown, |(_, pool)| pool)
            .acquire(now)
    }
}

impl Pool {
    fn acquire(&mut self, now: Instant) -> Option<Slot> {
        if now.saturating_duration_since(self.credited_at) >= Duration::from_secs(1) {
            self.credited_at = now;
            self.credit = HANDSHAKES_PER_SECOND;
        }
        if self.credit == 0 || Arc::strong_count(&self.slots) > HANDSHAKES_MAX {
            return None;
        }
        self.credit -= 1;
        Some(Slot(Arc::clone(&self.slots)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 77, 2, 1));
    const OTHER: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 77, 2, 2));
    const UNKNOWN: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 77, 2, 9));

    #[test]
    fn slots_are_limited_and_freed_on_drop() {
        let now = Instant::now();
        let mut rate_limiter = RateLimiter::new([PEER].into_iter(), now);
        let mut inside: Vec<_> = (0..HANDSHAKES_MAX)
            .map(|_| rate_limiter.acquire(UNKNOWN, now).expect("a free slot"))
            .collect();
        assert!(rate_limiter.acquire(UNKNOWN, now).is_none());
        assert!(
            rate_limiter.acquire(PEER, now).is_some(),
            "the peer must have its own quota"
        );
        inside.pop();
        assert!(rate_limiter.acquire(UNKNOWN, now).is_some());
    }

    #[test]
    fn rate_limit_of_unknown_clients_does_not_affect_peers() {
        let start = Instant::now();
        let mut rate_limiter = RateLimiter::new([PEER, OTHER].into_iter(), start);
        for second in 0..10 {
            let now = start + Duration::from_secs(second);
            let entered = (0..1000).filter(|_| rate_limiter.acquire(UNKNOWN, now).is_some());
            assert_eq!(entered.count(), HANDSHAKES_PER_SECOND);
            assert!(rate_limiter.acquire(PEER, now).is_some());
            assert!(rate_limiter.acquire(OTHER, now).is_some());
        }
    }

    #[test]
    fn recognizes_ipv4_mapped_peer_address() {
        let now = Instant::now();
        let mut rate_limiter = RateLimiter::new([PEER].into_iter(), now);
        let IpAddr::V4(peer) = PEER else {
            unreachable!("an IPv4 address")
        };
        while rate_limiter.acquire(UNKNOWN, now).is_some() {}
        assert!(
            rate_limiter
                .acquire(IpAddr::V6(peer.to_ipv6_mapped()), now)
                .is_some()
        );
    }
}
