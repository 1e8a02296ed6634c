//! Validates the devices of a machine.

use super::check::refuse;
use super::hardware::is_qemu_name;
use super::{DiskBus, Machine, SpecError};
use crate::limits;

impl Machine {
    /// Bounds of the network interfaces.
    pub(super) fn check_interfaces(&self) -> Result<(), SpecError> {
        if !(1..=limits::INTERFACES_MAX).contains(&self.interfaces.len()) {
            return refuse(
                "machine.interfaces",
                self.interfaces.len().to_string(),
                "1 to 8 are possible",
            );
        }
        for (number, interface) in self.interfaces.iter().enumerate() {
            let Some(address) = parse_mac(&interface.mac) else {
                return refuse(
                    "machine.interfaces: mac",
                    interface.mac.clone(),
                    "six bytes in hexadecimal, such as 52:54:00:6b:00:01",
                );
            };
            let others = &self.interfaces[..number];
            let unique = "each interface needs one of its own";
            if others
                .iter()
                .any(|other| parse_mac(&other.mac) == Some(address))
            {
                return refuse("machine.interfaces: mac", interface.mac.clone(), unique);
            }
            if others.iter().any(|other| other.tap == interface.tap) {
                return refuse("machine.interfaces: tap", interface.tap.clone(), unique);
            }
        }
        Ok(())
    }

    /// Bounds of the disks.
    pub(super) fn check_disks(&self) -> Result<(), SpecError> {
        if self.disks.len() > limits::DISKS_MAX {
            return refuse(
                "machine.disks",
                self.disks.len().to_string(),
                "16 at most are possible",
            );
        }
        for (number, disk) in self.disks.iter().enumerate() {
            if self.disks[..number]
                .iter()
                .any(|other| other.source == disk.source)
            {
                return refuse(
                    "machine.disks: source",
                    disk.source.to_string(),
                    "each disk needs one of its own",
                );
            }
            if let Some(order) = disk.boot_order
                && self.disks[..number]
                    .iter()
                    .any(|other| other.boot_order == Some(order))
            {
                return refuse(
                    "machine.disks: boot_order",
                    order.to_string(),
                    "each number is expected once",
                );
            }
            let plain = |c: char| c.is_ascii_alphanumeric() || "-_.+ ".contains(c);
            let longest = match disk.bus {
                DiskBus::Virtio => limits::SERIAL_MAX_BYTES,
                _ => limits::SCSI_SERIAL_MAX_BYTES,
            };
            let is_sound = |serial: &String| {
                (1..=longest).contains(&serial.len()) && serial.chars().all(plain)
            };
            if let Some(serial) = disk.serial.as_ref().filter(|serial| !is_sound(serial)) {
                return refuse(
                    "machine.disks: serial",
                    serial.clone(),
                    "must be 1 to 20 (SCSI and IDE: 36) letters, digits, spaces or - _ . +",
                );
            }
        }
        Ok(())
    }

    /// There is something to boot from, and nothing that would be for another way to boot.
    pub(super) fn check_boot(&self) -> Result<(), SpecError> {
        if self.kernel.is_some() {
            return Ok(());
        }
        if let Some(initrd) = &self.initrd {
            return refuse(
                "machine.initrd",
                initrd.display().to_string(),
                "without machine.kernel there is none",
            );
        }
        if !self.cmdline.is_empty() {
            return refuse(
                "machine.cmdline",
                self.cmdline.clone(),
                "without machine.kernel there is none",
            );
        }
        let cdroms = self.cdroms.iter().map(|cdrom| &cdrom.properties);
        let mut others = cdroms.chain(self.interfaces.iter().map(|nic| &nic.properties));
        if self.disks.iter().all(|disk| disk.boot_order.is_none())
            && others.all(|properties| properties.get("bootindex").is_none())
        {
            return refuse(
                "machine.kernel",
                "null".to_owned(),
                "a file is expected, or a disk with a boot_order",
            );
        }
        Ok(())
    }

    /// Bounds of the devices that a machine can do without.
    pub(super) fn check_devices(&self) -> Result<(), SpecError> {
        if let Some(video) = &self.video
            && !matches!(video.memory_mib, 8 | 16 | 32 | 64)
        {
            return refuse(
                "machine.video.memory_mib",
                video.memory_mib.to_string(),
                "8, 16, 32 and 64 are possible",
            );
        }
        if let Some(vnc) = &self.vnc {
            if !vnc.address.is_loopback() {
                return refuse(
                    "machine.vnc.address",
                    vnc.address.to_string(),
                    "a loopback address is expected, for there is no password",
                );
            }
            if vnc.port.is_some_and(|port| port < 1024) {
                return refuse(
                    "machine.vnc.port",
                    vnc.port.unwrap_or_default().to_string(),
                    "1024 to 65535 are possible",
                );
            }
            if self.video.is_none() {
                return refuse(
                    "machine.vnc",
                    vnc.address.to_string(),
                    "there is nothing to see without machine.video",
                );
            }
        }
        if let Some(rate) = self.rng.as_ref().and_then(|rng| rng.rate)
            && (rate.bytes == 0 || rate.period_ms == 0)
        {
            return refuse(
                "machine.rng.rate",
                format!("{} bytes in {} ms", rate.bytes, rate.period_ms),
                "at least one byte in at least one millisecond",
            );
        }
        Ok(())
    }

    /// Bounds of the hardware that the agent lays out.
    pub(super) fn check_layout(&self) -> Result<(), SpecError> {
        for (field, count) in [
            ("machine.devices", self.devices.len()),
            ("machine.options", self.options.len()),
            ("machine.cdroms", self.cdroms.len()),
        ] {
            if count > limits::LAYOUT_ENTRIES_MAX {
                return refuse(field, format!("{count} entries"), "the limit is 128");
            }
        }
        if let Some(device) = self.devices.iter().find(|one| !is_qemu_name(&one.driver)) {
            return refuse(
                "machine.devices: driver",
                device.driver.clone(),
                "must be the name of a QEMU device",
            );
        }
        // QEMU would read a relative path with a colon as a protocol.
        let mut media = self.cdroms.iter().filter_map(|one| one.medium.as_ref());
        match media.find(|path| path.is_relative()) {
            Some(path) => refuse(
                "machine.cdroms: medium",
                path.display().to_string(),
                "must be an absolute path",
            ),
            None => Ok(()),
        }
    }

    /// Bounds of the words that are added to QEMU's command line.
    pub(super) fn check_qemu_arguments(&self) -> Result<(), SpecError> {
        let words = &self.qemu_arguments;
        if words.len() > limits::QEMU_ARGUMENTS_MAX {
            return refuse(
                "machine.qemu_arguments",
                format!("{} words", words.len()),
                "64 at most are possible",
            );
        }
        // A first word that is no option would be a disk.
        if let Some(first) = words.first().filter(|first| !first.starts_with('-')) {
            return refuse(
                "machine.qemu_arguments",
                first.clone(),
                "an option is expected first",
            );
        }
        let is_sound = |word: &&String| {
            (1..=limits::QEMU_ARGUMENT_MAX_BYTES).contains(&word.len())
                && !word.chars().any(char::is_control)
        };
        match words.iter().find(|word| !is_sound(word)) {
            None => Ok(()),
            Some(word) => refuse(
                "machine.qemu_arguments",
                format!("{word:?}"),
                "words of 1 to 1024 bytes without control characters are expected",
            ),
        }
    }
}

/// An Ethernet address as it is written.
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
