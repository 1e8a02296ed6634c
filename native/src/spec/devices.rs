//! Guest devices that have a back end on the host.

use std::fmt::{self, Display, Formatter};
use std::net::IpAddr;
use std::path::PathBuf;

use serde::Deserialize;

use super::hardware::{Properties, Virtio};

/// A network interface of the guest.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Interface {
    /// The guest's MAC address.
    pub mac: String,
    /// What the guest sees.
    pub model: InterfaceModel,
    /// Name of the TAP device to make.
    pub tap: String,
    /// Bridge to add it to.
    pub bridge: Option<String>,
    /// MTU of the TAP device, which a virtio NIC also announces to the guest. Defaults to the MTU of the bridge.
    pub mtu: Option<u16>,
    /// Applies to a virtio device only.
    #[serde(default)]
    pub virtio: Virtio,
    /// Additional device properties, such as the address.
    #[serde(default)]
    pub properties: Properties,
}

/// Network devices.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum InterfaceModel {
    /// Paravirtual NIC.
    Virtio,
    /// Intel 82540EM.
    E1000,
    /// Intel 82574L.
    E1000e,
    /// Realtek RTL8139C+.
    Rtl8139,
    /// AMD 79C970A.
    Pcnet,
}

impl InterfaceModel {
    /// As libvirt calls it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Virtio => "virtio",
            Self::E1000 => "e1000",
            Self::E1000e => "e1000e",
            Self::Rtl8139 => "rtl8139",
            Self::Pcnet => "pcnet",
        }
    }
}

/// A disk of the guest.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Disk {
    /// Where its bytes are.
    pub source: DiskSource,
    /// How they are to be read there.
    pub format: DiskFormat,
    /// The guest cannot write to it.
    pub read_only: bool,
    /// Where this host notes how its copy may differ from that of the other one; none if both open the same store.
    pub marks: Option<PathBuf>,
    /// Nobody has said that both hosts open the same store: it has to have a name that proves it.
    #[serde(default)]
    pub assumed_shared: bool,
    /// By what the guest knows it again.
    pub serial: Option<String>,
    /// The firmware tries to boot from the lowest number first, and not from a disk that has none.
    pub boot_order: Option<u16>,
    /// How the disk is attached.
    #[serde(default)]
    pub bus: DiskBus,
    /// Applies to a virtio device only.
    #[serde(default)]
    pub virtio: Virtio,
    /// Additional device properties, such as the address.
    #[serde(default)]
    pub properties: Properties,
}

/// How a disk is attached to the guest.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DiskBus {
    /// As a virtio-blk device.
    #[default]
    Virtio,
    /// To a SCSI controller.
    Scsi,
    /// To an IDE or SATA controller.
    Ide,
    /// As the flash chip that holds the UEFI variables.
    Pflash,
}

/// A CD-ROM drive.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Cdrom {
    /// How the drive is attached.
    pub bus: CdromBus,
    /// An image with the same contents on both hosts; `None` for an empty drive.
    pub medium: Option<PathBuf>,
    /// Format of the medium. Defaults to raw.
    pub format: Option<DiskFormat>,
    /// Additional device properties, such as the address.
    #[serde(default)]
    pub properties: Properties,
}

/// How a CD-ROM drive is attached to the guest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum CdromBus {
    /// To a SCSI controller.
    Scsi,
    /// To an IDE or SATA controller.
    Ide,
}

/// The virtio-serial port of the QEMU guest agent.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GuestAgent {
    /// The unix socket on which the engine serves the channel.
    pub socket: PathBuf,
    /// The bus, number and name of the port.
    #[serde(default)]
    pub properties: Properties,
}

/// Where a disk's bytes are.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase", deny_unknown_fields)]
pub enum DiskSource {
    /// A file, or a block device.
    Local {
        /// Where.
        path: PathBuf,
    },
    /// A server that speaks the protocol of network block devices.
    Nbd {
        /// Its name or address.
        host: String,
        /// Its TCP port.
        port: u16,
        /// What it calls the disk.
        export: String,
    },
}

impl Display for DiskSource {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Local { path } => write!(formatter, "{}", path.display()),
            Self::Nbd { host, port, export } if host.contains(':') => {
                write!(formatter, "nbd://[{host}]:{port}/{export}")
            }
            Self::Nbd { host, port, export } => write!(formatter, "nbd://{host}:{port}/{export}"),
        }
    }
}

/// What QEMU calls a driver.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DiskFormat {
    /// The bytes of the disk, one after the other.
    Raw,
    /// QEMU's own.
    Qcow2,
}

/// A device that gives the guest random numbers.
///
/// They are no output, so nothing has to wait for them: what the guest has read before a checkpoint is in its RAM, and what it
/// has read since rolls back with it. A promoted guest is given other numbers than the lost one was, of which nobody has
/// seen anything.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rng {
    /// Who makes them.
    pub source: RngSource,
    /// How many the guest may have; any number if nothing is said.
    pub rate: Option<RngRate>,
    /// The virtio interfaces of the device.
    #[serde(default)]
    pub virtio: Virtio,
    /// Additional device properties, such as the address.
    #[serde(default)]
    pub properties: Properties,
}

/// Who makes random numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RngSource {
    /// The host's kernel, through `/dev/urandom`.
    Urandom,
    /// The host's kernel, through `/dev/random`.
    Random,
    /// QEMU, which asks the host's kernel by getrandom(2).
    Builtin,
}

/// How fast a guest gets random numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RngRate {
    /// Bytes in each period.
    pub bytes: u32,
    /// Its length.
    pub period_ms: u32,
}

/// A standard VGA adapter.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Video {
    /// Memory of its own (MiB).
    pub memory_mib: u32,
    /// Its firmware, which the guest's runs.
    pub firmware: PathBuf,
    /// Additional device properties, such as the address.
    #[serde(default)]
    pub properties: Properties,
}

/// A VNC server, on the host that runs the guest.
///
/// What it shows is not held: like the serial console it shows epochs that may be rolled back.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Vnc {
    /// A loopback address: whoever reaches it has the guest's keyboard.
    pub address: IpAddr,
    /// TCP port; the first free one from 5900 on if nothing is said.
    pub port: Option<u16>,
}
