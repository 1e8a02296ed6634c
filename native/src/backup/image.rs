//! The image that receives the copy of one disk: a sparse raw image, or a qcow2 overlay on an earlier backup.

use std::fs::{File, OpenOptions};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use fixedbitset::FixedBitSet;
use rustix::fs::{Advice, FallocateFlags, fadvise, fallocate, fstatvfs};

use super::BackupError;
use super::overlay::Overlay;
use crate::disk::protocol::Extent;
use crate::disk::{Store, chunk_bytes};

/// Bounds the dirty page cache. A large flush would delay guests that use the same storage.
const SYNC_AFTER_BYTES: u64 = 16 << 20;
/// The free space to leave, or 5% of a smaller file system. Guests with sparse disks may share it.
const RESERVE_MAX_BYTES: u64 = 1 << 30;

#[derive(Debug)]
pub(super) struct Image {
    path: PathBuf,
    file: File,
    bytes: u64,
    /// The chunks that have been written to. All others are still holes.
    written: FixedBitSet,
    unsynced_bytes: u64,
    /// Receives the writes if the image is an overlay.
    overlay: Option<Store>,
}

impl Image {
    /// Creates a new file that only its owner can read.
    pub(super) fn create(path: &Path, bytes: u64) -> Result<Self, BackupError> {
        let mut options = OpenOptions::new();
        let file = options.write(true).create_new(true).mode(0o600).open(path);
        let file = file.and_then(|file| file.set_len(bytes).map(|()| file));
        Ok(Self {
            path: path.to_owned(),
            file: file.map_err(failed(path))?,
            bytes,
            written: FixedBitSet::with_capacity(index(bytes.div_ceil(chunk_bytes(bytes)))),
            unsynced_bytes: 0,
            overlay: None,
        })
    }

    /// Opens an empty overlay that should have the virtual size `bytes`.
    pub(super) fn open_overlay(
        path: &Path,
        bytes: u64,
        overlay: &Overlay,
    ) -> Result<Self, BackupError> {
        let store = overlay.open(path).map_err(io::Error::other);
        let store = store.map_err(failed(path))?;
        if store.bytes() != bytes {
            return Err(BackupError::Resized);
        }
        Ok(Self {
            path: path.to_owned(),
            file: File::open(path).map_err(failed(path))?,
            bytes,
            written: FixedBitSet::new(),
            unsynced_bytes: 0,
            overlay: Some(store),
        })
    }

    /// Flushes the image and drops it from the page cache.
    pub(super) fn sync(&mut self) -> Result<(), BackupError> {
        let flushed = self.overlay.as_ref().map_or(Ok(()), Store::flush);
        flushed
            .and_then(|()| self.file.sync_all())
            .map_err(failed(&self.path))?;
        self.unsynced_bytes = 0;
        // The advice is optional.
        let _ = fadvise(&self.file, 0, None, Advice::DontNeed);
        Ok(())
    }

    fn require_space(&self, bytes: u64) -> Result<(), BackupError> {
        let found = fstatvfs(&self.file).map_err(|error| failed(&self.path)(error.into()))?;
        let in_bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
        let reserve = (in_bytes(found.f_blocks) / 20).min(RESERVE_MAX_BYTES);
        // Some FUSE file systems report no size.
        if found.f_blocks == 0 || in_bytes(found.f_bavail) >= reserve + bytes {
            return Ok(());
        }
        Err(BackupError::Full {
            path: self.path.clone(),
            reserve_mib: reserve >> 20,
        })
    }

    fn chunks_of(&self, range: &Range<u64>) -> Range<usize> {
        let size = chunk_bytes(self.bytes);
        index(range.start / size)..index(range.end.div_ceil(size))
    }

    fn write(&mut self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.unsynced_bytes += data.len() as u64;
        if let Some(overlay) = &self.overlay {
            return overlay.write(offset, data);
        }
        let chunks = self.chunks_of(&(offset..offset + data.len() as u64));
        self.written.insert_range(chunks);
        self.file.write_all_at(data, offset)
    }

    /// Skips the holes, so that the image is also sparse on a file system that cannot punch holes.
    fn zero(&mut self, range: &Range<u64>) -> io::Result<()> {
        if let Some(overlay) = &self.overlay {
            return overlay.zero(range.clone(), true);
        }
        let size = chunk_bytes(self.bytes);
        for chunk in self.chunks_of(range) {
            if !self.written.contains(chunk) {
                continue;
            }
            let start = range.start.max(chunk as u64 * size);
            let bytes = range.end.min((chunk as u64 + 1) * size) - start;
            let punch = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
            if fallocate(&self.file, punch, start, bytes).is_err() {
                self.write(start, &vec![0; index(bytes)])?;
            }
        }
        Ok(())
    }
}

/// Writes a batch. `data` holds the contents of the extents that are not zero.
pub(super) fn apply(
    images: &mut [Image],
    extents: &[Extent],
    mut data: &[u8],
) -> Result<(), BackupError> {
    for of_disk in extents.chunk_by(|one, next| one.disk == next.disk) {
        let image = &mut images[of_disk[0].disk];
        image.require_space(data.len() as u64)?;
        for extent in of_disk {
            if extent.offset + extent.bytes > image.bytes {
                return Err(BackupError::Resized);
            }
            let written = if extent.is_zero {
                image.zero(&(extent.offset..extent.offset + extent.bytes))
            } else {
                let (contents, rest) = data.split_at(index(extent.bytes));
                data = rest;
                image.write(extent.offset, contents)
            };
            written.map_err(failed(&image.path))?;
        }
        if image.unsynced_bytes >= SYNC_AFTER_BYTES {
            image.sync()?;
        }
    }
    Ok(())
}

fn failed(path: &Path) -> impl Fn(io::Error) -> BackupError {
    |source| BackupError::Write {
        path: path.to_owned(),
        source,
    }
}

fn index(number: u64) -> usize {
    usize::try_from(number).expect("the number fits in usize")
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn zeroes_erase_earlier_data_and_allocate_nothing() {
        const BYTES: u64 = 8 << 20;
        let folder = tempfile::tempdir().expect("create a directory");
        let path = folder.path().join("image");
        let mut images = [Image::create(&path, BYTES).expect("create")];
        let extent = |offset, bytes, is_zero| Extent {
            disk: 0,
            offset,
            bytes,
            is_zero,
        };
        apply(&mut images, &[extent(65_024, 1024, false)], &[7; 1024]).expect("write");
        let zeroes = [
            extent(0, 65_100, true),
            extent(66_000, BYTES - 66_000, true),
        ];
        apply(&mut images, &zeroes, &[]).expect("write");
        let mut wanted = vec![0; index(BYTES)];
        wanted[65_100..66_000].fill(7);
        assert!(fs::read(&path).expect("read") == wanted);
        assert!(fs::metadata(&path).expect("stat").blocks() * 512 <= 128 << 10);
        assert!(Image::create(&path, BYTES).is_err(), "must not overwrite");
    }
}
