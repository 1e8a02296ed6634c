//! The engine's status report.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::compare::{CompareStatus, FollowerState};
use super::errors::{Subsystem, SubsystemError};
use super::scrub::ScrubStatus;
use crate::checkpoint::{Delays, EncodingName, Tuning};
use crate::disk::JournalStatus;
use crate::guest::Suspend;
use crate::network::PortStatus;
use crate::spec::Drive;
use crate::support::report::Cause;

/// The engine's replication role.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// The guest runs here.
    Primary,
    /// The replica is here.
    Secondary,
}

/// State of an engine; docs/README.md has the table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum State {
    /// Secondary: QEMU waits with an empty replica.
    Empty,
    /// Secondary: the initial sync is in progress.
    Receiving,
    /// Secondary: a complete replica of the last acked epoch.
    InSync,
    /// Secondary: holds the final checkpoint of a switchover.
    HandedOver,
    /// Secondary: demoted without a replica, and holds the only copy of the paused guest.
    Parked,
    /// Primary: authorised to run unprotected.
    Solo,
    /// Primary: the initial sync is in progress.
    Syncing,
    /// Primary: output is buffered until its checkpoint is acknowledged.
    Protected,
    /// Primary: output is suspended because the replica may be lost.
    Frozen,
    /// Primary: the guest powered itself off.
    Ended,
}

/// The guest's run state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum GuestState {
    /// There is no QEMU.
    None,
    /// QEMU waits for a state to be loaded.
    Incoming,
    /// The guest runs (the short stops of checkpoints are not shown).
    Running,
    /// The guest is stopped.
    Paused,
    /// The guest powered itself off.
    Ended,
}

/// The reason why the guest is paused. These pauses are short unless the peer or the sync link is slow.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PausedFor {
    /// The output buffer is close to `hold_bytes`, or the node has no memory for further output and disk writes.
    Hold,
    /// The guest waits for each checkpoint's ack, because `commit` is `sync`.
    Ack,
    /// The epoch reached `max_epoch_age_ms` or `max_epoch_bytes` before the previous ack. Without a link, the limit is
    /// sixteen times `max_epoch_bytes`.
    Epoch,
    /// Output has been suspended for `freeze_timeout_ms` because the peer is unreachable.
    Freeze,
}

/// The transport of the sync link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Transport {
    /// TLS 1.3, authenticated with the shared key.
    Tls,
    /// Unencrypted TCP.
    Plain,
}

/// Whether the sync link uses RDMA.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RdmaStatus {
    /// SMC-R carries the link.
    pub active: bool,
    /// Why TCP carries it instead.
    pub reason: Option<String>,
}

/// The QEMU accelerator.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Accel {
    /// Hardware virtualization.
    Kvm,
    /// Software emulation.
    Tcg,
    /// The Xen hypervisor.
    Xen,
}

/// The dirty-page tracker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Tracker {
    /// `PAGEMAP_SCAN` (Linux 6.7).
    PagemapScan,
    /// Synchronous userfaultfd write protection (Linux 6.1).
    Userfaultfd,
    /// KVM's dirty log and userfaultfd minor faults.
    KvmLog,
    /// Comparison with the last copy (slow).
    Compare,
    /// Xen's log-dirty mode.
    LogDirty,
}

/// The engine on the other host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Peer {
    /// Whether the sync link is up and the handshake has succeeded.
    pub connected: bool,
    /// Whether the peer is connected but has missed its heartbeats.
    pub silent: bool,
    /// Milliseconds since the last message from any peer, or since engine start. Computed when the status is read.
    pub silence_ms: u64,
    /// The peer's node name, once known.
    pub node: Option<String>,
    /// The peer's engine instance id, once known.
    pub engine_id: Option<Uuid>,
    /// Number of peer connections since engine start.
    pub connections: u64,
}

/// Progress of the initial sync.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SyncProgress {
    /// 0 to 100.
    pub percent: u8,
    /// Pre-copy round, from 1.
    pub round: u32,
    /// Bytes sent or received so far.
    pub bytes: u64,
    /// Rate, bytes per second.
    pub bytes_per_second: u64,
    /// Bytes still to transfer. Guest writes increase this value.
    pub remaining_bytes: u64,
    /// Estimated remaining time in seconds, or null if unknown.
    pub remaining_seconds: Option<u64>,
    /// Percentage of time for which the auto-converge throttle pauses the guest.
    pub brake_percent: u8,
}

