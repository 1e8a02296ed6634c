//! The primary role: runs the guest and, once a replica exists, buffers its output until the secondary acknowledges it.
//!
//! ```text
//!                     first checkpoint's commit sent            link lost
//!   Solo ── initial sync ────────────────────────► Replicated ◄────────────► Replicated, no link (frozen)
//!    ▲  ◄─ link lost before that                       │                          │ new initial sync, or the
//!    │                                                 │                          │ same replica reconnects
//!    └───────────── enter-solo (the peer is confirmed outdated) ◄─────────────────┘
//!
//!   Solo ── demote without a peer ─► Parked ── promote ─► Solo      any ── the guest powers itself off ─► Ended
//! ```

mod commands;
mod compare;
mod disk_health;
mod drive_change;
mod epoch;
mod event_loop;
mod failure;
mod idle;
mod ingress;
mod initial_sync;
mod lifecycle;
mod packets;
mod pause;
mod peer;
mod startup;
mod status;
mod switchover;

use std::time::{Duration, Instant};

use self::compare::Comparison;
use self::disk_health::DiskHealth;
use self::drive_change::DriveChanges;
use self::epoch::{Capture, Mode, OutputCommit, PauseTimer};
use self::failure::Failure;
use self::idle::IdleDetector;
use self::ingress::Ingress;
use self::initial_sync::InitialSync;
use self::lifecycle::Lifecycle;
use self::pause::{PauseCount, PauseReasons};
use self::peer::Peer;
pub use self::peer::PeerReplica;
pub use self::startup::PrimaryInit;
use self::switchover::demotion::Demotion;
pub use self::switchover::role_reversal::RetainedReplica;
use super::refusals::Refusals;
use super::{Engine, Fatal, Next, PeerCaller, PeerLink, Ports, Ready, RoleStatus};
use crate::checkpoint::{PausedShare, Policy};
use crate::control::Event;
use crate::guest::{GuestEvent, RunControl};
use crate::wire::Fingerprint;

/// Interval at which the event loop publishes its counters.
const PUBLISH_INTERVAL: Duration = Duration::from_millis(100);

/// Interval at which the `PeerOutdated` event is repeated until the supervisor acts on it.
const REPEAT_OUTDATED_EVERY: Duration = Duration::from_secs(1);

/// The state machine of the node that runs the guest.
pub struct Primary<P: Ports> {
    guest: P::Vm,
    fingerprint: Fingerprint,
    generation: u64,
    output: OutputCommit,
    capture: Capture,
    peer: Peer<P>,
    ingress: Ingress,
    initial_sync: Option<InitialSync>,
    /// Why the secondary rejected the initial sync. Cleared when the failure is handled.
    sync_rejection: Option<String>,
    /// Schedules the checkpoints.
    policy: Policy,
    comparison: Comparison,
    idle: IdleDetector,
    pause_reasons: PauseReasons,
    epoch_pauses: PauseCount,
    buffer_pauses: PauseCount,
    /// When the frozen state began.
    frozen_since: Option<Instant>,
    pause_timer: PauseTimer,
    lifecycle: Lifecycle,
    demotion: Option<Demotion<P>>,
    drive_changes: DriveChanges,
    /// After a switchover, inbound packets are forwarded to the target until this time.
    forwarding_until: Option<Instant>,
    /// Scratch buffer for one packet.
    packet: Box<[u8]>,
    last_published: Instant,
    disk_health: DiskHealth,
    paused_share: PausedShare,
    last_outdated_event: Instant,
    refusals: Refusals,
}

/// Returns a callback that sends heartbeats to the supervisor and the peer during a long operation.
fn alive<P: Ports>(engine: &Engine<P>, mut link: Option<&mut PeerLink<P>>) -> impl FnMut() {
    move || {
        engine.shared_status.beat();
        if let Some(link) = &mut link {
            link.send_heartbeat(engine.now());
        }
    }
}

