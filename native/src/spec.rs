//! The engine's specification: written by the supervisor, parsed into types here and checked against its bounds.

mod actions;
mod check;
mod check_devices;
mod check_port;
mod devices;
mod disk_source;
mod drives;
mod hardware;
mod host_tuning;
mod io_limits;
mod port;
mod xen;

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use self::actions::{CrashAction, WatchdogAction};
use self::check_devices::parse_mac;
pub use self::devices::{
    Cdrom, CdromBus, Disk, DiskBus, ErrorPolicy, GuestAgent, Interface, InterfaceModel, Password,
    Rng, RngRate, RngSource, Video, Vnc,
};
pub use self::disk_source::{
    BaseImage, Credentials, DiskFormat, DiskSource, Encryption, IscsiSource, RbdSource, Server,
};
pub use self::drives::{DISK_MAX_BYTES, Drive, DriveAction, DriveChange, SIZE_UNIT_BYTES};
pub use self::hardware::{Device, MachineOption, OptionName, Properties, Virtio};
pub use self::host_tuning::{
    HostTuning, NumaMode, NumaTuning, Scheduler, SchedulerPolicy, ThreadTuning,
};
pub use self::io_limits::{IoBurst, IoDirection, IoLimits, IoRate, IoUnit};
pub use self::port::{
    Filter, FilterName, Macvtap, MacvtapMode, OpenVswitch, PortSettings, RateLimit, Vlan,
};
pub use self::xen::{TscMode, XenHost, XenMachine};
use crate::checkpoint::{EpochBounds, Tuning, TuningError};
use crate::limits;

const MIB: usize = 1 << 20;

/// Why a specification was refused.
#[derive(Debug, thiserror::Error)]
pub enum SpecError {
    /// The file cannot be read.
    #[error("cannot read the specification {path}")]
    Read {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        #[source]
        source: std::io::Error,
    },
    /// The file does not match the JSON schema.
    #[error("the specification {path} is not valid")]
    Parse {
        /// The file.
        path: PathBuf,
        /// The parse error, with the field and position.
        #[source]
        source: serde_json::Error,
    },
    /// A replication setting is out of range.
    #[error("tuning.{0}")]
    Tuning(#[from] TuningError),
    /// A value is out of bounds.
    #[error("{field} is {value}: {expected}")]
    Value {
        /// The field name.
        field: &'static str,
        /// The invalid value.
        value: String,
        /// The constraint that the value violates.
        expected: &'static str,
    },
}

/// The engine's configuration. See `test/contract/spec` for golden samples.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Spec {
    /// Version of this format; 1.
    pub version: u32,
    /// Name of the cluster resource.
    pub resource: String,
    /// Name of this cluster node.
    pub node: String,
    /// The address on which this engine listens for a primary.
    pub listen: Endpoint,
    /// The other nodes. At most one of them holds the replica.
    pub peers: Vec<Peer>,
    /// The link transport, which must match on both hosts.
    pub transport: TransportChoice,
    /// Whether the link uses SMC-R where both hosts can.
    #[serde(default)]
    pub rdma: bool,
    /// Private directory of this resource (0700).
    pub runtime_dir: PathBuf,
    /// Path of the control socket to bind.
    pub control_socket: PathBuf,
    /// The command that respawns a dead supervisor. `None` disables respawning.
    pub supervisor: Option<SupervisorCommand>,
    /// Path of the preload library.
    pub preload: PathBuf,
    /// Set exactly for a Xen guest.
    pub xen: Option<XenHost>,
    /// The guest.
    pub machine: Machine,
    /// The password of the VNC server. It is not part of the machine, which the peer receives.
    pub vnc_password: Option<Password>,
    /// Replication settings, which can be changed at run time.
    pub tuning: Tuning,
    /// User-configurable limits.
    pub limits: UserLimits,
}

/// The command that starts a supervisor. If several start concurrently, all but one must exit.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SupervisorCommand {
    /// The program and its arguments.
    pub arguments: Vec<String>,
    /// The file that receives its stdout and stderr.
    pub log: PathBuf,
}

/// A TCP endpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Endpoint {
    /// Address.
    pub address: IpAddr,
    /// Port.
    pub port: u16,
}

impl Endpoint {
    /// The address and port as a [`SocketAddr`].
    pub fn socket_address(&self) -> SocketAddr {
        SocketAddr::new(self.address, self.port)
    }
}

/// Another node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Peer {
    /// Its name in the cluster.
    pub node: String,
    /// Its sync address.
    pub address: IpAddr,
    /// Its sync port.
    pub port: u16,
    /// It is known to listen with [`Spec::rdma`]. When this becomes true, the primary replaces a link that uses TCP.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub rdma: bool,
}

impl Peer {
    /// The address and port as a [`SocketAddr`].
    pub fn socket_address(&self) -> SocketAddr {
        SocketAddr::new(self.address, self.port)
    }
}

