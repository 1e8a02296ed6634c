//! The connection to the secondary, and what is known about its replica. This part returns or records a failure of the link,
//! and its caller closes the link.

mod ack_timeout;
mod addresses;
mod avoidance;
mod base;
mod changes;
mod delay;
mod dial;
mod dial_errors;
mod probe;
mod reconnect;
mod sync_points;
mod transfer;

use std::time::{Duration, Instant};

use uuid::Uuid;

use self::ack_timeout::AckTimeout;
use self::addresses::SentAddresses;
use self::avoidance::Avoidance;
use self::base::{Base, KnownReplica};
use self::delay::DelayMeter;
use self::dial_errors::DialErrors;
use self::probe::Probe;
use self::reconnect::Reconnect;
use super::{Engine, Execution, OutputCommit, PeerLink, Ports};
use crate::control::Event;
use crate::limits::PEER_QUIET;
use crate::link::LinkError;
use crate::release::PeerOutdated;
use crate::spec;
use crate::support::fault::{Fault, is_injected};
use crate::wire::{Header, Welcome};

/// Interval at which the `PeerOutdated` event is repeated until the supervisor acts on it.
const REPEAT_OUTDATED_EVERY: Duration = Duration::from_secs(1);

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
pub struct Peer<P: Ports> {
    link: Option<PeerLink<P>>,
    /// The error of a failed write, until the part that wrote has returned.
    failure: Option<LinkError>,
    ack_timeout: AckTimeout,
    pub delay: DelayMeter,
    /// The node whose delays were measured.
    measured: String,
    avoidance: Avoidance,
    probe: Option<Probe<P>>,
    reconnect: Reconnect,
    /// The revision of the link settings with which the current connection attempt began, and its start.
    dialing: Option<(u64, Instant)>,
    /// The earliest time for another attempt to replace the established link.
    relink_after: Option<Instant>,
    /// The peer's kernel release.
    kernel: Option<String>,
    /// The engine that holds the replica or is receiving it.
    replica_holder: Option<Uuid>,
    base: Option<Base>,
    /// The secondary's outdate notice, until it is used or invalidated.
    outdated: Option<PeerOutdated>,
    last_outdated_event: Instant,
    dial_errors: DialErrors,
    /// The revision of the change record that has been sent on the current link.
    changes_sent: u64,
    addresses_sent: Option<SentAddresses>,
    next_sync_point: Instant,
}

impl<P: Ports> Peer<P> {
    /// Starts disconnected.
    pub fn new(now: Instant) -> Self {
        Self {
            link: None,
            failure: None,
            ack_timeout: AckTimeout::default(),
            delay: DelayMeter::default(),
            measured: String::new(),
            avoidance: Avoidance::default(),
            probe: None,
            reconnect: Reconnect::default(),
            dialing: None,
            relink_after: None,
            kernel: None,
            replica_holder: None,
            base: None,
            outdated: None,
            last_outdated_event: now,
            dial_errors: DialErrors::default(),
            changes_sent: 0,
            addresses_sent: None,
            next_sync_point: now,
        }
    }

    /// Adopts the former primary as the secondary after a role reversal.
    pub fn adopt(&mut self, peers: &[spec::Peer], kept: PeerReplica<P>) {
        self.replica_holder = Some(kept.holder);
        self.measured.clone_from(&kept.node);
        self.reconnect = Reconnect::with_holder(kept.node, peers);
        (self.link, self.kernel) = (kept.link, kept.kernel);
    }

    /// Name of the peer node that is connected or is being dialed.
    pub fn name(&self) -> &str {
        self.reconnect.node()
    }

    pub fn link(&self) -> Option<&PeerLink<P>> {
        self.link.as_ref()
    }

    /// Removes the link, to close it or to pass it to the secondary role.
    pub fn take_link(&mut self) -> Option<PeerLink<P>> {
        self.failure = None;
        self.delay.interrupt();
        self.link.take()
    }

    /// Whether the secondary has confirmed a complete replica on the current link.
    pub fn is_confirmed(&self) -> bool {
        self.link().is_some_and(|link| link.confirmed)
    }

    /// Records an ack. Returns true if it is the first on the current link.
    pub fn confirm(&mut self) -> bool {
        (self.link.as_mut()).is_some_and(|link| !std::mem::replace(&mut link.confirmed, true))
    }

    pub fn is_silent(&self) -> bool {
        self.link().is_some_and(|link| link.silence() >= PEER_QUIET)
    }

    pub fn kernel(&self) -> Option<&str> {
        self.kernel.as_deref()
    }

    pub fn replica_holder(&self) -> Option<Uuid> {
        self.replica_holder
    }

    /// Forces an initial sync on the next connection.
    pub fn forget_replica(&mut self) {
        self.replica_holder = None;
    }

    /// Returns the secondary's last epoch if replication can continue from it without an initial sync.
    pub fn epoch_to_continue(
        &self,
        engine: &Engine<P>,
        guest: &Execution<P>,
        output: &OutputCommit,
        welcome: &Welcome,
    ) -> Option<u64> {
        let replica = welcome.replica.as_ref()?;
        let known = KnownReplica {
            holder: self.replica_holder?,
            generation: guest.generation(),
            acked_epoch: output.acked_epoch(),
        };
        // The output of epochs whose acks were lost is released with the next epoch.
        let continues = output.is_replicated()
            && known.is(replica, welcome.engine_id, engine.id)
            // The epoch was unbounded during shutdown. It may exceed the secondary's transaction size limit.
            && !(guest.lifecycle.is_shutting_down() && guest.policy.is_large());
        continues.then_some(replica.epoch)
    }

    /// Records that the engine `holder` is about to receive a new replica.
    pub fn begin_replica(&mut self, holder: Uuid) {
        self.replica_holder = Some(holder);
        if !is_injected(Fault::StaleOutdateNotice) {
            self.outdated = None;
        }
    }

    /// Handles an outdate notice: the secondary will never resume this generation.
    pub fn note_outdated(&mut self, header: &Header, generation: u64, output: &OutputCommit) {
        tracing::info!(
            generation = header.generation,
            "the secondary is stopping and has marked its replica outdated"
        );
        let proof = PeerOutdated::from_frame(header, generation);
        self.outdated = proof.filter(|_| output.is_replicated()).or(self.outdated);
    }

    /// Tells the supervisor of an outdate notice that permits solo mode. Returns false if there is none.
    pub fn report_outdated(&self, engine: &Engine<P>, output: &OutputCommit) -> bool {
        let Some(proof) = self.outdated.filter(|_| output.is_replicated()) else {
            return false;
        };
        let generation = proof.generation();
        engine.events.send(Event::PeerOutdated { generation });
        true
    }

    /// Repeats that event, because a restarted supervisor may have missed it.
    pub fn repeat_outdated(&mut self, engine: &Engine<P>, output: &OutputCommit) {
        let now = engine.now();
        if now >= self.last_outdated_event + REPEAT_OUTDATED_EVERY
            && self.report_outdated(engine, output)
        {
            self.last_outdated_event = now;
        }
    }

    pub fn outdated(&self) -> Option<PeerOutdated> {
        self.outdated
    }

    pub fn clear_outdated(&mut self) {
        self.outdated = None;
    }
}
