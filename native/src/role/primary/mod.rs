//! The primary role: runs the guest and, once a replica exists, buffers its output until the secondary acknowledges it.
//!
//! ```text
//!                     first checkpoint's commit sent            link lost
//!   Solo ── initial sync ─────────────────────────► Guarded ◄──────────────► Guarded, no link (frozen)
//!    ▲  ◄─ link lost before that                       │                          │ new initial sync, or the
//!    │                                                 │                          │ same replica reconnects
//!    └───────────── enter-solo (the peer is confirmed outdated) ◄─────────────────┘
//!
//!   Solo ── demote without a peer ─► Parked ── promote ─► Solo      any ── the guest powers itself off ─► Ended
//! ```

mod commands;
mod crash;
mod epoch;
mod event_loop;
mod guest_agent;
mod initial_sync;
mod packets;
mod pause;
mod peer;
mod shutdown;
mod startup;
mod status;
mod switchover;
mod time;

use std::time::{Duration, Instant, SystemTime};

use uuid::Uuid;

use self::crash::Crash;
pub use self::epoch::buffers::Provisions;
use self::epoch::capture::InFlight;
use self::epoch::encoding::Measured;
use self::epoch::output_commit::{StoresSeen, Storing, Theirs};
use self::initial_sync::Baseline;
use self::pause::Standing;
use self::peer::ack_timeout::Patience;
use self::peer::reconnect::Calls;
pub use self::startup::{Beginning, Kept};
use self::switchover::demotion::Demotion;
pub use self::switchover::role_reversal::Left;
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

/// Interval at which the event loop publishes its counters.
const SHOW_EVERY: Duration = Duration::from_millis(100);

/// Interval at which the `PeerOutdated` event is repeated until the supervisor acts on it.
const REPEAT_OUTDATED_EVERY: Duration = Duration::from_secs(1);

/// Determines when guest output may be released.
#[derive(Debug)]
enum Mode {
    /// No replica exists. Output is released immediately.
    Solo(Solo),
    /// Changing to `Solo`. Output is buffered until the buffered disk writes are durable.
    Settling(Solo),
    /// Output is buffered until its epoch is acknowledged.
    Guarded,
    /// Demoted without a replica. The only copy of the guest is paused.
    Parked,
    /// The guest has powered off.
    Ended,
}

/// Why the guest will not resume on this host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Halt {
    /// The guest powered off or was forced off.
    PoweredOff,
    /// The node is being demoted.
    Demoted,
}

/// The state machine of the node that runs the guest.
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
    /// Why the secondary rejected the initial sync. Cleared when the failure is handled.
    trial_failure: Option<String>,
    /// Whom to call while there is no link.
    calls: Calls,
    in_flight: Option<InFlight>,
    /// The epoch before it, which waits for the stores of the guest's disks only.
    storing: Option<Storing>,
    theirs: Theirs,
    /// Schedules the checkpoints.
    policy: Policy,
    standing: Standing,
    /// Set once the guest must not resume on this host.
    halt: Option<Halt>,
    /// The watchdog timeout or panic that keeps the guest paused.
    crash: Option<Crash>,
    /// The secondary has acknowledged the final checkpoint of the halted guest.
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
    /// After a switchover, inbound packets are forwarded to the target until this time.
    forwarding_until: Option<Instant>,
    packet: Box<[u8]>,
    last_shown: Instant,
    stores_seen: StoresSeen,
    paused_share: PausedShare,
    last_outdated_event: Instant,
    dial_complaints: Complaints<String>,
    refusals: Refusals,
}

/// Returns a callback that sends heartbeats to the supervisor and the peer during a long operation.
fn alive<P: Ports>(engine: &Engine<P>, mut link: Option<&mut PeerLink<P>>) -> impl FnMut() {
    move || {
        engine.board.beat();
        if let Some(link) = &mut link {
            link.say_alive(engine.now());
        }
    }
}

impl<P: Ports> Primary<P> {
    /// Runs one iteration of the event loop. Returns the next role if the primary role has ended.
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
        // Check the timeouts after reading the link, so that a queued ack does not count as overdue.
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
            // Mirror the queued inbound packets now. Otherwise they would wait for the end of the pause.
            self.take_inputs(engine)?;
        }
        if self.wants_checkpoint(engine) {
            self.checkpoint(engine)?;
        }
        // Lift the throttle if the initial sync ended in this iteration.
        self.brake(engine)?;
        self.tell_end();
        debug_assert!(
            !matches!(self.mode, Mode::Solo(_)) || self.hold.packets() == 0,
            "the output buffer must be empty in solo mode"
        );
        if let Some(next) = self.advance_demotion(engine)? {
            return Ok(Some(next));
        }
        let now = engine.now();
        let is_due = now.saturating_duration_since(self.last_shown) >= SHOW_EVERY;
        // After a switchover, the final status has already been published.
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

    /// Handles queued QMP events, including those read with a command reply. Call this before resuming the guest: QEMU
    /// rejects `cont` after a power-off.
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

    /// Records the pause duration. Uses QEMU's timestamp, because the engine reads the event with a delay.
    fn note_pause(&mut self, engine: &mut Engine<P>, resumed_at: Duration) {
        let Some((paused_at, stopwatch)) = self.pause.take() else {
            return;
        };
        // Skip the sample if the wall clock stepped back.
        let pause = (SystemTime::UNIX_EPOCH + resumed_at).duration_since(paused_at);
        if let Ok(pause) = pause {
            engine.statistics.record_pause(pause, stopwatch);
        }
    }

    /// Repeats the event, because a restarted supervisor may have missed it.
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

    /// Whether the switchover is complete and this node only forwards inbound packets.
    #[cfg(test)]
    pub(crate) fn is_forwarding(&self) -> bool {
        self.forwarding_until.is_some()
    }

    /// Whether an initial sync is in progress.
    #[cfg(test)]
    pub(crate) fn builds_replica(&self) -> bool {
        self.baseline.is_some()
    }

    /// Number of packets in the output buffer.
    #[cfg(test)]
    pub(crate) fn held_packets(&self) -> usize {
        self.hold.packets()
    }
}

fn ack_timeout<P: Ports>(engine: &Engine<P>) -> Duration {
    Duration::from_millis(u64::from(engine.spec.limits.ack_timeout_ms))
}