/// The transport of the replication link.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase", deny_unknown_fields)]
pub enum TransportChoice {
    /// TLS 1.3; each side proves that it has the key in this file.
    Tls {
        /// The key file, accessible only to root.
        key: PathBuf,
    },
    /// Unencrypted TCP. Anyone on the network path can read and modify the guest.
    Plain,
}

/// Replacements for the fields of a [`Spec`] that describe the sync link.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LinkSettings {
    /// See [`Spec::listen`].
    pub listen: Endpoint,
    /// The nodes that may receive a new replica. A node that may hold the replica is dialed even if it is not listed.
    pub peers: Vec<Peer>,
    /// See [`Spec::transport`].
    pub transport: TransportChoice,
    /// See [`Spec::rdma`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub rdma: bool,
    /// The key file has new contents, so the link must be established again.
    pub key_replaced: bool,
}

/// The guest's hardware.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Machine {
    /// The guest's UUID.
    pub uuid: uuid::Uuid,
    /// QEMU's executable.
    pub qemu: PathBuf,
    /// The `qemu-storage-daemon` executable.
    pub storage_daemon: PathBuf,
    /// Versioned machine type.
    #[serde(rename = "type")]
    pub machine_type: String,
    /// CPU model with its flags.
    pub cpu: String,
    /// Features of `cpu` without which the guest must not start under KVM.
    #[serde(default)]
    pub required_cpu_features: Vec<String>,
    /// Whether there is a high precision event timer.
    pub hpet: bool,
    /// The requested accelerator.
    pub accel: AccelPreference,
    /// Set exactly for a Xen guest.
    pub xen: Option<XenMachine>,
    /// The requested dirty-page tracking method. Xen has its own.
    pub tracker: TrackerPreference,
    /// RAM (MiB).
    pub memory_mib: u32,
    /// Virtual CPUs.
    pub vcpus: u16,
    /// Number of CPU slots, including the empty ones. Defaults to `vcpus`.
    pub max_vcpus: Option<u16>,
    /// The CPU topology. Defaults to QEMU's choice.
    pub topology: Option<Topology>,
    /// Firmware image, mapped read-only as flash.
    pub firmware: PathBuf,
    /// Format of the firmware image. Defaults to raw.
    pub firmware_format: Option<DiskFormat>,
    /// Linux kernel to boot; without one the guest boots from its disks.
    pub kernel: Option<PathBuf>,
    /// Its initial RAM disk.
    pub initrd: Option<PathBuf>,
    /// Its command line.
    #[serde(default)]
    pub cmdline: String,
    /// The serial console log. It is not buffered, so it can show epochs that are later rolled back.
    pub console_log: PathBuf,
    /// The value of `TZ` for a real-time clock that starts in local time. The device state carries the time after that.
    pub rtc_timezone: Option<String>,
    /// Network interfaces. At least one is required.
    pub interfaces: Vec<Interface>,
    /// Disks, indexed by disk number.
    pub disks: Vec<Disk>,
    /// The size that the running guest sees of each disk. If this is empty, the storage determines the sizes.
    #[serde(default)]
    pub disk_bytes: Vec<u64>,
    /// The CPU features that a running Xen guest sees. If this is empty, the host's default applies.
    #[serde(default)]
    pub xen_features: Vec<u32>,
    /// The file that keeps the changes of `kemari media` for the next cold boot.
    pub media_record: Option<PathBuf>,
    /// CD-ROM drives.
    #[serde(default)]
    pub cdroms: Vec<Cdrom>,
    /// Devices without a back end. QEMU creates them first and in this order, so a bus must precede its devices.
    #[serde(default)]
    pub devices: Vec<Device>,
    /// Machine-wide QEMU options.
    #[serde(default)]
    pub options: Vec<MachineOption>,
    /// The guest agent channel.
    pub guest_agent: Option<GuestAgent>,
    /// The response to a watchdog timeout.
    pub on_watchdog: Option<WatchdogAction>,
    /// The response to a panic that the guest reports through a panic device.
    pub on_crash: Option<CrashAction>,
    /// The random number generator device.
    pub rng: Option<Rng>,
    /// The video adapter.
    pub video: Option<Video>,
    /// The VNC server.
    pub vnc: Option<Vnc>,
    /// Arguments appended to QEMU's command line. The agent checks which options are allowed when it reads the domain XML.
    /// The engine checks that both hosts use the same arguments and that they add no device that a replica would lack.
    pub qemu_arguments: Vec<String>,
    /// CPU placement and memory locking.
    #[serde(default)]
    pub host_tuning: HostTuning,
}

impl Machine {
    /// Guest RAM (bytes).
    pub fn ram_bytes(&self) -> usize {
        self.memory_mib as usize * MIB
    }

    /// Whether the guest has a TPM.
    pub fn has_tpm(&self) -> bool {
        self.disks.iter().any(|disk| disk.bus.is_tpm())
    }

