//! The data thread. It owns the guest, the output buffer, the replica and the link, and runs in one of two roles.
//!
//! ```text
//!            promote                       demote (handed over)
//!  secondary ───────► primary ──┬────────────────────────────────► a new, empty secondary
//!      ▲                        │ role reversal
//!      └────────────────────────┘
//! ```

mod admission;
mod buffers;
mod growth;
pub mod host_clocks;
pub mod ingress_buffer;
mod ports;
mod primary;
mod ram_hasher;
mod reconfigure;
mod refusals;
pub mod replica;
mod runtime;
mod secondary;

use std::any::Any;
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant, SystemTime};

use uuid::Uuid;

use crate::checkpoint::{Part, Statistics, Tuning, TuningChange, TuningError};
use crate::control::messages::GuestState;
use crate::control::messages::{
    PauseParts, PromotionTimes, Quantiles, Subsystem, SubsystemError, Totals,
};
use crate::control::{
    ErrorCode, Event, EventSender, OkBody, PendingCommand, ReplyHandle, Role, SharedStatus, State,
};
use crate::disk::WritebackError;
use crate::guest::{Drives, GuestError, RunState, Start, Vm};
use crate::limits::Sizes;
use crate::release::Egress;
use crate::spec::Spec;
use crate::support::clock::Clock;
use crate::support::report::Cause;

pub use buffers::{BufferSizes, PrimaryBuffers, SecondaryBuffers};
pub use ports::{Adoption, PeerCaller, PeerLink, Ports, Ready};
pub use primary::{Primary, PrimaryInit, RetainedReplica};
pub use reconfigure::LinkRevisions;
pub use runtime::{Interests, RoleServices, Runtime};
pub use secondary::{Secondary, StepOutcome};

