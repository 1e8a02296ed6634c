//! Applies new limits and link settings to a running engine.
//!
//! New link settings never close the established link. The primary dials with them, and the secondary replaces the link
//! when that handshake succeeds (`primary/peer/dial.rs`).

use std::cell::Cell;

use super::{Engine, PeerLink, Ports};
use crate::control::messages::{RdmaStatus, Transport};
use crate::control::{ErrorCode, OkBody, ReplyHandle};
use crate::guest::RunControl;
use crate::link::Accept;
use crate::spec::{LinkSettings, Peer, TransportChoice, UserLimits};
use crate::support::report;

/// Why a link uses TCP from the change of `rdma` until its replacement.
const OLDER_LINK: &str =
    "the link was established without rdma: wait until the primary has applied rdma=true";

/// Counts the changes of the link settings that need a new connection.
#[derive(Debug, Default)]
pub struct LinkRevisions {
    /// The revision of the current settings.
    pub(super) configured: u64,
    /// The revision with which the last connection was established.
    pub(super) established: Cell<u64>,
}

impl LinkRevisions {
    pub(super) fn is_link_stale(&self) -> bool {
        self.configured != self.established.get()
    }
}

impl<P: Ports> Engine<P> {
    /// Replaces the limits, unless one is out of range. The role then updates its own copies.
    pub(super) fn set_limits(&mut self, guest: &P::Vm, limits: UserLimits, reply: ReplyHandle) {
        if let Err(error) = limits.check() {
            return reply.error(ErrorCode::BadRequest, error.to_string());
        }
        tracing::info!(?limits, "limits changed");
        self.spec.limits = limits;
        guest.set_time_catch_up(self.spec.time_catch_up_max());
        reply.ok(OkBody::Empty);
    }

    /// Replaces the link settings. Changes nothing if they are invalid or the new endpoint cannot be bound.
    pub(super) fn set_link(&mut self, link: LinkSettings, reply: ReplyHandle) {
        let applied = match link.check(&self.spec.node) {
            Ok(()) => (self.listener.reconfigure(&link)).map_err(|error| report::chain(&error)),
            Err(error) => Err(error.to_string()),
        };
        if let Err(message) = applied {
            return reply.error(ErrorCode::BadRequest, message);
        }
        tracing::info!(?link, "link settings changed");
        let (mut peer, mut is_connected, mut uses_rdma) = (None, false, false);
        self.shared_status.update(|status| {
            (peer, is_connected) = (status.peer.node.clone(), status.peer.connected);
            uses_rdma = status.rdma.as_ref().is_some_and(|rdma| rdma.active);
            if is_connected && !uses_rdma && link.rdma != self.spec.rdma {
                status.rdma = link.rdma.then(|| RdmaStatus {
                    active: false,
                    reason: Some(OLDER_LINK.to_owned()),
                });
            }
        });
        let is_peer = |one: &&Peer| Some(&one.node) == peer.as_ref();
        let new = link.peers.iter().find(is_peer);
        let old = self.spec.peers.iter().find(is_peer);
        let has_peer_moved =
            new.is_some() && new.map(Peer::socket_address) != old.map(Peer::socket_address);
        // The nodes apply `rdma` in any order, so the peer may have declined SMC on the established link.
        let has_peer_gained_rdma =
            new.is_some_and(|peer| peer.rdma) && !old.is_some_and(|peer| peer.rdma);
        if link.key_replaced
            || has_peer_moved
            || (has_peer_gained_rdma && !uses_rdma)
            || link.listen.address != self.spec.listen.address
            || link.transport != self.spec.transport
            || link.rdma != self.spec.rdma
        {
            self.link_revisions.configured += 1;
        }
        (self.spec.listen, self.spec.peers) = (link.listen, link.peers);
        (self.spec.transport, self.spec.rdma) = (link.transport, link.rdma);
        if !is_connected {
            self.publish_transport();
        }
        reply.ok(OkBody::Empty);
    }

    /// Records a new connection that uses the settings of `revision`.
    pub(super) fn note_established(&self, revision: u64) {
        self.link_revisions.established.set(revision);
        if !self.link_revisions.is_link_stale() {
            self.publish_transport();
        }
    }

    /// Publishes whether a new `link` uses RDMA, if that is configured.
    pub(super) fn publish_rdma(&self, link: &PeerLink<P>) {
        let rdma = self.spec.rdma.then(|| {
            let reason = link.rdma_obstacle();
            if let Some(reason) = &reason {
                tracing::warn!("the sync link uses TCP instead of RDMA: {reason}");
            }
            let active = reason.is_none();
            RdmaStatus { active, reason }
        });
        self.shared_status.update(|status| status.rdma = rdma);
    }

    /// While a link is established, the status shows its transport and not the configured one.
    pub(super) fn publish_transport(&self) {
        let transport = match self.spec.transport {
            TransportChoice::Tls { .. } => Transport::Tls,
            TransportChoice::Plain => Transport::Plain,
        };
        self.shared_status
            .update(|status| status.transport = transport);
    }
}
