//! Queries and opens a storage backend by its location.

use std::fs::{self, OpenOptions};
use std::io::{self, Seek, SeekFrom};
use std::os::unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, CWD, OFlags, StatxFlags, statx};
use rustix::io::Errno;

use super::backing::Backing;
use super::block_device::{self, BlockDevice};
use super::buffer::Buffer;
use super::daemon::{Access, Daemon, Image};
use super::identity::{is_remote, sysfs_dir};
use super::luks;
use super::rbd_lock;
use super::store_error::StoreError;
use crate::spec::RbdSource;

/// The minimum block size.
const SECTOR_BYTES: u32 = 512;
/// The block size assumed if the file system does not report its direct I/O alignment.
const FALLBACK_BLOCK_BYTES: u32 = 4096;

/// The location of a storage backend.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Location {
    /// A raw image, or a block device.
    Raw(PathBuf),
    /// An image accessed through `qemu-storage-daemon`.
    Image(Image),
}

impl Location {
    pub(super) fn name(&self) -> String {
        match self {
            Self::Raw(path) => path.display().to_string(),
            Self::Image(image) => image.name.clone(),
        }
    }

    /// The file to lock, or `None` for a network export.
    pub(in crate::disk) fn file(&self) -> Option<&Path> {
        match self {
            Self::Raw(path) => Some(path),
            Self::Image(image) => image.file.as_deref(),
        }
    }

    /// The source, if the backend is a Ceph image.
    pub(super) fn rbd(&self) -> Option<&RbdSource> {
        match self {
            Self::Raw(_) => None,
            Self::Image(image) => image.rbd.as_deref(),
        }
    }

    /// Why a failover journal cannot stand in for this backend.
    pub(in crate::disk) fn journal_obstacle(&self) -> Option<String> {
        let Self::Image(image) = self else {
            return None;
        };
        if luks::needs_key(image) {
            return Some("it is encrypted, and the journal would hold its plaintext".to_owned());
        }
        match rbd_lock::has_journaling(image.rbd.as_ref()?) {
            Ok(false) => None,
            Ok(true) => Some("its feature journaling can hide writes from a reader".to_owned()),
            Err(error) => Some(format!(
                "its features are unknown ({error}); install ceph-common"
            )),
        }
    }

    /// Returns the size and block size without keeping the backend open. An image needs a short-lived storage daemon.
    ///
    /// # Errors
    /// A [`StoreError`] that names the store.
    pub(super) fn size(&self) -> Result<(u64, u32), StoreError> {
        match self {
            Self::Raw(path) => size_of_raw(path),
            Self::Image(image) if luks::needs_key(image) => match luks::size(image) {
                Ok(bytes) => Ok((bytes, luks::SECTOR_BYTES)),
                Err(source) => Err(StoreError::Find {
                    store: self.name(),
                    source,
                }),
            },
            Self::Image(image) => {
                let daemon = Daemon::start(image, Access::Query);
                let daemon = daemon.map_err(|source| StoreError::Find {
                    store: self.name(),
                    source,
                })?;
                Ok((daemon.export().bytes, daemon.export().block_bytes))
            }
        }
    }

    /// Whether the engine can grow the backend. The operator must extend a block device or an NBD export.
    pub(super) fn can_grow(&self) -> bool {
        let has_own_size =
            |node: &serde_json::Value| node["driver"] == "qcow2" || node["file"]["driver"] == "rbd";
        self.file().is_some_and(Path::is_file)
            || matches!(self, Self::Image(image) if has_own_size(&image.node))
    }

    /// Verifies that the passphrases unlock an encrypted image. This takes seconds.
    ///
    /// # Errors
    /// [`StoreError::Open`] with the storage daemon's reason.
    pub fn verify_keys(&self) -> Result<(), StoreError> {
        match self {
            Self::Image(image) if luks::needs_key(image) => Daemon::start(image, Access::Query)
                .map(drop)
                .map_err(|source| StoreError::Open {
                    store: self.name(),
                    source,
                }),
            _ => Ok(()),
        }
    }

