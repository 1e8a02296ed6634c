//! Events that the engine sends to subscribers.

use serde::{Deserialize, Serialize};

use super::status::{Role, State};

/// An asynchronous notification from the engine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
pub enum Event {
    /// Role, state or generation changed.
    State {
        /// The engine's replication role.
        role: Role,
        /// State of the engine.
        state: State,
        /// The guest's generation.
        generation: u64,
        /// The last epoch, as in [`Status::epoch`](super::Status::epoch).
        epoch: u64,
    },
    /// The secondary confirmed that its replica is outdated.
    PeerOutdated {
        /// The generation.
        generation: u64,
    },
    /// The peer has missed its heartbeats. A primary reports this only while output release depends on the peer.
    PeerSilent {
        /// The generation of its replica.
        generation: u64,
    },
    /// The guest powered itself off.
    GuestEnded {
        /// The guest's final generation.
        generation: u64,
    },
    /// The engine is about to exit after an error.
    Fatal {
        /// The error message.
        message: String,
        /// Whether a disk I/O error caused the exit. The guest's writes to that disk are then no longer in flight.
        disks_refuse: bool,
    },
}

/// The wire format of an event: `{"v":1,"event":…}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventLine {
    /// [`CONTROL_VERSION`](crate::control::limits::CONTROL_VERSION).
    pub v: u64,
    /// The event.
    #[serde(flatten)]
    pub event: Event,
}