    /// Video memory (bytes), which is replicated as an extension of guest RAM.
    pub fn video_bytes(&self) -> usize {
        let mib = self.video.as_ref().map_or(0, |video| video.memory_mib);
        mib as usize * MIB
    }
}

/// The vCPU topology.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Topology {
    /// Sockets of the machine.
    pub sockets: u16,
    /// Dies of a socket.
    pub dies: u16,
    /// Cores of a die.
    pub cores: u16,
    /// Threads of a core.
    pub threads: u16,
}

impl Topology {
    /// The total number of vCPUs.
    pub fn vcpus(&self) -> u64 {
        [self.sockets, self.dies, self.cores, self.threads]
            .into_iter()
            .map(u64::from)
            .product()
    }
}

/// The requested accelerator.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AccelPreference {
    /// KVM where it works, else TCG.
    Auto,
    /// Require KVM.
    Kvm,
    /// Software emulation.
    Tcg,
    /// An HVM domain, with QEMU as its device model.
    Xen,
}

/// The requested dirty-page tracking method.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TrackerPreference {
    /// Use the first of the following methods that the kernel supports.
    Auto,
    /// Require `PAGEMAP_SCAN`.
    PagemapScan,
    /// Require synchronous userfaultfd write protection, and do not use `PAGEMAP_SCAN`.
    Userfaultfd,
    /// Require KVM's dirty log, and userfaultfd minor faults for QEMU's own writes.
    KvmLog,
    /// Compare all RAM. This is slow but works on any kernel.
    Compare,
}

/// User-configurable limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UserLimits {
    /// Maximum interval between checkpoints, even without output.
    pub max_epoch_age_ms: u32,
    /// Replaces `max_epoch_age_ms` for an idle guest, if it is longer.
    #[serde(default)]
    pub idle_epoch_age_ms: u32,
    /// Target limit on the bytes dirtied per epoch, estimated from the dirty rate of earlier epochs.
    pub max_epoch_bytes: u64,
    /// Size of the output buffer. The guest is paused when it fills.
    pub hold_bytes: usize,
    /// A peer that does not acknowledge for this long counts as lost.
    pub ack_timeout_ms: u32,
    /// The largest single step by which guest clocks advance after a pause.
    pub time_catch_up_max_ms: u32,
    /// Maximum CPU wake-up latency at high checkpoint rates (microseconds).
    pub wake_latency_us: i32,
}

impl Spec {
    /// The runtime directory that all engines of a host share.
    pub fn shared_dir(&self) -> &std::path::Path {
        self.runtime_dir.parent().unwrap_or(&self.runtime_dir)
    }

    /// The guest's MAC addresses, indexed by interface number.
    ///
    /// # Panics
    /// If they have not been checked by [`Spec::read`].
    pub fn guest_addresses(&self) -> Vec<[u8; 6]> {
        let addresses = self.machine.interfaces.iter();
        addresses
            .map(|interface| {
                parse_mac(&interface.mac).expect("Spec::read validated the MAC address")
            })
            .collect()
    }

    /// The epoch limits that apply regardless of tuning.
    pub fn epoch_bounds(&self) -> EpochBounds {
        EpochBounds {
            age: Duration::from_millis(u64::from(self.limits.max_epoch_age_ms)),
            pages: self.limits.max_epoch_bytes / limits::PAGE_BYTES as u64,
        }
    }

    /// The idle time after which the primary counts as unresponsive.
    pub fn silence(&self) -> Duration {
        let age = Duration::from_millis(u64::from(self.limits.max_epoch_age_ms));
        limits::PRIMARY_SILENCE.max(3 * age)
    }

    /// How long the primary waits for an ack.
    pub fn ack_timeout(&self) -> Duration {
        Duration::from_millis(u64::from(self.limits.ack_timeout_ms))
    }

    /// The largest single step by which guest clocks advance after a pause.
    pub fn time_catch_up_max(&self) -> Duration {
        Duration::from_millis(u64::from(self.limits.time_catch_up_max_ms))
    }

    /// Reads and checks the specification at `path`.
    ///
    /// # Errors
    /// A [`SpecError`] that names the file, the field and the remedy.
    pub fn read(path: &Path) -> Result<Self, SpecError> {
        let text = std::fs::read(path).map_err(|source| SpecError::Read {
            path: path.to_owned(),
            source,
        })?;
        Self::parse(&text, path)
    }

    /// Checks the `text` of the file `path`.
    ///
    /// # Errors
    /// A [`SpecError`] that names the file, the field and the remedy.
    pub fn parse(text: &[u8], path: &Path) -> Result<Self, SpecError> {
        let spec: Self = serde_json::from_slice(text).map_err(|source| SpecError::Parse {
            path: path.to_owned(),
            source,
        })?;
        spec.check()?;
        Ok(spec)
    }
}

#[cfg(test)]
mod tests;
