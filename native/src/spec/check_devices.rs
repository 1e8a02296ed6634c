//! Validates the devices of a machine.

use super::check::reject;
use super::hardware::is_qemu_name;
use super::{DiskBus, Machine, SpecError};
use crate::limits;

impl Machine {
    /// Validates the network interfaces.
    pub(super) fn check_interfaces(&self) -> Result<(), SpecError> {
        if !(1..=limits::INTERFACES_MAX).contains(&self.interfaces.len()) {
            return reject(
                "machine.interfaces",
                self.interfaces.len().to_string(),
                "must be between 1 and 8",
            );
        }
        for (number, interface) in self.interfaces.iter().enumerate() {
            let Some(address) = parse_mac(&interface.mac) else {
                return reject(
                    "machine.interfaces: mac",
                    interface.mac.clone(),
                    "must be six hexadecimal bytes, such as 52:54:00:6b:00:01",
                );
            };
            let others = &self.interfaces[..number];
            let unique = "must be unique per interface";
            if others
                .iter()
                .any(|other| parse_mac(&other.mac) == Some(address))
            {
                return reject("machine.interfaces: mac", interface.mac.clone(), unique);
            }
            if others.iter().any(|other| other.tap == interface.tap) {
                return reject("machine.interfaces: tap", interface.tap.clone(), unique);
            }
            interface.check_port()?;
        }
        Ok(())
    }

    /// Validates the disks.
    pub(super) fn check_disks(&self) -> Result<(), SpecError> {
        if self.disks.len() > limits::DISKS_MAX {
            return reject(
                "machine.disks",
                self.disks.len().to_string(),
                "the limit is 16",
            );
        }
        for (number, disk) in self.disks.iter().enumerate() {
            if self.disks[..number]
                .iter()
                .any(|other| other.source == disk.source)
            {
                return reject(
                    "machine.disks: source",
                    disk.source.to_string(),
                    "must be unique per disk",
                );
            }
            if let Some(order) = disk.boot_order
                && self.disks[..number]
                    .iter()
                    .any(|other| other.boot_order == Some(order))
            {
                return reject(
                    "machine.disks: boot_order",
                    order.to_string(),
                    "must be unique",
                );
            }
            let plain = |c: char| c.is_ascii_alphanumeric() || "-_.+ ".contains(c);
            let longest = match disk.bus {
                DiskBus::Virtio => limits::SERIAL_MAX_BYTES,
                _ => limits::SCSI_SERIAL_MAX_BYTES,
            };
            let is_valid = |serial: &String| {
                (1..=longest).contains(&serial.len()) && serial.chars().all(plain)
            };
            if let Some(serial) = disk.serial.as_ref().filter(|serial| !is_valid(serial)) {
                return reject(
                    "machine.disks: serial",
                    serial.clone(),
                    "must be 1 to 20 (SCSI and IDE: 36) letters, digits, spaces or - _ . +",
                );
            }
        }
        Ok(())
    }

    /// Requires a boot source, and rejects direct kernel boot settings without a kernel.
    pub(super) fn check_boot(&self) -> Result<(), SpecError> {
        if self.kernel.is_some() {
            return Ok(());
        }
        if let Some(initrd) = &self.initrd {
            return reject(
                "machine.initrd",
                initrd.display().to_string(),
                "requires machine.kernel",
            );
        }
        if !self.cmdline.is_empty() {
            return reject(
                "machine.cmdline",
                self.cmdline.clone(),
                "requires machine.kernel",
            );
        }
        let cdroms = self.cdroms.iter().map(|cdrom| &cdrom.properties);
        let mut others = cdroms.chain(self.interfaces.iter().map(|nic| &nic.properties));
        if self.disks.iter().all(|disk| disk.boot_order.is_none())
            && others.all(|properties| properties.get("bootindex").is_none())
        {
            return reject(
                "machine.kernel",
                "null".to_owned(),
                "set a kernel or give a disk a boot_order",
            );
        }
        Ok(())
    }

