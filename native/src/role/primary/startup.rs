//! Constructs a primary, with or without an existing replica.

use uuid::Uuid;

use super::pause::Standing;
use super::{Engine, Halt, Ingress, Mode, Peer, PeerLink, Ports, Primary, Provisions, StoresSeen};
use crate::checkpoint::{PausedShare, Policy};
use crate::guest::Vm;
use crate::release::Solo;
use crate::role::refusals::Refusals;
use crate::wire::Fingerprint;

/// Resources that a new primary takes over from the secondary role.
pub struct Beginning {
    /// Machine properties that must match on the peer.
    pub fingerprint: Fingerprint,
    /// Preallocated buffers.
    pub provisions: Provisions,
}

/// The complete replica that the former primary retains after a role reversal.
pub struct Kept<P: Ports> {
    /// The new generation.
    pub generation: u64,
    /// ID of the engine that holds the replica.
    pub holder: Uuid,
    /// Index of its node in the peer list.
    pub peer: usize,
    /// Kernel release of that node.
    pub kernel: Option<String>,
    /// The link to that node, if it is still connected.
    pub link: Option<PeerLink<P>>,
}

impl<P: Ports> Primary<P> {
    /// Takes over a running guest that has no replica.
    pub fn begin(engine: &Engine<P>, guest: P::Vm, permit: Solo, beginning: Beginning) -> Self {
        let generation = permit.generation();
        let primary = Self::new(engine, guest, generation, Mode::Solo(permit), beginning);
        engine.show_peer(false, None, None);
        primary.show(engine);
        primary
    }

    /// Takes over a running guest that has a replica and has released no output since the replica's state.
    pub fn begin_protected(
        engine: &mut Engine<P>,
        guest: P::Vm,
        kept: Kept<P>,
        beginning: Beginning,
    ) -> Self {
        let mut primary = Self::new(engine, guest, kept.generation, Mode::Guarded, beginning);
        primary.peer.adopt(engine.spec.peers.len(), kept);
        match primary.peer.link_mut() {
            // The switchover offer already confirmed that the replica is complete.
            Some(link) => link.confirmed = true,
            None => engine.show_peer(false, None, None),
        }
        primary.show(engine);
        primary
    }

    /// Takes over a guest that powered off before the failover. Its output has been released, and it never resumes.
    pub fn begin_ended(
        engine: &Engine<P>,
        guest: P::Vm,
        permit: Solo,
        beginning: Beginning,
    ) -> Self {
        let generation = permit.generation();
        let mut primary = Self::new(engine, guest, generation, Mode::Solo(permit), beginning);
        primary.halt = Some(Halt::PoweredOff);
        primary.finish_end(engine);
        primary
    }

    fn new(
        engine: &Engine<P>,
        guest: P::Vm,
        generation: u64,
        mode: Mode,
        beginning: Beginning,
    ) -> Self {
        let now = engine.now();
        let (output, capture, packet) = beginning
            .provisions
            .into_parts(mode, engine.tuning.compression);
        let primary = Self {
            fingerprint: beginning.fingerprint,
            generation,
            epoch: 0,
            output,
            capture,
            peer: Peer::new(engine.spec.peers.len()),
            ingress: Ingress::default(),
            baseline: None,
            trial_failure: None,
            policy: Policy::new(engine.tuning, engine.spec.epoch_bounds(), now),
            standing: Standing::default(),
            halt: None,
            crash: None,
            last_acked: false,
            pause: None,
            stood_still_at: None,
            end_told: false,
            demotion: None,
            forwarding_until: None,
            packet,
            last_shown: now,
            stores_seen: StoresSeen::new(now),
            paused_share: PausedShare::default(),
            last_outdated_event: now,
            refusals: Refusals::default(),
            guest,
        };
        engine
            .board
            .update(|status| status.qemu_pid = Some(primary.guest.pid()));
        primary
    }
}
