//! The primary: runs the guest and, once a replica exists, lets nothing out that the replica does not have.
//!
//! ```text
//!                     first checkpoint's commit sent            link lost
//!   Solo ── baseline ─────────────────────────────► Guarded ◄──────────────► Guarded, no link (frozen)
//!    ▲  ◄─ link lost before that                       │                          │ new baseline, or the
//!    │                                                 │                          │ same replica again
//!    └───────────── enter-solo (the peer said that it is outdated) ◄──────────────┘
//!
//!   Solo ── demote without a peer ─► Parked ── promote ─► Solo      any ── the guest powers itself off ─► Ended
//! ```

mod baseline;
mod beginning;
mod calls;
mod commit;
mod connection;
mod convergence;
mod crash;
mod demotion;
mod encoding;
mod ending;
mod face;
mod guest_agent;
mod orders;
mod packets;
mod patience;
mod provisions;
mod standing;
mod storing;
mod swap;
mod time;
mod trial;
mod waiting;

use std::time::{Duration, Instant, SystemTime};

use uuid::Uuid;

use self::baseline::Baseline;
pub use self::beginning::{Beginning, Kept};
use self::calls::Calls;
use self::commit::InFlight;
use self::crash::Crash;
use self::demotion::Demotion;
use self::encoding::Measured;
use self::patience::Patience;
pub use self::provisions::Provisions;
use self::standing::Standing;
use self::storing::{StoresSeen, Storing, Theirs};
pub use self::swap::Left;
use super::refusals::Refusals;
use super::{Engine, Face, Fatal, Next, PeerCaller, PeerLink, Ports, Ready};
use crate::checkpoint::{PausedShare, Policy, Shadow, Staging, Stopwatch};
use crate::control::Event;
use crate::guest::Vm;
use crate::guest::pages::PageSet;
use crate::hold::Hold;
use crate::link::complaints::Complaints;
use crate::qmp::GuestEvent;
use crate::release::{PeerOutdated, Solo};
use crate::wire::Fingerprint;

/// How often what the loop counts is published.
const SHOW_EVERY: Duration = Duration::from_millis(100);

/// How often it is said again that the secondary is outdated, while nothing follows from it.
const REPEAT_OUTDATED_EVERY: Duration = Duration::from_secs(1);

/// What the outputs of the guest wait for.
#[derive(Debug)]
enum Mode {
    /// Nothing.
    Solo(Solo),
    /// The stores of the guest's disks, which are to get what waited for acks.
    Settling(Solo),
    /// The ack of their epoch.
    Guarded,
    /// There are none: demoted while solo, and the only copy.
    Parked,
    /// There are none any more: the guest powered itself off.
    Ended,
}

/// Why a guest does not run on here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Halt {
    /// It powered itself off, or was ended as if it had.
    PoweredOff,
    /// It is being demoted.
    Demoted,
}

/// A running guest.
pub struct Primary<P: Ports> {
    guest: P::Vm,
    fingerprint: Fingerprint,
    generation: u64,
    /// Last acknowledged epoch of this generation.
    epoch: u64,
    mode: Mode,
    hold: Hold,
    staging: Staging,
    /// What the secondary has committed, of the pages that are written most.
    shadow: Shadow,
    measured: Measured,
    /// Pages that the secondary lacks, beside those written since the last scan (I5).
    owed: PageSet,
    /// Pages of the checkpoint on its way; owed again if it fails.
    captured: PageSet,
    link: Option<PeerLink<P>>,
    /// With the secondary on that link.
    patience: Patience,
    /// Release of its host's kernel.
    peer_kernel: Option<String>,
    /// The engine that holds, or is about to hold, our replica.
    replica_holder: Option<Uuid>,
    peer_outdated: Option<PeerOutdated>,
    baseline: Option<Baseline>,
    /// Why the secondary could not go on with the guest, until that has been dealt with.
    trial_failure: Option<String>,
    /// Whom to call while there is no link.
    calls: Calls,
    in_flight: Option<InFlight>,
    /// The epoch before it, which waits for the stores of the guest's disks only.
    storing: Option<Storing>,
    theirs: Theirs,
    /// When the next checkpoint is due.
    policy: Policy,
    standing: Standing,
    /// Why the guest is stopped for good, if it is.
    halt: Option<Halt>,
    /// The watchdog timeout or panic that keeps the guest paused.
    crash: Option<Crash>,
    /// The secondary has acknowledged the state in which the guest was stopped for good.
    last_acked: bool,
    /// When we asked for the stop whose end QEMU has not told yet, by the clock of QEMU's events, and what was done since.
    pause: Option<(SystemTime, Stopwatch)>,
    /// Since when the vCPUs stand still, as QEMU said last.
    stood_still_at: Option<SystemTime>,
    /// The guest's end has been told to the secondary.
    end_told: bool,
    demotion: Option<Demotion<P>>,
    /// Bytes of packets into the guest that the secondary has been sent in this epoch.
    mirrored: usize,
    /// Bytes that the guest was given since it was last seen to have room for more.
    given: usize,
    /// Since when it has none.
    crowded_since: Option<Instant>,
    /// The guest was handed over; until then what is still sent to it here is passed on.
    forwarding_until: Option<Instant>,
    packet: Box<[u8]>,
    last_shown: Instant,
    stores_seen: StoresSeen,
    paused_share: PausedShare,
    last_outdated_event: Instant,
    dial_complaints: Complaints<String>,
    refusals: Refusals,
}

