//! Guest devices that have a back end on the host.

use std::fmt::{self, Debug, Formatter};
use std::net::IpAddr;
use std::path::PathBuf;

use serde::Deserialize;

use super::disk_source::{BaseImage, DiskFormat, DiskSource, Encryption};
use super::hardware::{Properties, Virtio};
use super::io_limits::IoLimits;
use super::port::PortSettings;

/// A network interface of the guest.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Interface {
    /// The guest's MAC address.
    pub mac: String,
    /// The emulated NIC model.
    pub model: InterfaceModel,
    /// Name of the TAP device to create.
    pub tap: String,
    /// Bridge to add it to.
    pub bridge: Option<String>,
    /// VLANs, filters and other settings of the host side.
    #[serde(default)]
    pub port: PortSettings,
    /// MTU of the TAP device, which a virtio NIC also announces to the guest. Defaults to the MTU of the bridge.
    pub mtu: Option<u16>,
    /// Applies to a virtio device only.
    #[serde(default)]
    pub virtio: Virtio,
    /// Additional device properties, such as the address.
    #[serde(default)]
    pub properties: Properties,
}

/// NIC models.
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
    /// Xen's paravirtual NIC, without an emulated twin.
    Netfront,
}

impl InterfaceModel {
    /// The libvirt model name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Virtio => "virtio",
            Self::E1000 => "e1000",
            Self::E1000e => "e1000e",
            Self::Rtl8139 => "rtl8139",
            Self::Pcnet => "pcnet",
            Self::Netfront => "netfront",
        }
    }
}

/// A disk of the guest.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Disk {
    /// The target name in the domain XML.
    #[serde(default)]
    pub name: String,
    /// The storage location.
    pub source: DiskSource,
    /// The image format.
    pub format: DiskFormat,
    /// Set if the image is encrypted.
    pub encryption: Option<Encryption>,
    /// The base images, nearest first. If there are none, the image's header names them.
    #[serde(default)]
    pub backing: Vec<BaseImage>,
    /// Limits the guest's requests.
    pub io_limits: Option<IoLimits>,
    /// The guest cannot write to it.
    pub read_only: bool,
    /// The dirty bitmap file of a replicated disk; `None` for shared storage.
    pub marks: Option<PathBuf>,
    /// The disk was not explicitly configured as shared, so its storage identity must prove that it is.
    #[serde(default)]
    pub assumed_shared: bool,
    /// The response to an I/O error of the storage.
    #[serde(default)]
    pub error_policy: ErrorPolicy,
    /// The guest's discards succeed, but do not reach the storage.
    #[serde(default)]
    pub ignores_discards: bool,
    /// The serial number reported to the guest.
    pub serial: Option<String>,
    /// The boot priority, lowest first. The firmware skips disks without one.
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

/// The failed requests that pause the guest until they succeed. The guest receives the error of any other request.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ErrorPolicy {
    /// Applies to reads.
    pub stop_on_read: bool,
    /// Applies to writes and flushes.
    pub stop_on_write: bool,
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
    /// To the Xen bus, without an emulated twin.
    Xen,
    /// As the flash chip that holds the UEFI variables.
    Pflash,
    /// As the permanent state of a TPM with the Command Response Buffer interface.
    #[serde(rename = "tpm-crb")]
    TpmCrb,
    /// As the permanent state of a TPM with the FIFO interface.
    #[serde(rename = "tpm-tis")]
    TpmTis,
}

impl DiskBus {
    /// Whether the disk holds the state of a TPM.
    pub fn is_tpm(self) -> bool {
        matches!(self, Self::TpmCrb | Self::TpmTis)
    }

    /// Whether the disk is the non-volatile memory of a device, and not a drive.
    pub fn is_chip(self) -> bool {
        self == Self::Pflash || self.is_tpm()
    }
}

/// A CD-ROM drive.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Cdrom {
    /// The target name in the domain XML.
    #[serde(default)]
    pub name: String,
    /// Set if `kemari media` has changed the medium: the medium in the domain XML, or an empty string if it has none.
    pub replaces: Option<String>,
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

/// A virtio random number generator.
///
/// Entropy is input, so it needs no buffering. Bytes read before a checkpoint are in guest RAM, and later reads roll back
/// with the guest. The guest gets different bytes after a failover, but no output based on the lost ones was released.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rng {
    /// The entropy source.
    pub source: RngSource,
    /// The rate limit. Unlimited by default.
    pub rate: Option<RngRate>,
    /// The virtio interfaces of the device.
    #[serde(default)]
    pub virtio: Virtio,
    /// Additional device properties, such as the address.
    #[serde(default)]
    pub properties: Properties,
}

/// An entropy source.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RngSource {
    /// The host's kernel, through `/dev/urandom`.
    Urandom,
    /// The host's kernel, through `/dev/random`.
    Random,
    /// QEMU's built-in backend, which uses getrandom(2).
    Builtin,
}

/// An entropy rate limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RngRate {
    /// Bytes in each period.
    pub bytes: u32,
    /// The length of a period.
    pub period_ms: u32,
}

/// A standard VGA adapter.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Video {
    /// Video memory (MiB).
    pub memory_mib: u32,
    /// The VGA BIOS image.
    pub firmware: PathBuf,
    /// Additional device properties, such as the address.
    #[serde(default)]
    pub properties: Properties,
}

/// A VNC server, on the host that runs the guest.
///
/// Display output is not buffered. Like the serial console, it can show epochs that are later rolled back.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Vnc {
    /// Must be a loopback address, because the connection is not encrypted.
    pub address: IpAddr,
    /// The TCP port. Defaults to the first free port from 5900.
    pub port: Option<u16>,
    /// A client must know the specification's `vnc_password`.
    #[serde(default)]
    pub has_password: bool,
    /// The Unix time at which the password expires.
    pub password_expires_s: Option<u64>,
}

/// A password. Debug output omits it.
#[derive(Clone, PartialEq, Eq, Deserialize)]
pub struct Password(String);

impl Password {
    /// The text of the password.
    pub fn reveal(&self) -> &str {
        &self.0
    }
}

impl Debug for Password {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        formatter.write_str("Password(..)")
    }
}
