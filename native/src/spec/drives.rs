//! The parts of a machine that can change while the guest runs: the size of a disk and the medium of a CD-ROM drive.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::Machine;

/// A new size must be a multiple of the largest block size that a guest or a host uses.
pub const SIZE_UNIT_BYTES: u64 = 4096;
/// The largest disk. QEMU's limit is higher.
pub const DISK_MAX_BYTES: u64 = 1 << 50;

/// A drive of the running guest. A drive without a target name has an empty one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
pub enum Drive {
    /// A disk.
    Disk {
        /// The target name.
        name: String,
        /// The size that the guest sees.
        bytes: u64,
    },
    /// A CD-ROM drive.
    Cdrom {
        /// The target name.
        name: String,
        /// `None` for an empty drive.
        medium: Option<PathBuf>,
    },
}

impl Drive {
    /// The target name.
    pub fn name(&self) -> &str {
        let (Self::Disk { name, .. } | Self::Cdrom { name, .. }) = self;
        name
    }
}

impl Machine {
    /// The disks with the sizes in `disk_bytes`, then the CD-ROM drives.
    pub fn drives(&self) -> Vec<Drive> {
        let disks = self.disks.iter().zip(&self.disk_bytes);
        let disks = disks.map(|(disk, &bytes)| Drive::Disk {
            name: disk.name.clone(),
            bytes,
        });
        let cdroms = self.cdroms.iter().map(|drive| Drive::Cdrom {
            name: drive.name.clone(),
            medium: drive.medium.clone(),
        });
        disks.chain(cdroms).collect()
    }
}

/// What happens to a drive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
pub enum DriveAction {
    /// Grows a disk.
    Resize {
        /// The new size.
        bytes: u64,
    },
    /// Replaces the medium of a CD-ROM drive.
    Insert {
        /// The ISO image.
        path: PathBuf,
        /// Identifies its contents. It is empty until the primary has read the image.
        digest: String,
    },
    /// Empties a CD-ROM drive.
    Eject,
    /// Empties a CD-ROM drive until the next cold boot. Only an unprotected guest accepts it, so no peer receives it.
    Withdraw,
}

impl DriveAction {
    /// Inserts the image at `path`, or ejects the medium if there is no path.
    pub fn for_medium(path: Option<PathBuf>) -> Self {
        let digest = String::new();
        path.map_or(Self::Eject, |path| Self::Insert { path, digest })
    }

    /// The medium after this action on a CD-ROM drive.
    pub fn medium(&self) -> Option<&PathBuf> {
        match self {
            Self::Insert { path, .. } => Some(path),
            Self::Resize { .. } | Self::Eject | Self::Withdraw => None,
        }
    }

    fn applies_to(&self, drive: &Drive) -> bool {
        matches!(self, Self::Resize { .. }) == matches!(drive, Drive::Disk { .. })
    }
}

/// A change of one drive. This is also the payload of a `DriveChange` frame.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DriveChange {
    /// The position among the disks for a resize, and among the CD-ROM drives otherwise.
    pub index: usize,
    /// What happens to the drive.
    pub action: DriveAction,
}

impl DriveChange {
    /// Finds the drive `name` for `action`. Returns `None` if the drive is already in the requested state.
    ///
    /// # Errors
    /// A message for the operator.
    pub fn find(drives: &[Drive], name: &str, action: DriveAction) -> Result<Option<Self>, String> {
        let suitable = || drives.iter().filter(|drive| action.applies_to(drive));
        let found = suitable().position(|drive| !name.is_empty() && drive.name() == name);
        let Some(index) = found else {
            let (kind, remedy) = match action {
                DriveAction::Resize { .. } => ("disk", "add one to the domain XML"),
                _ => (
                    "CD-ROM drive",
                    "add <disk device='cdrom'> to the domain XML",
                ),
            };
            let names = suitable().map(Drive::name).filter(|name| !name.is_empty());
            let names = names.collect::<Vec<_>>().join(", ");
            return Err(if names.is_empty() {
                format!("the guest has no {kind}: {remedy} and cold boot the guest")
            } else {
                format!("the guest has no {kind} {name:?}: use one of {names}")
            });
        };
        let change = Self { index, action };
        Ok(change.check(drives)?.then_some(change))
    }

    /// Validates this change for a guest with `drives`. Returns whether it has any effect.
    ///
    /// # Errors
    /// A message for the operator.
    pub fn check(&self, drives: &[Drive]) -> Result<bool, String> {
        let mut suitable = drives.iter().filter(|drive| self.action.applies_to(drive));
        match (suitable.nth(self.index), &self.action) {
            (Some(Drive::Disk { name, bytes }), DriveAction::Resize { bytes: wanted }) => {
                check_size(name, *bytes, *wanted).map(|()| wanted != bytes)
            }
            (Some(Drive::Cdrom { medium, .. }), DriveAction::Eject | DriveAction::Withdraw) => {
                Ok(medium.is_some())
            }
            (Some(_), DriveAction::Insert { path, .. }) if path.is_absolute() => Ok(true),
            (Some(_), _) => Err("the path of an ISO image must be absolute".to_owned()),
            (None, _) => Err(format!("the guest has no such drive: {}", self.index)),
        }
    }
}

fn check_size(name: &str, bytes: u64, wanted: u64) -> Result<(), String> {
    if wanted < bytes {
        Err(format!(
            "{name} has {bytes} bytes, and Kemari never shrinks a disk: give a larger size"
        ))
    } else if wanted > DISK_MAX_BYTES {
        Err(format!("a disk can have at most {DISK_MAX_BYTES} bytes"))
    } else if wanted > bytes && !wanted.is_multiple_of(SIZE_UNIT_BYTES) {
        let next = wanted.next_multiple_of(SIZE_UNIT_BYTES);
        Err(format!(
            "the size of {name} must be a multiple of {SIZE_UNIT_BYTES} bytes: use {next}B"
        ))
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn find(name: &str, action: DriveAction) -> Result<Option<usize>, String> {
        let disk = |name: &str| Drive::Disk {
            name: name.to_owned(),
            bytes: 8192,
        };
        let cdrom = Drive::Cdrom {
            name: "sda".to_owned(),
            medium: None,
        };
        let found = DriveChange::find(&[disk(""), disk("vda"), cdrom], name, action)?;
        Ok(found.map(|change| change.index))
    }

    #[test]
    fn a_disk_only_grows() {
        let resize = |name, bytes| find(name, DriveAction::Resize { bytes });
        assert_eq!(resize("vda", 12_288), Ok(Some(1)));
        assert_eq!(resize("vda", 8192), Ok(None));
        for (name, bytes, message) in [
            ("vda", 4096, "never shrinks"),
            ("vda", 8193, "use 12288B"),
            ("vda", u64::MAX, "at most"),
            ("sda", 12_288, "no disk \"sda\": use one of vda"),
            ("", 12_288, "no disk"),
        ] {
            let error = resize(name, bytes).expect_err(message);
            assert!(error.contains(message), "{error}");
        }
    }

    #[test]
    fn a_medium_needs_a_cdrom_drive_and_an_absolute_path() {
        let insert = |name, path: &str| find(name, DriveAction::for_medium(Some(path.into())));
        assert_eq!(insert("sda", "/a.iso"), Ok(Some(0)));
        assert_eq!(find("sda", DriveAction::Eject), Ok(None));
        assert!(insert("sda", "a.iso").is_err() && insert("vda", "/a.iso").is_err());
    }
}