impl<P: Ports> Primary<P> {
    /// Runs one iteration of the event loop. Returns the next role if the primary role has ended.
    ///
    /// # Errors
    /// [`Fatal`] if the guest is lost.
    pub fn step(&mut self, engine: &mut Engine<P>, ready: Ready) -> Result<Option<Next<P>>, Fatal> {
        engine.shared_status.beat();
        if self.forwarding_until.is_some() {
            return Ok(self.forward(engine, ready));
        }
        engine.egress.set_active(true);
        if ready.link || self.peer.has_failed() {
            self.serve_link(engine);
        }
        self.poll_write_back(engine)?;
        let outcome = self.check_test_restore(engine);
        self.settle(engine, outcome)?;
        // Check the timeouts after reading the link, so that a queued ack does not count as overdue.
        self.maintain_link(engine)?;
        self.send_changes();
        if ready.guest {
            self.read_outputs(engine)?;
        }
        if ready.inbound || self.ingress.is_blocked() {
            self.deliver_inputs(engine)?;
        }
        if ready.guest_exited {
            return Err(self.guest.exit_error().into());
        }
        if ready.guest_events {
            self.guest.pump_events()?;
        }
        self.handle_events(engine);
        self.handle_crash(engine)?;
        self.reset_if_due(engine)?;
        self.finish_shutdown_if_solo(engine);
        self.restart_if_due(engine)?;
        if ready.commands
            && let Some(next) = self.dispatch(engine)?
        {
            return Ok(Some(next));
        }
        if ready.commands {
            self.enforce_error_policy(engine)?;
        }
        self.advance_drive_change(engine)?;
        let outcome = self.measure_epoch(engine);
        self.settle(engine, outcome)?;
        self.enforce_limits(engine)?;
        let outcome = self.advance_initial_sync(engine);
        self.settle(engine, outcome)?;
        self.advance_comparison(engine);
        if self.wants_checkpoint(engine) {
            // Mirror the queued inbound packets now. Otherwise they would wait for the end of the pause.
            self.deliver_inputs(engine)?;
        }
        if self.wants_checkpoint(engine) {
            let next_run = self.end_comparison(engine);
            let outcome = self.checkpoint(engine);
            self.settle(engine, outcome)?;
            if let Some(next_run) = next_run {
                self.follow(engine, next_run);
            }
        }
        // Lift the throttle if the initial sync ended in this iteration.
        self.apply_throttle(engine)?;
        self.announce_power_off();
        debug_assert!(
            !matches!(self.output.mode(), Mode::Solo(_)) || self.output.buffer().packets() == 0,
            "the output buffer must be empty in solo mode"
        );
        // The end of the link can change the outcome of a demotion, so the next iteration handles that first.
        if !self.peer.has_failed()
            && let Some(next) = self.advance_demotion(engine)?
        {
            return Ok(Some(next));
        }
        let now = engine.now();
        let is_due = now.saturating_duration_since(self.last_published) >= PUBLISH_INTERVAL;
        // After a switchover, the final status has already been published.
        if is_due && self.forwarding_until.is_none() {
            self.last_published = now;
            self.publish_status(engine);
            self.publish_guest_time(engine);
            engine.publish_statistics();
            self.repeat_peer_outdated(engine);
            self.note_silence(engine);
            self.report_disk_error(engine);
            self.publish_disk_health(engine);
            self.check_storage_daemons();
        }
        Ok(None)
    }

    /// Handles queued guest events, including those read with a command reply. Call this before resuming the guest: QEMU
    /// rejects `cont` after a power-off.
    fn handle_events(&mut self, engine: &mut Engine<P>) {
        while let Some(event) = self.guest.next_event() {
            match event {
                GuestEvent::PoweredOff => self.note_power_off(),
                GuestEvent::Stopped(at) => self.pause_timer.note_stopped(at),
                GuestEvent::Resumed(at) => {
                    if let Some((pause, stopwatch)) = self.pause_timer.finish(at) {
                        engine.statistics.record_pause(pause, stopwatch);
                        self.policy.record_whole_pause(pause);
                    }
                }
                GuestEvent::Reset => lifecycle::note_reset(engine),
                GuestEvent::Watchdog => self.note_watchdog(engine),
                GuestEvent::Panicked => self.note_panic(engine),
                GuestEvent::CrashLoaded => lifecycle::note_crash_kernel(engine),
                GuestEvent::Loaded | GuestEvent::LoadFailed => {}
            }
        }
    }

    /// Repeats the event, because a restarted supervisor may have missed it.
    fn repeat_peer_outdated(&mut self, engine: &Engine<P>) {
        if let (Mode::Replicated, Some(proof)) = (self.output.mode(), self.peer.outdated())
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
        self.initial_sync.is_some()
    }

    /// Number of packets in the output buffer.
    #[cfg(test)]
    pub(crate) fn held_packets(&self) -> usize {
        self.output.buffer().packets()
    }
}