/// Quantiles of a metric. The name of the containing field gives the unit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Quantiles {
    /// Median.
    pub p50: u64,
    /// 99th percentile.
    pub p99: u64,
    /// Largest.
    pub max: u64,
}

/// Duration of each phase of a checkpoint pause, in microseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PauseParts {
    /// Stopping the vCPUs.
    pub stop: Quantiles,
    /// Saving the CPU and device state.
    pub save: Quantiles,
    /// Draining the guest's remaining output.
    pub drain: Quantiles,
    /// Scanning for dirty pages.
    pub scan: Quantiles,
    /// Copying the dirty pages.
    pub copy: Quantiles,
    /// Resuming the vCPUs.
    pub cont: Quantiles,
}

impl PauseParts {
    /// Takes the phases in field order. Returns `None` if any phase has no samples.
    pub fn from_parts(parts: [Option<Quantiles>; 6]) -> Option<Self> {
        let [stop, save, drain, scan, copy, cont] = parts;
        Some(Self {
            stop: stop?,
            save: save?,
            drain: drain?,
            scan: scan?,
            copy: copy?,
            cont: cont?,
        })
    }
}

/// The event that made QEMU stop the guest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CrashKind {
    /// The guest reported a panic through its panic device.
    Panic,
    /// The guest's watchdog expired.
    Watchdog,
}

/// Counters since the engine started. Monitoring derives rates and recent means from them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Totals {
    /// Checkpoint pauses that were measured.
    pub pauses: u64,
    /// Total duration of those pauses.
    pub pause_us: u64,
    /// Releases of buffered output that contained at least one packet.
    pub releases: u64,
    /// Sum, over those releases, of the time for which the oldest packet was buffered.
    pub output_delay_us: u64,
    /// Guest panics and watchdog timeouts.
    pub crashes: u64,
    /// Resets of the guest, including reboots.
    #[serde(default)]
    pub resets: u64,
    /// The waits for the secondary that took too long.
    #[serde(default)]
    pub delays: Delays,
    /// The references that this engine has sent as a primary.
    #[serde(default)]
    pub references: crate::checkpoint::ReferenceCounts,
}

/// How long the last promotion took, microseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PromotionTimes {
    /// Loading the device state.
    pub load: u64,
    /// The whole promotion.
    pub total: u64,
}

/// Engine and host properties for the initial status.
#[derive(Debug)]
pub struct EngineInfo {
    /// The engine instance id, unique for each start.
    pub engine_id: Uuid,
    /// Name of the Pacemaker resource.
    pub resource: String,
    /// The other host, if it is known.
    pub peer: Option<String>,
    /// The transport of the sync link.
    pub transport: Transport,
    /// The accelerator and the reason for any fallback.
    pub accel: (Accel, Option<String>),
    /// The dirty-page tracker and the reason for any fallback.
    pub tracker: (Tracker, Option<String>),
    /// The replication settings.
    pub tuning: Tuning,
    /// QEMU's process id, if it runs.
    pub qemu_pid: Option<u32>,
}

