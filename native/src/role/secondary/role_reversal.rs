//! The secondary's part in a role reversal, on both hosts. See `role/primary/switchover/role_reversal.rs`.

use std::time::Instant;

use super::{Connection, Engine, Peer, Ports};
use crate::guest::{GuestError, Memory};
use crate::limits::MIRRORING_BACKLOG_MAX_BYTES;
use crate::link::LinkError;
use crate::role::replica::{Replica, ReplicaState};
use crate::support::report;
use crate::wire::{ControlKind, FrameKind};

/// State of dirty tracking on the target. It must be active before the guest resumes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Tracking {
    /// Tracking is disabled.
    #[default]
    Off,
    /// RAM is being write-protected, one part per iteration.
    Beginning { generation: u64 },
    /// Tracking is active for a role reversal that starts `generation`.
    On { generation: u64 },
}

/// The former primary that holds a replica. Also set if the link failed after the preparation, when it may hold one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaHolder {
    /// The generation that this node must start.
    pub generation: u64,
    /// Its name. It counts as the holder even if the peer list lacks it.
    pub node: String,
}

/// A role reversal that is being prepared, or has just happened.
#[derive(Default)]
pub struct RoleReversal {
    pub tracking: Tracking,
    pub holder: Option<ReplicaHolder>,
    /// On the former primary, inbound packets are forwarded to the new primary until this time.
    pub forwarding_until: Option<Instant>,
}

impl RoleReversal {
    /// Handles the primary's request to prepare a role reversal.
    pub fn prepare<P: Ports>(&mut self, engine: &Engine<P>, guest: &mut P::Vm, generation: u64) {
        if !guest.tracks_without_full_capture() {
            // No reply is needed. The primary's preparation times out shortly.
            return;
        }
        match guest.track() {
            Ok(()) => self.tracking = Tracking::Beginning { generation },
            Err(error) => self.abort(engine, &error),
        }
    }

    /// Write-protects the next part of RAM. Sends `Prepared` after the last part.
    pub fn advance<P: Ports>(
        &mut self,
        engine: &Engine<P>,
        guest: &mut P::Vm,
        replica: &Replica,
        peer: &mut Peer<P>,
    ) -> Result<(), LinkError> {
        let Tracking::Beginning { generation } = self.tracking else {
            return Ok(());
        };
        match guest.track_more() {
            Ok(false) => {}
            Ok(true) => {
                self.tracking = Tracking::On { generation };
                let kind = ControlKind::Prepared;
                peer.send(|encoder| encoder.control(kind, replica.generation, replica.epoch, &[]))?;
            }
            Err(error) => self.abort(engine, &error),
        }
        Ok(())
    }

    fn abort<P: Ports>(&mut self, engine: &Engine<P>, error: &GuestError) {
        self.tracking = Tracking::Off;
        let why = report::chain(error);
        engine.report_replication_error(format!(
            "failed to prepare the role reversal on the switchover target: {why}"
        ));
    }

    /// Accepts the switchover from `node`. `keeps` is the new generation if that node retains a replica.
    pub fn accept(
        &mut self,
        replica: &mut Replica,
        node: &str,
        keeps: Option<u64>,
    ) -> Result<(), LinkError> {
        self.holder = match (keeps, self.tracking) {
            (None, _) => None,
            (Some(generation), Tracking::On { generation: due })
                if generation == due && generation > replica.generation =>
            {
                let node = node.to_owned();
                Some(ReplicaHolder { generation, node })
            }
            _ => {
                let state = "this side has not prepared a role reversal";
                return Err(LinkError::unexpected(FrameKind::Handover, state));
            }
        };
        replica.state = ReplicaState::HandedOver;
        Ok(())
    }

    /// Handles a disconnection from `node` after a role reversal was prepared. That node may already have become a
    /// replica. After a promotion, output must therefore wait for its acks or for confirmation that it is outdated.
    pub fn lose_link(&mut self, replica: &Replica, node: &str) {
        let tracking = std::mem::take(&mut self.tracking);
        if let (Tracking::On { generation }, ReplicaState::InSync) = (tracking, replica.state)
            && generation > replica.generation
        {
            let node = node.to_owned();
            self.holder = Some(ReplicaHolder { generation, node });
        }
    }

    /// Whether inbound packets still need forwarding to the new primary.
    pub fn is_forwarding<P: Ports>(
        &mut self,
        replica: &Replica,
        peer: &Peer<P>,
        now: Instant,
    ) -> bool {
        // The new primary has released its first epoch, so the switches have learned the guest's location.
        let is_known = replica.epoch > 1;
        self.forwarding_until = (self.forwarding_until).filter(|&until| !is_known && now < until);
        self.forwarding_until.is_some() && peer.is_connected()
    }
}

/// Forwards a packet to the new primary and records it as a mirrored input.
pub fn forward<P: Ports>(replica: &mut Replica, peer: &mut Peer<P>, packet: &[u8]) {
    replica.note_input(packet);
    if let Some(Connection {
        link, generation, ..
    }) = &mut peer.connection
        && link.outgoing.pending_bytes() <= MIRRORING_BACKLOG_MAX_BYTES
    {
        (link.encoder()).control(ControlKind::Input, *generation, replica.epoch, packet);
    }
}