    /// Validates the optional devices.
    pub(super) fn check_devices(&self) -> Result<(), SpecError> {
        if let Some(video) = &self.video
            && !matches!(video.memory_mib, 8 | 16 | 32 | 64)
        {
            return reject(
                "machine.video.memory_mib",
                video.memory_mib.to_string(),
                "must be 8, 16, 32 or 64",
            );
        }
        if let Some(vnc) = &self.vnc {
            if !vnc.address.is_loopback() {
                return reject(
                    "machine.vnc.address",
                    vnc.address.to_string(),
                    "must be a loopback address because VNC is not encrypted",
                );
            }
            if vnc.port.is_some_and(|port| port < 1024) {
                return reject(
                    "machine.vnc.port",
                    vnc.port.unwrap_or_default().to_string(),
                    "must be between 1024 and 65535",
                );
            }
            if self.video.is_none() {
                return reject(
                    "machine.vnc",
                    vnc.address.to_string(),
                    "requires machine.video",
                );
            }
        }
        if let Some(rate) = self.rng.as_ref().and_then(|rng| rng.rate)
            && (rate.bytes == 0 || rate.period_ms == 0)
        {
            return reject(
                "machine.rng.rate",
                format!("{} bytes in {} ms", rate.bytes, rate.period_ms),
                "both values must be at least 1",
            );
        }
        Ok(())
    }

    /// Validates the hardware that the agent lays out.
    pub(super) fn check_layout(&self) -> Result<(), SpecError> {
        for (field, count) in [
            ("machine.devices", self.devices.len()),
            ("machine.options", self.options.len()),
            ("machine.cdroms", self.cdroms.len()),
        ] {
            if count > limits::LAYOUT_ENTRIES_MAX {
                return reject(field, format!("{count} entries"), "the limit is 128");
            }
        }
        if let Some(device) = self.devices.iter().find(|one| !is_qemu_name(&one.driver)) {
            return reject(
                "machine.devices: driver",
                device.driver.clone(),
                "must be the name of a QEMU device",
            );
        }
        // QEMU would read a relative path with a colon as a protocol.
        let mut media = self.cdroms.iter().filter_map(|one| one.medium.as_ref());
        match media.find(|path| path.is_relative()) {
            Some(path) => reject(
                "machine.cdroms: medium",
                path.display().to_string(),
                "must be an absolute path",
            ),
            None => Ok(()),
        }
    }

    /// Validates the extra QEMU arguments.
    pub(super) fn check_qemu_arguments(&self) -> Result<(), SpecError> {
        let arguments = &self.qemu_arguments;
        if arguments.len() > limits::QEMU_ARGUMENTS_MAX {
            return reject(
                "machine.qemu_arguments",
                format!("{} arguments", arguments.len()),
                "the limit is 64",
            );
        }
        // QEMU would treat a leading non-option argument as a disk image.
        if let Some(first) = arguments.first().filter(|first| !first.starts_with('-')) {
            return reject(
                "machine.qemu_arguments",
                first.clone(),
                "must start with an option",
            );
        }
        let is_valid = |word: &&String| {
            (1..=limits::QEMU_ARGUMENT_MAX_BYTES).contains(&word.len())
                && !word.chars().any(char::is_control)
        };
        match arguments.iter().find(|word| !is_valid(word)) {
            None => Ok(()),
            Some(word) => reject(
                "machine.qemu_arguments",
                format!("{word:?}"),
                "each argument must be 1 to 1024 bytes without control characters",
            ),
        }
    }
}

/// Parses a colon-separated MAC address.
pub(super) fn parse_mac(text: &str) -> Option<[u8; 6]> {
    let parts: Option<Vec<u8>> = text
        .split(':')
        .map(|part| {
            let is_hex = part.len() == 2 && part.chars().all(|c| c.is_ascii_hexdigit());
            is_hex.then(|| u8::from_str_radix(part, 16).ok())?
        })
        .collect();
    parts?.try_into().ok()
}