/// The reply to `status`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "each flag is a JSON field")]
pub struct Status {
    /// The engine instance id, unique for each start.
    pub engine_id: Uuid,
    /// Version of this engine.
    pub engine_version: String,
    /// Under KVM, this engine saves and loads the vCPU state that QEMU omits. A 0.8.0 supervisor reports a hazard without it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub vcpu_records: bool,
    /// Name of the Pacemaker resource.
    pub resource: String,
    /// The engine's replication role.
    pub role: Role,
    /// State of the engine.
    pub state: State,
    /// The guest's run state.
    pub guest: GuestState,
    /// The reason for a temporary pause.
    pub paused_for: Option<PausedFor>,
    /// The guest's generation.
    pub generation: u64,
    /// The last acked epoch (primary) or the last epoch held (secondary).
    pub epoch: u64,
    /// The generation to start after a switchover with role reversal.
    pub swap_generation: Option<u64>,
    /// The engine on the other host.
    pub peer: Peer,
    /// The transport of the sync link.
    pub transport: Transport,
    /// Present while a link exists, if `rdma` is set or the link still uses SMC-R.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rdma: Option<RdmaStatus>,
    /// The QEMU accelerator.
    pub accel: Accel,
    /// Why KVM is not in use.
    pub accel_reason: Option<String>,
    /// The dirty-page tracker.
    pub tracker: Tracker,
    /// Why the compare tracker is in use.
    pub tracker_reason: Option<String>,
    /// How a Xen guest is stopped for its checkpoints. `None` unless such a guest runs here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub suspend: Option<Suspend>,
    /// The checkpoint encoding, while the guest has a replica.
    pub encoding: Option<EncodingName>,
    /// The replication settings.
    pub tuning: Tuning,
    /// Present on a primary with `sync_mode=compare`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compare: Option<CompareStatus>,
    /// Present on a secondary that has a follower.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub follower: Option<FollowerState>,
    /// How many seconds this host's wall clock was ahead of the primary's at the last checkpoints that it received.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clock_offset_s: Option<i64>,
    /// QEMU's process id, if it runs.
    pub qemu_pid: Option<u32>,
    /// Progress of the initial sync, if one is running.
    pub sync_progress: Option<SyncProgress>,
    /// Packets that wait for an ack.
    pub held_packets: u64,
    /// Total size of the buffered packets.
    pub held_bytes: u64,
    /// Packets released since the engine started.
    pub released_packets: u64,
    /// Checkpoints acked since the engine started.
    pub checkpoints: u64,
    /// Total pages in those checkpoints.
    pub checkpoint_pages: u64,
    /// Total size of those checkpoints on the wire.
    pub checkpoint_bytes: u64,
    /// How long the guest was paused for a checkpoint, microseconds. All quantiles are those since the last
    /// `restart-statistics`.
    pub pause_us: Option<Quantiles>,
    /// Checkpoint pauses by phase, in microseconds.
    pub pause_parts_us: Option<PauseParts>,
    /// Percentage of the last few seconds for which the guest was paused. `None` unless the guest runs here.
    pub paused_percent: Option<u8>,
    /// Whether checkpoints are the bottleneck: pauses, waits for acks and slow write faults take most of the guest's time.
    #[serde(default)]
    pub checkpoint_bound: bool,
    /// What limits a protected guest that loses at least a fifth of its time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slowdown: Option<crate::checkpoint::Slowdown>,
    /// Lag of the guest's clocks behind the host's, in milliseconds. `None` unless the guest runs here.
    pub guest_lag_ms: Option<u64>,
    /// Guest run time between checkpoints, in microseconds.
    pub epoch_us: Option<Quantiles>,
    /// Pages of a checkpoint.
    pub dirty_pages: Option<Quantiles>,
    /// Bytes of a checkpoint on the wire.
    pub transaction_bytes: Option<Quantiles>,
    /// The last promotion, microseconds.
    pub promotion_us: Option<PromotionTimes>,
    /// Milliseconds since the data thread's last heartbeat. Computed when the status is read.
    pub data_thread_idle_ms: u64,
    /// Milliseconds for which pending disk I/O has made no progress.
    pub disks_wait_ms: u64,
    /// Whether a disk returns I/O errors. The engine keeps retrying.
    pub disks_refuse: bool,
    /// Whether a failed read of a replicated disk waits for a failover to the other copy.
    #[serde(default)]
    pub disks_unreadable: bool,
    /// Whether disk I/O may be in flight. Unlike `disks_wait_ms`, this is current while the data thread waits for QEMU.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disks_busy: Option<bool>,
    /// Present while the shared disks lack the writes of a failover journal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub journal: Option<JournalStatus>,
    /// Milliseconds for which the checkpoint in flight has waited for its ack, or the wait of the previous one if that is longer.
    #[serde(default)]
    pub ack_wait_ms: u64,
    /// Whether a local disk replica is inconsistent, which prevents a cold start.
    pub half_copies: bool,
    /// The event that keeps the guest paused until the resource restarts.
    #[serde(default)]
    pub crash: Option<CrashKind>,
    /// Cumulative counters.
    #[serde(default)]
    pub totals: Totals,
    /// Present on a protected primary, unless its secondary or its hypervisor lacks the scrub.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scrub: Option<ScrubStatus>,
    /// Wrong pages of a replica that this engine has found since its start.
    #[serde(default)]
    pub ram_mismatches: u64,
    /// Reads of a disk replica that have failed or stalled since the engine's start, while it was a secondary.
    #[serde(default)]
    pub replica_read_errors: u64,
    /// The nodes that get no replica because of `avoid-peer`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub avoided_peers: Vec<String>,
    /// Whether the guest has ejected a PCI device from this QEMU. Any other QEMU has the device again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub device_ejected: bool,
    /// The disks and CD-ROM drives that have a target name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub drives: Vec<Drive>,
    /// The guest's interfaces on this host, in their order. Computed when the status is read.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<PortStatus>,
    /// Why the last inspection of the ports failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ports_error: Option<String>,
    /// The most recent error of each subsystem, in the order of [`Subsystem`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub errors: Vec<SubsystemError>,
    /// The most recent of those errors. When its subsystem recovers, the first of the others replaces it.
    pub last_error: Option<String>,
    /// The reason code of `last_error`, if that error has its own remedy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_error_cause: Option<Cause>,
}

