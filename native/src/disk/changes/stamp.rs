//! Detects changes to an image file while no engine has it open.

use std::ffi::OsStr;
use std::fs::File;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use rustix::fs::OFlags;
use xxhash_rust::xxh3::Xxh3;

use crate::disk::backend::location::Location;
use crate::disk::backend::store::Store;

/// libvirt's limit for a backing chain. It also ends a chain that has a cycle.
const CHAIN_MAX: usize = 200;

/// A digest of the inode numbers, sizes and timestamps of the files behind a disk. It is equal on all hosts that share them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stamp(pub(in crate::disk) u128);

impl Stamp {
    /// Returns `None` if a change could go unnoticed, as on a block device or a network export.
    pub fn of(store: &Store) -> Option<Self> {
        Self::dated(store).map(|(stamp, _)| stamp)
    }

    /// Like [`Stamp::of`], and also returns the latest change time of the files.
    pub(in crate::disk) fn dated(store: &Store) -> Option<(Self, SystemTime)> {
        let is_raw = matches!(store.location(), Location::Raw(_));
        Self::read(store.location().file()?, is_raw, store.bytes())
    }

    /// Like [`Stamp::of`], for an image that provides a disk of `disk_bytes`.
    #[cfg(test)]
    pub(super) fn of_file(image: &Path, is_raw: bool, disk_bytes: u64) -> Option<Self> {
        Self::read(image, is_raw, disk_bytes).map(|(stamp, _)| stamp)
    }

    fn read(image: &Path, is_raw: bool, disk_bytes: u64) -> Option<(Self, SystemTime)> {
        let mut latest = SystemTime::UNIX_EPOCH;
        let mut path = image.to_owned();
        let mut digest = Xxh3::new();
        digest.update(&disk_bytes.to_le_bytes());
        digest.update(&[is_raw.into()]);
        for _ in 0..CHAIN_MAX {
            // An NFS client revalidates its cached attributes when it opens the file.
            let file = open(&path)?;
            let found = file.metadata().ok()?;
            // A file system with whole seconds hides a write that follows within the same second.
            if !found.is_file() || found.ctime_nsec() == 0 {
                return None;
            }
            // Unlike the modification time, the change time cannot be set back.
            let changed = [found.ctime(), found.ctime_nsec()].map(i64::cast_unsigned);
            for number in [found.ino(), found.len()].iter().chain(&changed) {
                digest.update(&number.to_le_bytes());
            }
            let age = Duration::from_secs(changed[0]) + Duration::from_nanos(changed[1]);
            latest = latest.max(SystemTime::UNIX_EPOCH.checked_add(age)?);
            match if is_raw {
                Below::Nothing
            } else {
                below(&file)?
            } {
                Below::Nothing => return Some((Self(digest.digest128()), latest)),
                Below::File(name) => path = path.parent()?.join(name),
            }
        }
        None
    }
}

/// Does not block if `path` is a FIFO.
pub(in crate::disk) fn open(path: &Path) -> Option<File> {
    let flags = OFlags::NONBLOCK.bits().cast_signed();
    File::options()
        .read(true)
        .custom_flags(flags)
        .open(path)
        .ok()
}

/// What an image reads its unallocated clusters from.
enum Below {
    Nothing,
    File(PathBuf),
}

/// Reads the qcow2 header (`docs/interop/qcow2` in QEMU). Returns `None` if the image has an external data file.
fn below(image: &File) -> Option<Below> {
    const NAME_MAX_BYTES: u32 = 1023;
    const EXTERNAL_DATA_FILE: u8 = 1 << 2;
    let mut header = [0; 80];
    image.read_exact_at(&mut header, 0).ok()?;
    if !header.starts_with(b"QFI\xfb") {
        return Some(Below::Nothing);
    }
    let version = u32::from_be_bytes(*header[4..].first_chunk()?);
    let name_offset = u64::from_be_bytes(*header[8..].first_chunk()?);
    let name_bytes = u32::from_be_bytes(*header[16..].first_chunk()?);
    if name_bytes > NAME_MAX_BYTES || (version >= 3 && header[79] & EXTERNAL_DATA_FILE != 0) {
        return None;
    }
    if name_offset == 0 || name_bytes == 0 {
        return Some(Below::Nothing);
    }
    let mut name = vec![0; usize::try_from(name_bytes).ok()?];
    image.read_exact_at(&mut name, name_offset).ok()?;
    Some(Below::File(OsStr::from_bytes(&name).into()))
}
