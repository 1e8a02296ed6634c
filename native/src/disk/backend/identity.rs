//! Identifies a storage backend across hosts and restarts. The identity strings are sent in the handshake and hashed into
//! the bitmap header, so their format must not change.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, CWD, StatxFlags, major, minor, statfs, statx};

/// The `statfs(2)` magic numbers of network file systems: NFS, SMB (two variants), Ceph, 9P and FUSE. Apart from the inode
/// number, the metadata that a client reports depends on its kernel.
const REMOTE: [u32; 6] = [
    0x6969,
    0xff53_4d42,
    0xfe53_4d42,
    0x00c3_6400,
    0x0102_1997,
    0x6573_5546,
];

/// Whether `path` is on a network file system.
///
/// # Errors
/// The error from `statfs(2)`.
pub fn is_remote(path: &Path) -> io::Result<bool> {
    let kind = statfs(path)?.f_type.cast_unsigned() & 0xffff_ffff;
    Ok(REMOTE.iter().any(|remote| u64::from(*remote) == kind))
}

/// Returns an identity that is equal on all hosts if `path` is shared storage. It exposes separate local copies, which would
/// otherwise go unnoticed until the guest moves. Some devices have no host-independent identity.
///
/// # Errors
/// If `path` cannot be inspected.
pub fn identity_of(path: &Path) -> io::Result<String> {
    Ok(name_of(path)?.unwrap_or_else(nameless))
}

/// Whether [`identity_of`] identifies the backend at `path` uniquely.
///
/// # Errors
/// If `path` cannot be inspected.
pub fn has_unique_identity(path: &Path) -> io::Result<bool> {
    Ok(name_of(path)?.is_some())
}

fn nameless() -> String {
    "a device".to_owned()
}

/// Returns the identity, or `None` for a device that has none.
fn name_of(path: &Path) -> io::Result<Option<String>> {
    let found = fs::metadata(path)?;
    if !found.is_file() {
        return Ok(device_name(&sysfs_dir(found.rdev())));
    }
    let inode = format!("inode {}", found.ino());
    // Add the birth time, because new file systems on different hosts assign the same inode numbers.
    let birth_time = (!is_remote(path)?).then(|| birth_time(path)).flatten();
    Ok(Some(birth_time.map_or_else(
        || inode.clone(),
        |birth_time| format!("{inode} of {birth_time}"),
    )))
}

/// The birth time of a file, in seconds since 1970.
fn birth_time(path: &Path) -> Option<String> {
    let value = statx(CWD, path, AtFlags::empty(), StatxFlags::BTIME).ok()?;
    let is_available = value.stx_mask & StatxFlags::BTIME.bits() != 0;
    let at = value.stx_btime;
    is_available.then(|| format!("{}.{:09}", at.tv_sec, at.tv_nsec))
}

/// The sysfs directory of a block device.
pub fn sysfs_dir(device: u64) -> PathBuf {
    let (major, minor) = (major(device), minor(device));
    PathBuf::from(format!("/sys/dev/block/{major}:{minor}"))
}

/// Reads the device-mapper UUID or WWID from a device's sysfs directory.
fn device_name(folder: &Path) -> Option<String> {
    let read = |file: &str| {
        let value = fs::read_to_string(folder.join(file)).ok()?;
        let value = value.trim().to_owned();
        (!value.is_empty()).then_some(value)
    };
    if let Some(volume) = read("dm/uuid") {
        return Some(volume);
    }
    // A partition is a subdirectory of its disk.
    let Some(number) = read("partition") else {
        return read("wwid").or_else(|| read("device/wwid"));
    };
    let disk = read("../wwid").or_else(|| read("../device/wwid"));
    disk.map(|disk| format!("{disk}, partition {number}"))
}

/// The identity and modification time of a backend, used to detect replacement and external writes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StorageIdentity {
    /// The guest that owns the disk.
    pub owner: String,
    /// The storage identity; see [`identity_of`].
    pub name: String,
    /// Whether `name` is unique to this backend.
    pub has_unique_identity: bool,
    /// The modification time in ns since 1970, or 0 if unavailable. For a backend without a unique identity,
    /// [`Store::known`](crate::disk::Store::known) substitutes a digest of its first MiB.
    pub written_ns: i64,
}

/// Returns the identity and modification time of the backend at `path`, which belongs to `owner`.
///
/// # Errors
/// If the backend cannot be inspected or synced.
pub fn identify_storage(path: &Path, owner: &str) -> io::Result<StorageIdentity> {
    let found = fs::metadata(path)?;
    let mut written_ns = 0;
    if found.is_file() {
        // Make the timestamps durable too.
        File::open(path)?.sync_all()?;
        let found = fs::metadata(path)?;
        written_ns = found.mtime() * 1_000_000_000 + found.mtime_nsec();
    }
    let name = name_of(path)?;
    Ok(StorageIdentity {
        owner: owner.to_owned(),
        has_unique_identity: name.is_some(),
        name: name.unwrap_or_else(nameless),
        written_ns,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn device_identity_uses_dm_uuid_wwid_or_parent_disk() {
        let folder = tempfile::tempdir().expect("create or locate the directory");
        let disk = folder.path().join("disk");
        let partition = disk.join("part2");
        let put = |file: &str, value: &str| {
            let path = disk.join(file);
            fs::create_dir_all(path.parent().expect("create or locate the directory"))
                .expect("create the directory");
            fs::write(path, value).expect("write");
        };
        put("part2/partition", "2\n");
        put("device/wwid", "\n");
        let names = || [&disk, &partition].map(|folder| device_name(folder));
        assert_eq!(names(), [None, None]);
        // The SCSI and NVMe locations.
        for file in ["device/wwid", "wwid"] {
            let wwid = format!("naa.{file}");
            put(file, &format!("{wwid}\n"));
            let second = format!("{wwid}, partition 2");
            assert_eq!(names(), [Some(wwid), Some(second)]);
        }
        put("dm/uuid", "LVM-a\n");
        assert_eq!(device_name(&disk).as_deref(), Some("LVM-a"));
    }

    #[test]
    fn hard_link_shares_identity_but_copy_does_not() {
        let folder = tempfile::tempdir().expect("create a temporary directory");
        let [store, link, copy] = ["store", "link", "copy"].map(|name| folder.path().join(name));
        fs::write(&store, [0; 512]).expect("write");
        fs::hard_link(&store, &link).expect("create a hard link");
        fs::copy(&store, &copy).expect("copy the file");
        let mark = |path| identity_of(path).expect("read the identity");
        assert_eq!(mark(&store), mark(&link));
        assert_ne!(mark(&store), mark(&copy));
        identity_of(&folder.path().join("none")).expect_err("the file does not exist");
    }
}
