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
//!
//! `Primary` owns the parts and calls them. A part never sees `Primary`: it borrows what it needs and returns what happened.
//! Only these files implement `Primary`, and each calls only those below it:
//!
//! | File | Job |
//! |---|---|
//! | `event_loop` | The order of events in one iteration |
//! | `startup`, `commands` | The ways to become primary, and the supervisor's commands |
//! | `connection` | The start of a link, its frames and its end |
//! | this one | The parts and the status |
//! | `conditions` | Pure decisions that depend on several parts |

mod commands;
mod compare;
mod conditions;
mod connection;
mod disk_health;
mod drive_change;
mod epoch;
mod event_loop;
mod execution;
mod failure;
mod idle;
mod ingress;
mod initial_sync;
mod output_commit;
mod pause_log;
mod peer;
mod scrub;
mod startup;
mod switchover;

use std::time::{Duration, Instant};

use self::compare::Comparison;
use self::disk_health::DiskHealth;
use self::drive_change::DriveChanges;
use self::epoch::{Capture, Checkpoints};
use self::execution::Execution;
use self::failure::Failure;
use self::idle::IdleDetector;
use self::ingress::Ingress;
use self::initial_sync::InitialSync;
use self::output_commit::{Mode, OutputCommit};
use self::pause_log::PauseLog;
use self::peer::Peer;
pub use self::peer::PeerReplica;
use self::scrub::Scrub;
pub use self::startup::PrimaryInit;
use self::switchover::demotion::Demotion;
pub use self::switchover::role_reversal::RetainedReplica;
use super::growth::Growth;
use super::refusals::Refusals;
use super::{Engine, Fatal, Next, PeerLink, Ports, RoleStatus};
use crate::checkpoint::PausedShare;
use crate::control::messages::{GuestState, Subsystem};
use crate::control::{Event, Role, State};
use crate::disk::{DiskReplicas, Storage};
use crate::guest::{Devices, GuestTime, RunControl};
use crate::support::report::ReasonCode;

/// Interval at which the event loop publishes its counters.
const PUBLISH_INTERVAL: Duration = Duration::from_millis(100);

/// The state machine of the node that runs the guest.
pub struct Primary<P: Ports> {
    guest: Execution<P>,
    output: OutputCommit,
    capture: Capture,
    peer: Peer<P>,
    ingress: Ingress,
    idle: IdleDetector,
    scrub: Scrub,
    comparison: Comparison,
    initial_sync: Option<InitialSync>,
    /// Why the secondary rejected the initial sync. It outlives the link, until the failure is handled.
    sync_rejection: Option<(String, Option<ReasonCode>)>,
    demotion: Option<Demotion<P>>,
    drive_changes: DriveChanges,
    /// When the frozen state began.
    frozen_since: Option<Instant>,
    /// After a switchover, inbound packets are forwarded to the target until this time.
    forwarding_until: Option<Instant>,
    last_published: Instant,
    disk_health: DiskHealth,
    paused_share: PausedShare,
    pause_log: PauseLog,
    /// Watches the buffered packets and disk writes.
    buffer_growth: Growth,
    refusals: Refusals,
}

