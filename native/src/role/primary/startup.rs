//! Constructs a primary, with or without an existing replica.

use super::compare::Comparison;
use super::drive_change::DriveChanges;
use super::idle::IdleDetector;
use super::pause::{PauseCount, PauseReasons};
use super::{
    Capture, DiskHealth, Engine, Ingress, Lifecycle, Mode, OutputCommit, PauseTimer, Peer,
    PeerReplica, Ports, Primary,
};
use crate::checkpoint::{PausedShare, Policy};
use crate::output_buffer::PacketLog;
use crate::release::Solo;
use crate::role::buffers::PrimaryBuffers;
use crate::role::refusals::Refusals;
use crate::wire::Fingerprint;

/// Resources that a new primary takes over from the secondary role.
pub struct PrimaryInit {
    /// Machine properties that must match on the peer.
    pub fingerprint: Fingerprint,
    /// Preallocated buffers.
    pub primary_buffers: PrimaryBuffers,
}

impl<P: Ports> Primary<P> {
    /// Takes over a running guest that has no replica.
    pub fn begin(engine: &Engine<P>, guest: P::Vm, permit: Solo, beginning: PrimaryInit) -> Self {
        let generation = permit.generation();
        let primary = Self::new(engine, guest, generation, Mode::Solo(permit), beginning);
        engine.publish_peer(false, None, None);
        primary.publish_status(engine);
        primary
    }

    /// Takes over a running follower. Its `unsent` and later output waits until its held disk writes are durable.
    pub fn begin_with_backlog(
        engine: &mut Engine<P>,
        guest: P::Vm,
        permit: Solo,
        unsent: &PacketLog,
        beginning: PrimaryInit,
    ) -> Self {
        let generation = permit.generation();
        let mut primary = Self::new(engine, guest, generation, Mode::Replicated, beginning);
        for packet in unsent.iter() {
            if !primary.output.buffer().is_full() {
                primary.output.push(&mut engine.egress, packet);
            }
        }
        primary.switch_to_solo(engine, permit);
        engine.publish_peer(false, None, None);
        primary.publish_status(engine);
        primary
    }

    /// Takes over a running guest that has a replica and has released no output since the replica's state.
    pub fn begin_protected(
        engine: &mut Engine<P>,
        guest: P::Vm,
        kept: PeerReplica<P>,
        beginning: PrimaryInit,
    ) -> Self {
        let mut primary = Self::new(engine, guest, kept.generation, Mode::Replicated, beginning);
        primary.peer.adopt(&engine.spec.peers, kept);
        match primary.peer.sender() {
            // The switchover offer already confirmed that the replica is complete.
            Some(link) => link.confirmed = true,
            None => engine.publish_peer(false, None, None),
        }
        primary.publish_status(engine);
        primary
    }

    /// Takes over a guest that powered off before the failover. Its output has been released, and it never resumes.
    pub fn begin_ended(
        engine: &mut Engine<P>,
        guest: P::Vm,
        permit: Solo,
        beginning: PrimaryInit,
    ) -> Self {
        let generation = permit.generation();
        let mut primary = Self::new(engine, guest, generation, Mode::Solo(permit), beginning);
        primary.lifecycle.power_off();
        engine.publish_peer(false, None, None);
        primary.finish_shutdown(engine);
        primary
    }

    fn new(
        engine: &Engine<P>,
        guest: P::Vm,
        generation: u64,
        mode: Mode,
        beginning: PrimaryInit,
    ) -> Self {
        let now = engine.now();
        let PrimaryBuffers {
            output,
            capture,
            packet,
        } = beginning.primary_buffers;
        let mut output = OutputCommit::new(mode, output);
        // The limit may have changed since the secondary allocated the buffer.
        output.resize_buffer(engine.spec.limits.hold_bytes);
        let primary = Self {
            fingerprint: beginning.fingerprint,
            generation,
            output,
            capture: Capture::new(capture, engine.tuning.compression),
            peer: Peer::new(),
            ingress: Ingress::default(),
            initial_sync: None,
            sync_rejection: None,
            policy: Policy::new(engine.tuning, engine.spec.epoch_bounds(), now),
            comparison: Comparison::default(),
            idle: IdleDetector::of(&engine.spec, now),
            pause_reasons: PauseReasons::default(),
            epoch_pauses: PauseCount::default(),
            buffer_pauses: PauseCount::default(),
            frozen_since: None,
            pause_timer: PauseTimer::default(),
            lifecycle: Lifecycle::default(),
            demotion: None,
            drive_changes: DriveChanges::default(),
            forwarding_until: None,
            packet,
            last_published: now,
            disk_health: DiskHealth::new(now),
            paused_share: PausedShare::default(),
            last_outdated_event: now,
            refusals: Refusals::default(),
            guest,
        };
        primary.note_generation();
        engine.publish_guest(&primary.guest);
        primary
    }
}
