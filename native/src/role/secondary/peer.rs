//! The connection from the primary. This part returns a failure of the link, and its caller closes the link.

use super::{Engine, Ports};
use crate::control::Event;
use crate::limits::{OUTDATE_NOTICE_TIMEOUT, PEER_QUIET};
use crate::link::LinkError;
use crate::role::PeerLink;
use crate::role::replica::{Replica, ReplicaState};
use crate::support::report;
use crate::wire::{ControlKind, Encoder};

/// An accepted connection from a primary.
pub struct Connection<P: Ports> {
    pub link: PeerLink<P>,
    /// The primary's generation.
    pub generation: u64,
    pub engine_id: uuid::Uuid,
    pub node: String,
    /// The primary's kernel release.
    pub kernel: Option<String>,
    /// The initial sync was rejected, so a disconnection is expected.
    pub sync_rejected: bool,
    /// The status shows the primary as unresponsive.
    pub is_silent: bool,
}

/// The secondary's view of its primary.
pub struct Peer<P: Ports> {
    pub connection: Option<Connection<P>>,
}

impl<P: Ports> Peer<P> {
    pub fn is_connected(&self) -> bool {
        self.connection.is_some()
    }

    pub fn link(&mut self) -> Option<&mut PeerLink<P>> {
        self.connection.as_mut().map(|it| &mut it.link)
    }

    /// Sends the frames that `encode` queues, without blocking. Does nothing without a link.
    pub fn send(&mut self, encode: impl FnOnce(&mut Encoder<'_>)) -> Result<(), LinkError> {
        if let Some(link) = self.link() {
            encode(&mut link.encoder());
            link.flush(&[])?;
        }
        Ok(())
    }

    /// Sends heartbeats, and reports an unresponsive primary. Fails if the primary times out.
    pub fn keep_alive(&mut self, engine: &Engine<P>) -> Result<(), LinkError> {
        let Some(connection) = &mut self.connection else {
            return Ok(());
        };
        let kept = connection.link.keep_alive(engine.now());
        (engine.shared_status).record_peer_activity(connection.link.last_received_at());
        let silent = connection.link.silence() >= PEER_QUIET;
        if std::mem::replace(&mut connection.is_silent, silent) != silent {
            (engine.shared_status).update(|status| status.peer.silent = silent);
            if silent {
                let generation = connection.generation;
                engine.events.send(Event::PeerSilent { generation });
            }
        }
        kept
    }

    /// Sends the outdate notice: this replica will never resume, so the primary need not wait for it.
    pub fn send_outdate_notice(&mut self, engine: &Engine<P>, replica: &Replica) {
        if replica.state != ReplicaState::HandedOver
            && let Some(Connection {
                link, generation, ..
            }) = &mut self.connection
        {
            (link.encoder()).control(ControlKind::OutdateNotice, *generation, replica.epoch, &[]);
            if let Err(error) = link.flush_all(&[], OUTDATE_NOTICE_TIMEOUT, &engine.clock, || {}) {
                let error = report::chain(&error);
                tracing::warn!(error, "failed to send the outdate notice to the primary");
            }
        }
    }
}
