//! The settings of a guest that runs under Xen, and the hardware that such a guest may have.

use std::path::PathBuf;

use serde::Deserialize;

use super::check::reject;
use super::{AccelPreference, CdromBus, Disk, DiskBus, InterfaceModel, Machine, Spec, SpecError};
use crate::limits::POSTPONED_SAVE_TIMEOUT_MS;

/// The longest domain name. xl makes file names from it.
const DOMAIN_NAME_MAX_BYTES: usize = 128;
/// The devices without a back end that work under Xen.
const DRIVERS: [&str; 6] = [
    "piix3-usb-uhci",
    "usb-kbd",
    "usb-mouse",
    "usb-tablet",
    "virtio-scsi-pci",
    "virtio-serial-pci",
];

/// How the engine reaches Xen on this host.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct XenHost {
    /// The name of the domain. It must be unique on the host, because the engine destroys any other domain with this name.
    pub domain: String,
    /// Path of `libkemari_xen.so`.
    pub library: PathBuf,
    /// Path of `xl`.
    pub xl: PathBuf,
    /// How long the guest may leave suspend requests unanswered before the checkpoint fails.
    #[serde(default = "default_suspend_timeout_ms")]
    pub suspend_timeout_ms: u32,
}

fn default_suspend_timeout_ms() -> u32 {
    POSTPONED_SAVE_TIMEOUT_MS
}

/// The guest-visible settings of an HVM domain.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct XenMachine {
    /// Adds the Xen platform device, and a PV twin of each NIC and IDE disk. PV drivers unplug the emulated devices.
    pub pv_devices: bool,
    /// See xen-tscmode(7).
    pub tsc_mode: TscMode,
}

/// The values of `tsc_mode` in xl.cfg(5).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TscMode {
    /// Xen emulates the TSC only where the host's would be unsafe.
    Default,
    /// Xen never emulates the TSC.
    Native,
    /// Xen always emulates the TSC.
    AlwaysEmulate,
}

impl TscMode {
    /// The value in xl.cfg(5).
    pub fn name(self) -> &'static str {
        match self {
            Self::Default => "default",
            Self::Native => "native",
            Self::AlwaysEmulate => "always_emulate",
        }
    }
}

impl Disk {
    /// The name of the disk on the Xen bus. PV drivers expect the twin of an IDE disk at the same position.
    pub fn xen_name(&self) -> Option<String> {
        let properties = &self.properties;
        match self.bus {
            DiskBus::Xen => {
                let letter = self.name.strip_prefix("xvd")?;
                matches!(letter.as_bytes(), [b'a'..=b'z']).then(|| self.name.clone())
            }
            DiskBus::Ide => match (properties.get("bus")?, properties.get("unit")?) {
                ("ide.0", "0") => Some("xvda".to_owned()),
                ("ide.0", "1") => Some("xvdb".to_owned()),
                ("ide.1", "0") => Some("xvdc".to_owned()),
                ("ide.1", "1") => Some("xvdd".to_owned()),
                _ => None,
            },
            _ => None,
        }
    }
}

impl Spec {
    /// Requires the Xen settings exactly for a Xen guest, and validates its hardware.
    pub(super) fn check_xen(&self) -> Result<(), SpecError> {
        let machine = &self.machine;
        let is_xen = machine.accel == AccelPreference::Xen;
        if is_xen != self.xen.is_some() || is_xen != machine.xen.is_some() {
            return reject(
                "machine.accel",
                format!("{:?}", machine.accel).to_lowercase(),
                "xen and machine.xen must be set for the accelerator xen, and only for it",
            );
        }
        machine.check_pv_devices()?;
        let Some(host) = &self.xen else {
            return Ok(());
        };
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.:@".contains(c);
        // xl takes a leading digit for a domain ID, and a leading hyphen for an option.
        if host.domain.len() > DOMAIN_NAME_MAX_BYTES
            || !host.domain.starts_with(|c: char| c.is_ascii_alphabetic())
            || !host.domain.chars().all(is_plain)
        {
            return reject(
                "xen.domain",
                host.domain.clone(),
                "must start with a letter and have at most 128 letters, digits and - _ . : @",
            );
        }
        match machine.unsupported_under_xen() {
            Some((field, value)) => reject(field, value, "not supported under Xen"),
            None => Ok(()),
        }
    }
}

impl Machine {
    /// Whether the guest has the Xen platform device and PV devices.
    pub fn has_pv_devices(&self) -> bool {
        self.xen.is_some_and(|xen| xen.pv_devices)
    }

    fn check_pv_devices(&self) -> Result<(), SpecError> {
        if self.has_pv_devices() {
            // PV drivers also unplug SCSI controllers, so a disk without a twin would disappear.
            return match self.disks.iter().find(|disk| disk.xen_name().is_none()) {
                Some(disk) => reject(
                    "machine.disks",
                    disk.source.to_string(),
                    "machine.xen.pv_devices needs an IDE address, or the bus xen and a name from xvda to xvdz",
                ),
                None => Ok(()),
            };
        }
        let needs = "requires machine.xen.pv_devices";
        if (self.interfaces.iter()).any(|nic| nic.model == InterfaceModel::Netfront) {
            return reject("machine.interfaces: model", "netfront".to_owned(), needs);
        }
        if self.disks.iter().any(|disk| disk.bus == DiskBus::Xen) {
            return reject("machine.disks: bus", "xen".to_owned(), needs);
        }
        Ok(())
    }

    /// Returns the first field that a Xen guest cannot have, and its value.
    fn unsupported_under_xen(&self) -> Option<(&'static str, String)> {
        let tuning = &self.host_tuning;
        let is_pinned = !tuning.vcpus.is_empty()
            || tuning.emulator.cpus.is_some()
            || tuning.emulator.scheduler.is_some();
        let features = &self.required_cpu_features;
        let has_empty_slots = self.max_vcpus.is_some_and(|slots| slots > self.vcpus);
        let has_scsi_cdrom = self.cdroms.iter().any(|one| one.bus == CdromBus::Scsi);
        let set = [
            ("machine.firmware_format", self.firmware_format.is_some()),
            ("machine.topology", self.topology.is_some()),
            ("machine.max_vcpus", has_empty_slots),
            ("machine.required_cpu_features", !features.is_empty()),
            ("machine.rtc_timezone", self.rtc_timezone.is_some()),
            ("machine.options", !self.options.is_empty()),
            ("machine.on_watchdog", self.on_watchdog.is_some()),
            ("machine.qemu_arguments", !self.qemu_arguments.is_empty()),
            ("machine.host_tuning", is_pinned),
            ("machine.cdroms: the bus scsi", has_scsi_cdrom),
        ];
        if let Some((field, _)) = set.into_iter().find(|(_, is_set)| *is_set) {
            return Some((field, "set".to_owned()));
        }
        if !self.machine_type.starts_with("pc-i440fx-") {
            return Some(("machine.type", self.machine_type.clone()));
        }
        if self.cpu != "host" {
            return Some(("machine.cpu", self.cpu.clone()));
        }
        let mut drivers = self.devices.iter().map(|device| device.driver.as_str());
        if let Some(driver) = drivers.find(|driver| !DRIVERS.contains(driver)) {
            return Some(("machine.devices: driver", driver.to_owned()));
        }
        // Under Xen, QEMU aborts when it loads the state of virtio-blk.
        let mut buses = self.disks.iter().map(|disk| disk.bus);
        let bus = buses.find(|bus| *bus == DiskBus::Virtio || bus.is_chip())?;
        Some(("machine.disks: bus", format!("{bus:?}").to_lowercase()))
    }
}