    /// Whether the backend can deallocate ranges natively. Otherwise trim is not offered, because emulating it by writing
    /// zeroes would delay other I/O.
    pub(super) fn trims(&self) -> bool {
        let path = match self {
            Self::Raw(path) => path,
            Self::Image(image) => return !luks::is_raw_luks(image),
        };
        let Ok(found) = fs::metadata(path) else {
            return false;
        };
        if found.is_file() {
            return is_remote(path).is_ok_and(|is_remote| !is_remote);
        }
        block_device::trims(found.rdev())
    }

    /// Fills `into` with the start of the disk, which is zero if it was never written. A raw LUKS image yields ciphertext.
    ///
    /// # Errors
    /// The error from the kernel or the storage daemon.
    pub(super) fn read_beginning(&self, into: &mut Buffer) -> io::Result<()> {
        match self {
            Self::Image(image) if luks::is_raw_luks(image) => luks::read_payload(image, into),
            _ => self.open(true)?.0.read(0, into),
        }
    }

    /// Opens the backend and also returns its size.
    ///
    /// # Errors
    /// The error from the kernel or the storage daemon.
    pub(super) fn open(&self, read_only: bool) -> io::Result<(Box<dyn Backing>, u64)> {
        match self {
            Self::Raw(path) => open_raw(path, read_only),
            Self::Image(image) => open_image(image, read_only),
        }
    }
}

fn open_raw(path: &Path, read_only: bool) -> io::Result<(Box<dyn Backing>, u64)> {
    let mut options = OpenOptions::new();
    options.read(true).write(!read_only);
    options.custom_flags(OFlags::DIRECT.bits().cast_signed());
    let mut file = options.open(path).map_err(explain_direct_open)?;
    let bytes = file.seek(SeekFrom::End(0))?;
    let found = file.metadata()?;
    if found.file_type().is_block_device() {
        return Ok((Box::new(BlockDevice::new(file, found.rdev())), bytes));
    }
    Ok((Box::new(file), bytes))
}

/// open(2) fails with `EINVAL` if the file system does not support `O_DIRECT`.
fn explain_direct_open(error: io::Error) -> io::Error {
    if Errno::from_io_error(&error) != Some(Errno::INVAL) {
        return error;
    }
    let message =
        "its file system does not support O_DIRECT: move it to one that does, such as ext4 or XFS";
    io::Error::new(error.kind(), message)
}

fn open_image(image: &Image, read_only: bool) -> io::Result<(Box<dyn Backing>, u64)> {
    let access = if read_only {
        Access::Read
    } else {
        Access::Write
    };
    let daemon = Daemon::start(image, access)?;
    let bytes = daemon.export().bytes;
    Ok((Box::new(daemon), bytes))
}

/// Size and block size.
fn size_of_raw(path: &Path) -> Result<(u64, u32), StoreError> {
    let store = || path.display().to_string();
    let failed = |source| StoreError::Find {
        store: store(),
        source,
    };
    let found = fs::metadata(path).map_err(failed)?;
    if found.is_file() {
        Ok((found.len(), block_of_file(path)))
    } else if found.file_type().is_block_device() {
        size_of_device(found.rdev()).map_err(failed)
    } else {
        Err(StoreError::NoDisk { store: store() })
    }
}

/// The `O_DIRECT` alignment that the file system reports (since Linux 6.1), or a safe default.
fn block_of_file(path: &Path) -> u32 {
    let stat = statx(CWD, path, AtFlags::empty(), StatxFlags::DIOALIGN).ok();
    let stat = stat.filter(|stat| stat.stx_mask & StatxFlags::DIOALIGN.bits() != 0);
    match stat.map_or(0, |stat| {
        stat.stx_dio_offset_align.max(stat.stx_dio_mem_align)
    }) {
        0 => FALLBACK_BLOCK_BYTES,
        align => align.max(SECTOR_BYTES),
    }
}

/// Reads the size and block size of a device from sysfs, without opening the device.
fn size_of_device(device: u64) -> io::Result<(u64, u32)> {
    let folder = sysfs_dir(device);
    let read = |file: &str| fs::read_to_string(folder.join(file));
    // A partition uses the queue limits of its parent disk.
    let block =
        read("queue/logical_block_size").or_else(|_| read("../queue/logical_block_size"))?;
    let sectors: u64 = read("size")?.trim().parse().map_err(io::Error::other)?;
    let block = block.trim().parse().map_err(io::Error::other)?;
    Ok((sectors * u64::from(SECTOR_BYTES), block))
}
