//! With what a primary begins: the only copy, or a replica that is there already.

use uuid::Uuid;

use super::calls::Calls;
use super::encoding::Measured;
use super::patience::Patience;
use super::standing::Standing;
use super::storing::{StoresSeen, Theirs};
use super::{Engine, Halt, Mode, PeerLink, Ports, Primary, Provisions};
use crate::checkpoint::{PausedShare, Policy};
use crate::guest::Vm;
use crate::link::complaints::Complaints;
use crate::release::Solo;
use crate::role::refusals::Refusals;
use crate::wire::Fingerprint;

/// With what a primary begins.
pub struct Beginning {
    /// What must be equal on the other host.
    pub fingerprint: Fingerprint,
    /// The memory that it takes.
    pub provisions: Provisions,
}

/// The replica that a guest has left where it comes from: all that it was by then.
pub struct Kept<P: Ports> {
    /// The generation that begins.
    pub generation: u64,
    /// The engine that has it.
    pub holder: Uuid,
    /// Its place among our peers.
    pub peer: usize,
    /// Release of its kernel.
    pub kernel: Option<String>,
    /// The way there, unless it was lost.
    pub link: Option<PeerLink<P>>,
}

impl<P: Ports> Primary<P> {
    /// Takes over a guest that runs already, the only copy.
    pub fn begin(engine: &Engine<P>, guest: P::Vm, permit: Solo, beginning: Beginning) -> Self {
        let generation = permit.generation();
        let primary = Self::new(engine, guest, generation, Mode::Solo(permit), beginning);
        engine.show_peer(false, None, None);
        primary.show(engine);
        primary
    }

    /// The same of one that has a replica, and has sent nothing that this lacks.
    pub fn begin_protected(
        engine: &mut Engine<P>,
        guest: P::Vm,
        kept: Kept<P>,
        beginning: Beginning,
    ) -> Self {
        let mut primary = Self::new(engine, guest, kept.generation, Mode::Guarded, beginning);
        primary.replica_holder = Some(kept.holder);
        primary.calls = Calls::of(engine.spec.peers.len(), kept.peer);
        (primary.link, primary.peer_kernel) = (kept.link, kept.kernel);
        match &mut primary.link {
            // That it has all of it, it said when it gave the guest away.
            Some(link) => link.confirmed = true,
            None => engine.show_peer(false, None, None),
        }
        primary.show(engine);
        primary
    }

    /// Takes over a guest that had come to its end, and whose outputs are out: it will never run in `guest`.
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
        let Provisions {
            hold,
            staging,
            shadow,
            owed,
            captured,
            packet,
        } = beginning.provisions;
        let primary = Self {
            fingerprint: beginning.fingerprint,
            generation,
            epoch: 0,
            mode,
            hold,
            staging,
            shadow,
            measured: Measured::new(engine.tuning.compression),
            owed,
            captured,
            link: None,
            patience: Patience::default(),
            peer_kernel: None,
            replica_holder: None,
            peer_outdated: None,
            baseline: None,
            trial_failure: None,
            calls: Calls::of(engine.spec.peers.len(), 0),
            in_flight: None,
            storing: None,
            theirs: Theirs::Unknown,
            policy: Policy::new(engine.tuning, engine.spec.epoch_bounds(), now),
            standing: Standing::default(),
            halt: None,
            crash: None,
            last_acked: false,
            pause: None,
            stood_still_at: None,
            end_told: false,
            demotion: None,
            mirrored: 0,
            given: 0,
            crowded_since: None,
            forwarding_until: None,
            packet,
            last_shown: now,
            stores_seen: StoresSeen::new(now),
            paused_share: PausedShare::default(),
            last_outdated_event: now,
            dial_complaints: Complaints::default(),
            refusals: Refusals::default(),
            guest,
        };
        engine
            .board
            .update(|status| status.qemu_pid = Some(primary.guest.pid()));
        primary
    }
}
