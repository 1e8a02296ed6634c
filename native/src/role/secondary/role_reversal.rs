//! The secondary's part in a role reversal, on both hosts. See `role/primary/switchover/role_reversal.rs`.

use std::time::Instant;

use super::super::primary::RetainedReplica;
use super::super::replica::{Replica, ReplicaState};
use super::super::{Engine, Ports};
use super::Secondary;
use super::connection::Connection;
use crate::guest::{Memory, RunControl};
use crate::limits::{FORWARD_TIMEOUT, MIRRORING_BACKLOG_MAX_BYTES};
use crate::link::LinkError;
use crate::report;
use crate::wire::{ControlKind, FrameKind, Header};

/// State of dirty tracking on the target. It must be active before the guest resumes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Tracking {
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
pub(super) struct ReplicaHolder {
    /// The generation that this node must start.
    pub(super) generation: u64,
    /// Its name. It counts as the holder even if the peer list lacks it.
    pub(super) node: String,
}

impl<P: Ports> Secondary<P> {
    /// Creates an in-sync secondary from the state retained in a role reversal.
    pub fn from_retained(engine: &Engine<P>, retained: RetainedReplica<P>) -> Self {
        let mut secondary = Self::from_parts(
            engine,
            retained.guest,
            retained.fingerprint,
            retained.secondary_buffers,
        );
        let RetainedReplica {
            generation,
            new_primary,
            ..
        } = retained;
        // The standby QEMU may have started before the limit changed.
        (secondary.guest).set_time_catch_up(engine.spec.time_catch_up_max());
        secondary.assembly.expect(generation, 1);
        secondary.replica.begin(generation, new_primary);
        secondary
            .replica
            .keep(retained.device_state, retained.captured);
        secondary.forwarding_until = Some(engine.now() + FORWARD_TIMEOUT);
        secondary.link = retained.link.map(|link| Connection {
            link,
            generation,
            engine_id: new_primary,
            node: retained.node,
            kernel: retained.kernel,
            sync_rejected: false,
        });
        secondary.publish_status(engine);
        secondary
    }

    /// Handles the primary's request to prepare a role reversal.
    pub(super) fn prepare_role_reversal(&mut self, engine: &Engine<P>, generation: u64) {
        if !self.guest.tracks_without_full_capture() {
            // No reply is needed. The primary's preparation times out shortly.
            return;
        }
        match self.guest.track() {
            Ok(()) => self.tracking = Tracking::Beginning { generation },
            Err(error) => self.abort_role_reversal(engine, &report::chain(&error)),
        }
    }

    /// Write-protects the next part of RAM. Sends `Prepared` after the last part.
    pub(super) fn advance_tracking(&mut self, engine: &Engine<P>) {
        let Tracking::Beginning { generation } = self.tracking else {
            return;
        };
        match self.guest.track_more() {
            Ok(false) => {}
            Ok(true) => {
                self.tracking = Tracking::On { generation };
                let Some(Connection { link, .. }) = &mut self.link else {
                    return;
                };
                let Replica {
                    generation, epoch, ..
                } = self.replica;
                link.encoder()
                    .control(ControlKind::Prepared, generation, epoch, &[]);
                if let Err(error) = link.flush(&[]) {
                    self.lose_link(engine, &error);
                }
            }
            Err(error) => self.abort_role_reversal(engine, &report::chain(&error)),
        }
    }

    fn abort_role_reversal(&mut self, engine: &Engine<P>, why: &str) {
        self.tracking = Tracking::Off;
        engine.report_error(format!(
            "failed to prepare the role reversal on the switchover target: {why}"
        ));
    }

    /// Accepts the switchover. `keeps` is the new generation if the former primary retains a replica.
    pub(super) fn handle_handover(
        &mut self,
        engine: &Engine<P>,
        header: &Header,
        keeps: Option<u64>,
    ) -> Result<(), LinkError> {
        self.replica_holder = match (keeps, self.tracking, &self.link) {
            (None, ..) => None,
            (Some(generation), Tracking::On { generation: due }, Some(connection))
                if generation == due && generation > self.replica.generation =>
            {
                let node = connection.node.clone();
                Some(ReplicaHolder { generation, node })
            }
            _ => {
                return Err(LinkError::UnexpectedFrame {
                    found: FrameKind::Handover,
                    state: "this side has not prepared a role reversal",
                });
            }
        };
        self.replica.state = ReplicaState::HandedOver;
        self.confirm(engine, ControlKind::HandoverAck, header)
    }

    /// Handles a disconnection from `node` after a role reversal was prepared. That node may already have become a
    /// replica. After a promotion, output must therefore wait for its acks or for confirmation that it is outdated.
    pub(super) fn interrupt_role_reversal(&mut self, node: &str) {
        let tracking = std::mem::take(&mut self.tracking);
        if let (Tracking::On { generation }, ReplicaState::InSync) = (tracking, self.replica.state)
            && generation > self.replica.generation
        {
            let node = node.to_owned();
            self.replica_holder = Some(ReplicaHolder { generation, node });
        }
    }

    /// Whether inbound packets still need forwarding to the new primary.
    pub(super) fn is_forwarding(&mut self, now: Instant) -> bool {
        // The new primary has released its first epoch, so the switches have learned the guest's location.
        let is_known = self.replica.epoch > 1;
        self.forwarding_until = (self.forwarding_until).filter(|&until| !is_known && now < until);
        self.forwarding_until.is_some() && self.link.is_some()
    }

    /// Forwards a packet to the new primary and records it as a mirrored input.
    pub(super) fn forward(&mut self, packet: &[u8]) {
        self.replica.note_input(packet);
        if let Some(Connection {
            link, generation, ..
        }) = &mut self.link
            && link.outgoing.pending_bytes() <= MIRRORING_BACKLOG_MAX_BYTES
        {
            link.encoder()
                .control(ControlKind::Input, *generation, self.replica.epoch, packet);
        }
    }
}