/// What is said again and again during something that takes long: that this engine is alive, to its supervisor and its peer.
fn alive<P: Ports>(engine: &Engine<P>, mut link: Option<&mut PeerLink<P>>) -> impl FnMut() {
    move || {
        engine.board.beat();
        if let Some(link) = &mut link {
            link.say_alive(engine.now());
        }
    }
}

impl<P: Ports> Primary<P> {
    /// Looks at what is `ready` and does what is due; the next role if this one is over.
    ///
    /// # Errors
    /// [`Fatal`] if the guest is lost.
    pub fn turn(&mut self, engine: &mut Engine<P>, ready: Ready) -> Result<Option<Next<P>>, Fatal> {
        engine.board.beat();
        if self.forwarding_until.is_some() {
            return Ok(self.forward(engine, ready));
        }
        if ready.link {
            self.serve_link(engine);
        }
        self.look_at_stores(engine)?;
        self.judge_trial(engine);
        // After what has arrived was read: an ack that is here is not overdue.
        self.keep_link(engine);
        if ready.guest {
            self.take_outputs(engine)?;
        }
        if ready.world || self.inputs_wait() {
            self.take_inputs(engine)?;
        }
        if ready.death {
            return Err(self.guest.obituary().into());
        }
        if ready.news {
            self.guest.pump_events()?;
        }
        self.take_events(engine);
        self.handle_crash(engine)?;
        if ready.orders
            && let Some(next) = self.obey(engine)?
        {
            return Ok(Some(next));
        }
        self.bound_sync(engine)?;
        self.bound_epoch(engine)?;
        self.throttle(engine)?;
        self.bound_freeze(engine)?;
        self.brake(engine)?;
        self.advance_baseline(engine)?;
        if self.wants_checkpoint(engine) {
            // What has arrived by now should not wait for its copy until the guest runs again.
            self.take_inputs(engine)?;
        }
        if self.wants_checkpoint(engine) {
            self.checkpoint(engine)?;
        }
        // Whatever ended a baseline has let its brake go.
        self.brake(engine)?;
        self.tell_end();
        debug_assert!(
            !matches!(self.mode, Mode::Solo(_)) || self.hold.packets() == 0,
            "nobody would ever let go what the only copy has sent"
        );
        if let Some(next) = self.advance_demotion(engine)? {
            return Ok(Some(next));
        }
        let now = engine.now();
        let is_due = now.saturating_duration_since(self.last_shown) >= SHOW_EVERY;
        // One that has handed its guest over has said all that there is to say.
        if is_due && self.forwarding_until.is_none() {
            self.last_shown = now;
            self.show(engine);
            self.show_time(engine);
            engine.show_statistics();
            self.repeat_peer_outdated(engine);
            self.note_silence(engine);
            self.note_refused(engine);
            self.show_stores(engine);
        }
        Ok(None)
    }

    /// Acts on the news read so far, also those that came with the answer to a command: a guest that has powered itself
    /// off must not be told to run on, QEMU refuses that.
    fn take_events(&mut self, engine: &mut Engine<P>) {
        while let Some(event) = self.guest.next_event() {
            match event {
                GuestEvent::PoweredOff => {
                    tracing::info!(generation = self.generation, "the guest powered itself off");
                    self.guest_ended(engine);
                }
                GuestEvent::Stopped(at) => {
                    self.stood_still_at = Some(SystemTime::UNIX_EPOCH + at);
                }
                GuestEvent::Resumed(at) => self.note_pause(engine, at),
                GuestEvent::Reset => tracing::info!("the guest was reset"),
                GuestEvent::Watchdog => self.note_watchdog(engine),
                GuestEvent::Panicked => self.note_panic(engine),
                GuestEvent::CrashLoaded => {
                    tracing::warn!("the guest panicked and is starting its crash kernel")
                }
                GuestEvent::Loaded | GuestEvent::LoadFailed => {}
            }
        }
    }

    /// The guest runs again: QEMU says since when, which is before we come to read it.
    fn note_pause(&mut self, engine: &mut Engine<P>, resumed_at: Duration) {
        let Some((paused_at, stopwatch)) = self.pause.take() else {
            return;
        };
        // A host whose clock is set back just now gives no measure.
        let pause = (SystemTime::UNIX_EPOCH + resumed_at).duration_since(paused_at);
        if let Ok(pause) = pause {
            engine.statistics.record_pause(pause, stopwatch);
        }
    }

    /// The supervisor that should have heard of it may have been started since.
    fn repeat_peer_outdated(&mut self, engine: &Engine<P>) {
        if let (Mode::Guarded, Some(proof)) = (&self.mode, &self.peer_outdated)
            && engine
                .now()
                .saturating_duration_since(self.last_outdated_event)
                >= REPEAT_OUTDATED_EVERY
        {
            self.last_outdated_event = engine.now();
            engine.events.send(Event::PeerOutdated {
                generation: proof.generation(),
            });
        }
    }

    /// Whether the guest has been handed over, and only what is still sent to it is passed on.
    #[cfg(test)]
    pub(crate) fn is_forwarding(&self) -> bool {
        self.forwarding_until.is_some()
    }

    /// Whether a replica is being built: then there is none yet.
    #[cfg(test)]
    pub(crate) fn builds_replica(&self) -> bool {
        self.baseline.is_some()
    }

    /// Packets that wait for an ack.
    #[cfg(test)]
    pub(crate) fn held_packets(&self) -> usize {
        self.hold.packets()
    }
}

fn ack_timeout<P: Ports>(engine: &Engine<P>) -> Duration {
    Duration::from_millis(u64::from(engine.spec.limits.ack_timeout_ms))
}