impl<P: Ports> Primary<P> {
    fn checkpoints(&mut self) -> Checkpoints<'_, P> {
        Checkpoints {
            guest: &mut self.guest,
            output: &mut self.output,
            peer: &mut self.peer,
            capture: &mut self.capture,
            ingress: &mut self.ingress,
            idle: &mut self.idle,
            scrub: &mut self.scrub,
            comparison: &mut self.comparison,
        }
    }

    /// Publishes the counters, and watches the peer and the disks.
    fn publish_if_due(&mut self, engine: &Engine<P>) {
        let now = engine.now();
        // After a switchover, the final status has already been published.
        if now < self.last_published + PUBLISH_INTERVAL || self.forwarding_until.is_some() {
            return;
        }
        self.last_published = now;
        self.publish_status(engine);
        self.publish_guest_time(engine);
        engine.publish_statistics();
        self.peer.repeat_outdated(engine, &self.output);
        self.note_silence(engine);
        let disks = self.guest.disks();
        self.disk_health.publish(engine, disks);
        // After the death of a storage daemon, the guest fails over before a read can fail.
        if self.peer.is_confirmed() && disks.has_lost_daemon() && self.output.is_replicated() {
            self.disk_health.probe(disks);
        }
    }

    /// Reports an unresponsive secondary to the supervisor. The cluster may confirm the node's failure well before the
    /// link times out.
    fn note_silence(&mut self, engine: &Engine<P>) {
        let silent = self.peer.is_silent();
        let mut was_silent = silent;
        (engine.shared_status)
            .update(|status| was_silent = std::mem::replace(&mut status.peer.silent, silent));
        if silent && !was_silent && self.output.is_replicated() {
            self.disk_health.probe(self.guest.disks());
            let generation = self.guest.generation();
            engine.events.send(Event::PeerSilent { generation });
        }
    }

    fn publish_status(&self, engine: &Engine<P>) {
        let (role, state) = self.state();
        // A halted guest has no pause reason.
        let paused_for =
            (self.guest.reasons().shown()).filter(|_| !self.guest.lifecycle.is_halted());
        let guest = match self.output.mode() {
            Mode::Ended => GuestState::Ended,
            _ if self.guest.lifecycle.is_halted()
                || self.guest.lifecycle.crash().is_some()
                || paused_for.is_some() =>
            {
                GuestState::Paused
            }
            _ => GuestState::Running,
        };
        engine.publish_status(RoleStatus {
            role,
            state,
            guest,
            generation: self.guest.generation(),
            epoch: self.output.acked_epoch(),
        });
        let disk_pending = self.guest.disks().unsent_bytes().unwrap_or(0);
        let progress = self.initial_sync.as_ref().map(|initial_sync| {
            initial_sync.progress(self.capture.pending(), disk_pending, engine.now())
        });
        let encoding = match self.output.mode() {
            Mode::Replicated => Some(self.capture.chooser().name()),
            Mode::Solo(_) | Mode::EnteringSolo(_) | Mode::Parked | Mode::Ended => None,
        };
        engine.shared_status.update(|status| {
            status.encoding = encoding;
            status.compare = self
                .comparison
                .status(engine.tuning.sync_mode)
                .filter(|_| role == Role::Primary);
            status.sync_progress = progress;
            status.scrub = self.may_scrub().then(|| self.scrub.status());
            status.avoided_peers = self.peer.avoided().cloned().collect();
            status.paused_for = paused_for;
            status.checkpoint_bound =
                state == State::Protected && self.guest.policy.is_bottleneck();
            status.slowdown = (self.guest.policy.slowdown()).filter(|_| state == State::Protected);
            status.suspend = self.guest.vm.suspend().filter(|_| role == Role::Primary);
            let crash = self.guest.lifecycle.crash();
            if std::mem::replace(&mut status.crash, crash).is_some() && crash.is_none() {
                status.clear_error(Subsystem::Guest);
            }
            status.held_packets = self.output.buffer().packets() as u64;
            status.held_bytes = self.output.buffer().bytes() as u64;
        });
    }

    /// Publishes the guest's clock lag and the share of time that it spends paused.
    fn publish_guest_time(&mut self, engine: &Engine<P>) {
        let time = self.guest.vm.time();
        if let Some(time) = time {
            self.paused_share.note(engine.now(), time.paused);
        } else if self.output.acked_epoch() > 0 {
            let message = "guest clocks stop during pauses: this QEMU reads the host clock in an unsupported way";
            engine.report(Subsystem::Clocks, message.to_owned(), None);
        }
        let percent = self.paused_share.percent();
        let lag_ms = |time: GuestTime| u64::try_from(time.lag.as_millis()).unwrap_or(u64::MAX);
        engine.shared_status.update(|status| {
            (status.paused_percent, status.guest_lag_ms) = (percent, time.map(lag_ms));
        });
    }
}