/// An error that terminates the engine. QEMU has exited, or must be killed because its state is unknown.
#[derive(Debug, thiserror::Error)]
pub enum Fatal {
    /// The guest is lost.
    #[error(transparent)]
    Guest(#[from] GuestError),
    /// Buffer allocation failed.
    #[error("cannot allocate the staging area")]
    Staging(#[source] std::io::Error),
    /// `poll(2)` failed.
    #[error("poll failed")]
    Poll(#[source] std::io::Error),
    /// A TAP device failed, or was deleted.
    #[error("a TAP device of the guest failed")]
    Tap(#[source] std::io::Error),
    /// The guest's network socket failed.
    #[error("the guest's network socket failed")]
    Network(#[source] std::io::Error),
    /// A write that was completed to the guest could not be stored.
    #[error(transparent)]
    Disk(#[from] WritebackError),
}

/// What the data thread does next.
pub enum Next<P: Ports> {
    /// Start an empty secondary, optionally with a pending connection from a primary.
    Secondary(Option<PeerCaller<P>>),
    /// Become an in-sync secondary after a role reversal.
    Replica(Box<RetainedReplica<P>>),
    /// Run the guest.
    Primary(Box<Primary<P>>),
    /// Exit.
    Stopped,
}

/// State shared by both roles.
pub struct Engine<P: Ports> {
    /// The engine's configuration.
    pub spec: Spec,
    /// Unique ID of this engine instance.
    pub id: Uuid,
    /// Access to the host.
    pub ports: P,
    /// The time source.
    pub clock: P::Clock,
    /// Release of this host's kernel.
    pub kernel: String,
    /// Buffer sizes of the data path.
    pub sizes: Sizes,
    /// The status snapshot that the control thread serves.
    pub shared_status: SharedStatus,
    /// Sends events to subscribers.
    pub events: EventSender,
    /// Commands from the supervisor.
    pub commands: Receiver<PendingCommand>,
    /// The guest's connection to the network.
    pub egress: Egress<P::Device>,
    /// Opens connections to peers.
    pub dialer: P::Dialer,
    /// Accepts connections from peers.
    pub listener: P::Accept,
    /// Replication settings that can change at run time.
    pub tuning: Tuning,
    /// Checkpoint statistics.
    pub statistics: Statistics,
    /// Timings of the last promotion.
    pub promotion: Option<PromotionTimes>,
    /// A failed guest. Freeing its memory can take seconds, so it is dropped after the failure is reported.
    pub failed_guest: Option<Box<dyn Any>>,
    /// Replicas up to this generation were reported as outdated and must not be promoted.
    pub outdated_through: u64,
    /// A primary of any other generation is refused, because its disks may have diverged from the local ones.
    pub accepted_generations: std::ops::RangeInclusive<u64>,
    /// Whether the established link uses the current link settings.
    pub link_revisions: LinkRevisions,
}

/// The role-specific part of the status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RoleStatus {
    /// Role as the cluster sees it.
    pub role: Role,
    /// State within the role.
    pub state: State,
    /// Run state of the guest.
    pub guest: GuestState,
    /// Generation of the guest or of the replica.
    pub generation: u64,
    /// Last acknowledged or applied epoch.
    pub epoch: u64,
}

impl<P: Ports> Engine<P> {
    /// The monotonic time.
    pub fn now(&self) -> Instant {
        self.clock.now()
    }

    /// The wall-clock time.
    pub fn wall(&self) -> SystemTime {
        self.clock.wall()
    }

    /// Starts a QEMU.
    ///
    /// # Errors
    /// If QEMU fails to start. Its resources are cleaned up.
    pub fn start_guest(&self, how: Start) -> Result<P::Vm, GuestError> {
        self.handle_memory();
        self.ports.start_guest(&self.spec, how)
    }

    /// Extends the liveness deadline before guest RAM is allocated or freed. That blocks for about 250 ms per GiB.
    pub fn handle_memory(&self) {
        let gib = self.spec.machine.ram_bytes() >> 30;
        self.shared_status
            .beat_ahead(Duration::from_secs(1 + gib as u64));
    }

    /// Publishes `role_status` and notifies subscribers if the role, state or generation changed.
    pub fn publish_status(&self, role_status: RoleStatus) {
        let mut changed = false;
        self.shared_status.update(|status| {
            changed = (status.role, status.state, status.generation)
                != (role_status.role, role_status.state, role_status.generation);
            if changed && matches!(role_status.state, State::Protected | State::InSync) {
                status.clear_past_errors();
            }
            (status.role, status.state, status.guest) =
                (role_status.role, role_status.state, role_status.guest);
            (status.generation, status.epoch) = (role_status.generation, role_status.epoch);
            match role_status.role {
                Role::Secondary => {
                    status.clear_error(Subsystem::Guest);
                    (status.encoding, status.paused_for, status.crash) = (None, None, None);
                    (status.suspend, status.compare, status.scrub) = (None, None, None);
                    status.avoided_peers.clear();
                    status.device_ejected = false;
                }
                Role::Primary => (status.swap_generation, status.follower) = (None, None),
            }
            status.released_packets = self.egress.released();
            status.checkpoints = self.statistics.checkpoints();
            status.checkpoint_pages = self.statistics.pages();
            status.checkpoint_bytes = self.statistics.bytes();
            status.totals = Totals {
                pauses: self.statistics.pauses().count,
                pause_us: self.statistics.pauses().total_us,
                releases: self.statistics.output_delays().count,
                output_delay_us: self.statistics.output_delays().total_us,
                crashes: self.statistics.crashes(),
                resets: self.statistics.resets(),
                delays: self.statistics.delays,
                references: self.statistics.references,
            };
            status.promotion_us = self.promotion;
        });
        if changed {
            tracing::info!(role = ?role_status.role, state = ?role_status.state, generation = role_status.generation, epoch = role_status.epoch, "state");
            self.events.send(Event::State {
                role: role_status.role,
                state: role_status.state,
                generation: role_status.generation,
                epoch: role_status.epoch,
            });
        }
    }

    /// Publishes the process and the drives of `guest`.
    fn publish_guest(&self, guest: &P::Vm) {
        let mut drives = guest.drives();
        drives.retain(|drive| !drive.name().is_empty());
        self.shared_status
            .update(|status| (status.qemu_pid, status.drives) = (Some(guest.pid()), drives));
    }

    /// Changes the replication settings.
    ///
    /// # Errors
    /// If a setting is out of range. No setting is changed then.
    pub fn configure(&mut self, change: &TuningChange) -> Result<Tuning, TuningError> {
        let tuning = self.tuning.with(change)?;
        tracing::info!(?tuning, "replication settings changed");
        self.tuning = tuning;
        self.shared_status.update(|status| status.tuning = tuning);
        Ok(tuning)
    }

    /// Publishes the quantiles, which are more expensive to compute than the rest of the status.
    pub fn publish_statistics(&self) {
        let quantiles = |(p50, p99, max)| Quantiles { p50, p99, max };
        let part = |part| self.statistics.part_us(part).map(quantiles);
        let pause = self.statistics.pause_us().map(quantiles);
        let parts = PauseParts::from_parts(Part::ALL.map(part));
        let epoch = self.statistics.epoch_us().map(quantiles);
        let pages = self.statistics.dirty_pages().map(quantiles);
        let bytes = self.statistics.transaction_bytes().map(quantiles);
        self.shared_status.update(|status| {
            (status.pause_us, status.pause_parts_us) = (pause, parts);
            status.epoch_us = epoch;
            (status.dirty_pages, status.transaction_bytes) = (pages, bytes);
        });
    }

    /// Logs and publishes a recoverable error of the sync link or the replica.
    pub fn report_replication_error(&self, message: String) {
        self.report(Subsystem::Replication, message, None);
    }

    /// Logs a recoverable error, and publishes it in place of the previous one of its `subsystem`.
    pub fn report(&self, subsystem: Subsystem, message: String, cause: Option<Cause>) {
        let error = SubsystemError {
            subsystem,
            message,
            cause,
        };
        let mut is_new = false;
        // The log entry precedes the status, so that a reader of the status finds it.
        (self.shared_status).update(|status| is_new = !status.errors.contains(&error));
        // Suppress repeats. A refused peer retries four times a second.
        if is_new {
            tracing::warn!("{}", error.message);
            (self.shared_status).update(|status| status.record_error(&error));
        }
    }

    /// Logs and counts `pages` wrong pages of the replica. Damage in the window or in the device state has no `first_page`.
    fn report_mismatch(&self, first_page: Option<u64>, pages: usize) {
        let mut tracker = None;
        self.shared_status.update(|status| {
            status.ram_mismatches += pages as u64;
            tracker = Some(status.tracker);
        });
        let tracker = tracker.map(tracing::field::debug);
        tracing::error!(
            first_page,
            pages,
            tracker,
            "the replica's RAM differed from the guest's"
        );
    }

    /// Number of peer connections since the engine started.
    pub fn connections(&self) -> u64 {
        let mut connections = 0;
        self.shared_status
            .update(|status| connections = status.peer.connections);
        connections
    }

    /// Publishes the peer's identity and connection state.
    pub fn publish_peer(&self, connected: bool, node: Option<&str>, engine_id: Option<Uuid>) {
        if connected {
            self.shared_status.record_peer_activity(self.now());
        } else {
            self.publish_transport();
        }
        self.shared_status.update(|status| {
            status.peer.connected = connected;
            status.rdma.take_if(|_| !connected);
            status.peer.silent = false;
            status.peer.connections += u64::from(connected);
            if let Some(node) = node {
                status.peer.node = Some(node.to_owned());
            }
            if engine_id.is_some() || !connected {
                status.peer.engine_id = engine_id;
            }
        });
    }
}

/// Replies to a health check.
fn report_run_state(state: RunState, reply: ReplyHandle) {
    match state {
        RunState::Healthy => reply.ok(OkBody::Empty),
        RunState::Broken(word) => reply.error(
            ErrorCode::GuestBroken,
            format!("QEMU stopped the guest in state {word}; see the QEMU log"),
        ),
    }
}
