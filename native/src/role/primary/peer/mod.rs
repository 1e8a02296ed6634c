//! The connection to the secondary, and what is known about its replica.

mod ack_timeout;
mod changes;
mod connection;
mod dial;
mod dial_errors;
mod reconnect;

use std::time::Instant;

use uuid::Uuid;

use self::ack_timeout::AckTimeout;
use self::dial_errors::DialErrors;
use self::reconnect::Reconnect;
use super::{PeerLink, Ports};
use crate::link::LinkError;
use crate::release::PeerOutdated;
use crate::spec;

/// The complete replica that the former primary retains after a role reversal.
pub struct PeerReplica<P: Ports> {
    /// The new generation.
    pub generation: u64,
    /// ID of the engine that holds the replica.
    pub holder: Uuid,
    /// Name of its node.
    pub node: String,
    /// Kernel release of that node.
    pub kernel: Option<String>,
    /// The link to that node, if it is still connected.
    pub link: Option<PeerLink<P>>,
}

/// The primary's view of its secondary.
pub(super) struct Peer<P: Ports> {
    link: Option<PeerLink<P>>,
    /// The error of a failed write, until the event loop closes the link.
    failure: Option<LinkError>,
    ack_timeout: AckTimeout,
    reconnect: Reconnect,
    /// The revision of the link settings with which the current connection attempt began.
    dialing: Option<u64>,
    /// The earliest time for another attempt to replace the established link.
    relink_after: Option<Instant>,
    /// The peer's kernel release.
    kernel: Option<String>,
    /// The engine that holds the replica or is receiving it.
    replica_holder: Option<Uuid>,
    /// The secondary's outdate notice, until it is used or invalidated.
    outdated: Option<PeerOutdated>,
    dial_errors: DialErrors,
    /// The revision of the change record that has been sent on the current link.
    changes_sent: u64,
}

impl<P: Ports> Peer<P> {
    /// Whether a connection attempt is in progress.
    pub(super) fn is_dialing(&self) -> bool {
        self.dialing.is_some()
    }

    /// Discards the result of the connection attempt in progress.
    pub(super) fn abandon_dial(&mut self) {
        self.dialing = None;
    }

    /// Starts disconnected.
    pub(super) fn new() -> Self {
        Self {
            link: None,
            failure: None,
            ack_timeout: AckTimeout::default(),
            reconnect: Reconnect::default(),
            dialing: None,
            relink_after: None,
            kernel: None,
            replica_holder: None,
            outdated: None,
            dial_errors: DialErrors::default(),
            changes_sent: 0,
        }
    }

    /// Adopts the former primary as the secondary after a role reversal.
    pub(super) fn adopt(&mut self, peers: &[spec::Peer], kept: PeerReplica<P>) {
        self.replica_holder = Some(kept.holder);
        self.reconnect = Reconnect::with_holder(kept.node, peers);
        (self.link, self.kernel) = (kept.link, kept.kernel);
    }

    pub(super) fn link(&self) -> Option<&PeerLink<P>> {
        self.link.as_ref()
    }

    /// The link, unless a write has failed on it.
    pub(super) fn sender(&mut self) -> Option<&mut PeerLink<P>> {
        self.link.as_mut().filter(|_| self.failure.is_none())
    }

    /// Whether a write has failed on a link that is not closed yet.
    pub(super) fn has_failed(&self) -> bool {
        self.failure.is_some()
    }

    /// Whether the link works and has no queued frames.
    pub(super) fn is_idle(&self) -> bool {
        !self.has_failed() && self.link().is_some_and(|link| link.outgoing.is_empty())
    }

    /// Removes the link, to close it or to pass it to the secondary role.
    pub(super) fn take_link(&mut self) -> Option<PeerLink<P>> {
        self.failure = None;
        self.link.take()
    }

    /// Whether the secondary has confirmed a complete replica on the current link.
    pub(super) fn is_confirmed(&self) -> bool {
        self.link().is_some_and(|link| link.confirmed)
    }

    pub(super) fn kernel(&self) -> Option<&str> {
        self.kernel.as_deref()
    }

    pub(super) fn replica_holder(&self) -> Option<Uuid> {
        self.replica_holder
    }

    /// Forces an initial sync on the next connection.
    pub(super) fn forget_replica(&mut self) {
        self.replica_holder = None;
    }

    pub(super) fn outdated(&self) -> Option<PeerOutdated> {
        self.outdated
    }

    pub(super) fn clear_outdated(&mut self) {
        self.outdated = None;
    }

    /// Records that the secondary has started to apply `pages` pages.
    pub(super) fn record_ack(&mut self, pages: usize) {
        self.ack_timeout.acked(pages);
    }

    /// Suspends dialing. Only a `solo` primary moves on to another peer.
    pub(super) fn back_off(&mut self, until: Instant, peers: &[spec::Peer], solo: bool) {
        self.reconnect.back_off(until, peers, solo);
    }

    /// Whether every eligible peer has been dialed without success.
    pub(super) fn attempts_exhausted(&self, peers: &[spec::Peer], solo: bool) -> bool {
        self.reconnect.attempts_exhausted(peers, solo)
    }
}
