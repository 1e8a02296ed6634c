//! Constructs a primary, with or without an existing replica.

use super::{
    Capture, Comparison, DiskHealth, DriveChanges, Engine, Execution, IdleDetector, Ingress, Mode,
    OutputCommit, PauseLog, Peer, PeerReplica, Ports, Primary, Scrub,
};
use crate::checkpoint::PausedShare;
use crate::guest::Memory;
use crate::output_buffer::PacketLog;
use crate::release::Solo;
use crate::role::buffers::PrimaryBuffers;
use crate::role::growth::Growth;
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

    /// Takes over a running guest with pending disk writes. Its `unsent` and later output waits until they are durable.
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
        let progress = (primary.output).enter_solo(engine, primary.guest.disks(), permit);
        primary.apply(engine, progress);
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
        primary.guest.lifecycle.power_off();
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
        let mut guest = Execution::new(engine, guest, beginning.fingerprint, packet);
        guest.begin_generation(generation);
        engine.publish_guest(&guest.vm);
        Self {
            scrub: Scrub::new(guest.vm.pages(), engine.ports.scrub_pace(), now),
            guest,
            output,
            capture: Capture::new(engine, capture),
            peer: Peer::new(now),
            ingress: Ingress::default(),
            idle: IdleDetector::of(&engine.spec, now),
            comparison: Comparison::default(),
            initial_sync: None,
            sync_rejection: None,
            demotion: None,
            drive_changes: DriveChanges::default(),
            frozen_since: None,
            forwarding_until: None,
            last_published: now,
            disk_health: DiskHealth::new(now),
            paused_share: PausedShare::default(),
            buffer_growth: Growth::new(engine.sizes.growth_step_bytes),
            pause_log: PauseLog::default(),
            refusals: Refusals::default(),
        }
    }
}
