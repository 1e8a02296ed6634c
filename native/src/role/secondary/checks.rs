//! Decides whether the secondary refuses a command. Performs no I/O.

use super::role_reversal::ReplicaHolder;
use super::{Engine, Peer, Ports};
use crate::control::ErrorCode;
use crate::role::replica::{Replica, ReplicaState};
use crate::support::fault::{Fault, is_injected};

/// Why a command is refused, if it is.
pub type Refusal = Option<(ErrorCode, String)>;

/// `percent` is the progress of an initial sync.
pub fn refuse_hot<P: Ports>(
    engine: &Engine<P>,
    replica: &Replica,
    holder: Option<&ReplicaHolder>,
    percent: u8,
    generation: u64,
    known_connections: Option<u64>,
) -> Refusal {
    let is_known = known_connections.is_none_or(|known| known == engine.connections());
    if !is_known && !is_injected(Fault::StaleEarlyResume) {
        let message = format!(
            "promotion cancelled: a primary of {} has connected since the request",
            engine.spec.resource
        );
        return Some((ErrorCode::PeerIsPrimary, message));
    }
    if !replica.is_complete() && !is_injected(Fault::PromoteAnything) {
        let how_far = match replica.state {
            ReplicaState::Receiving => format!("receiving, {percent}%"),
            _ => "empty".to_owned(),
        };
        let message = format!(
            "the replica of {} on {} is not complete ({how_far}); wait for the initial sync",
            engine.spec.resource, engine.spec.node
        );
        return Some((ErrorCode::ReplicaIncomplete, message));
    }
    if let Some(due) = holder.map(|holder| holder.generation)
        && generation != due
    {
        let message = format!(
            "the switchover requires generation {due}, not {generation}: the former primary holds a replica for it"
        );
        return Some((ErrorCode::StaleGeneration, message));
    }
    (generation <= replica.generation).then(|| {
        let message = format!(
            "generation {generation} is not above the replica's generation {}",
            replica.generation
        );
        (ErrorCode::StaleGeneration, message)
    })
}

pub fn refuse_cold<P: Ports>(engine: &Engine<P>, replica: &Replica, peer: &Peer<P>) -> Refusal {
    if let Some(connection) = &peer.connection {
        let message = format!(
            "cannot cold-start: {} is already running {}",
            connection.node, engine.spec.resource
        );
        return Some((ErrorCode::PeerIsPrimary, message));
    }
    replica.is_complete().then(|| {
        let message =
            "cannot cold-start: this node has a complete replica; use a hot promotion".to_owned();
        (ErrorCode::WrongRole, message)
    })
}

/// Refuses to outdate a replica that a connected primary relies on, or that received a switchover.
pub fn refuse_outdate<P: Ports>(replica: &Replica, peer: &Peer<P>, through: u64) -> Refusal {
    let is_concerned = replica.is_complete() && replica.generation <= through;
    let is_needed = peer.is_connected() || replica.state == ReplicaState::HandedOver;
    (is_concerned && is_needed).then(|| {
        let message = format!(
            "the replica of generation {} is in use ({:?})",
            replica.generation, replica.state
        );
        (ErrorCode::PeerIsPrimary, message)
    })
}