impl Status {
    /// Replaces the error of a subsystem.
    pub fn record_error(&mut self, error: &SubsystemError) {
        self.errors.retain(|old| old.subsystem != error.subsystem);
        self.errors.push(error.clone());
        self.errors.sort_by_key(|one| one.subsystem);
        self.set_last_error(Some(error.clone()));
    }

    /// Removes the error of a `subsystem` that has recovered.
    pub fn clear_error(&mut self, subsystem: Subsystem) {
        let Some(index) = (self.errors.iter()).position(|one| one.subsystem == subsystem) else {
            return;
        };
        if Some(self.errors.remove(index).message) == self.last_error {
            self.set_last_error(self.errors.first().cloned());
        }
    }

    /// Removes the errors that a complete replica outdates. A disk that still fails and a crashed guest keep theirs.
    pub fn clear_past_errors(&mut self) {
        self.clear_error(Subsystem::Replication);
        self.clear_error(Subsystem::Clocks);
        if !self.disks_refuse {
            self.clear_error(Subsystem::Disks);
        }
        if self.crash.is_none() {
            self.clear_error(Subsystem::Guest);
        }
    }

    fn set_last_error(&mut self, error: Option<SubsystemError>) {
        let (message, cause) = error.map(|error| (error.message, error.cause)).unzip();
        (self.last_error, self.last_error_cause) = (message, cause.flatten());
    }

    /// Returns the initial status: a secondary without a replica.
    pub fn at_start(setting: EngineInfo) -> Self {
        let (accel, accel_reason) = setting.accel;
        let (tracker, tracker_reason) = setting.tracker;
        Self {
            engine_id: setting.engine_id,
            engine_version: env!("CARGO_PKG_VERSION").to_owned(),
            vcpu_records: accel == Accel::Kvm,
            resource: setting.resource,
            role: Role::Secondary,
            state: State::Empty,
            guest: GuestState::Incoming,
            paused_for: None,
            generation: 0,
            epoch: 0,
            swap_generation: None,
            peer: Peer {
                connected: false,
                silent: false,
                silence_ms: 0,
                node: setting.peer,
                engine_id: None,
                connections: 0,
            },
            transport: setting.transport,
            accel,
            accel_reason,
            tracker,
            tracker_reason,
            suspend: None,
            encoding: None,
            tuning: setting.tuning,
            qemu_pid: setting.qemu_pid,
            rdma: None,
            compare: None,
            follower: None,
            clock_offset_s: None,
            sync_progress: None,
            held_packets: 0,
            held_bytes: 0,
            released_packets: 0,
            checkpoints: 0,
            checkpoint_pages: 0,
            checkpoint_bytes: 0,
            pause_us: None,
            pause_parts_us: None,
            paused_percent: None,
            checkpoint_bound: false,
            slowdown: None,
            guest_lag_ms: None,
            epoch_us: None,
            dirty_pages: None,
            transaction_bytes: None,
            promotion_us: None,
            data_thread_idle_ms: 0,
            disks_wait_ms: 0,
            disks_refuse: false,
            disks_unreadable: false,
            disks_busy: None,
            journal: None,
            ack_wait_ms: 0,
            half_copies: false,
            crash: None,
            totals: Totals::default(),
            scrub: None,
            ram_mismatches: 0,
            replica_read_errors: 0,
            avoided_peers: Vec::new(),
            drives: Vec::new(),
            ports: Vec::new(),
            ports_error: None,
            device_ejected: false,
            errors: Vec::new(),
            last_error: None,
            last_error_cause: None,
        }
    }
}
