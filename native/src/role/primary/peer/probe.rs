//! Tests an avoided node without delaying the guest: a handshake, which needs the node's CPU, and a burst of heartbeats,
//! which needs the link. The node receives no replica.

use std::time::{Duration, Instant};

use super::Peer;
use crate::role::primary::{PeerLink, Ports};
use crate::wire::ControlKind;

/// The time for the handshake and for a delayed TCP acknowledgement on healthy hosts.
const HEALTHY: Duration = Duration::from_millis(150);
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// A probe whose handshake has succeeded.
pub struct Probe<P: Ports> {
    link: PeerLink<P>,
    node: String,
    deadline: Instant,
}

impl<P: Ports> Peer<P> {
    /// Stops using the connected node. The caller then closes the link.
    pub fn avoid(&mut self, now: Instant) {
        self.avoidance.begin(self.reconnect.node(), now);
    }

    /// Accepts every node again.
    pub fn stop_avoiding(&mut self) {
        if self.avoided().next().is_some() {
            self.avoidance.end(None);
            self.probe = None;
            // The skipped attempts must not count as failures.
            self.reconnect.connected();
        }
    }

    pub fn avoided(&self) -> impl Iterator<Item = &String> {
        self.avoidance.nodes()
    }

    /// Continues a probe on the `link` that was dialed at `began`.
    pub(super) fn begin_probe(&mut self, mut link: PeerLink<P>, began: Instant) {
        let bytes = self.delay.test_bytes();
        while link.outgoing.bytes_encoded() < bytes {
            link.encoder().control(ControlKind::Heartbeat, 0, 0, &[]);
        }
        let min_rtt = link.tcp_info().unwrap_or_default().min_rtt;
        // The handshake takes as many round trips as the transfer.
        let deadline = began + HEALTHY + self.delay.transfer_time(bytes, 2 * min_rtt);
        let node = self.name().to_owned();
        self.probe = Some(Probe {
            link,
            node,
            deadline,
        });
    }

    pub fn advance_probe(&mut self, now: Instant) {
        let Some(Probe {
            link,
            node,
            deadline,
        }) = &mut self.probe
        else {
            return;
        };
        let is_in_time = link.flush(&[]).is_ok() && now <= *deadline;
        let is_delivered =
            !link.wants_write() && link.tcp_info().is_none_or(|it| it.unacked_bytes == 0);
        if is_delivered || !is_in_time {
            self.avoidance.record_probe(node, is_in_time, now);
            self.probe = None;
        }
    }

    /// When the probe or the wait for the secondary needs the event loop.
    pub fn next_poll(&self, now: Instant) -> Option<Instant> {
        (self.probe.as_ref()).map_or(self.delay.due(), |_| Some(now + POLL_INTERVAL))
    }
}
