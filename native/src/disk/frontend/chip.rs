//! The disk behind a device's non-volatile memory: the flash chip that holds the UEFI variables, or the TPM.
//!
//! QEMU reads the whole flash when it creates the chip, even on a host that must not open the store yet. It then writes one
//! sector for each byte that the firmware programs, and holds its global lock until the reply arrives (`hw/block/pflash_cfi01.c`).
//! A save likewise waits for the TPM. The engine therefore keeps an image of each chip in memory. While writes are held, they
//! only change the image and never wait for room in the write buffer. The changed range joins the epoch as one write when the
//! epoch is sealed.
//!
//! The flash is not replicated as RAM. A starting QEMU loads the chip from its file, so a standby QEMU would overwrite the
//! running guest's variables if the chip were in the memfd.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::chip_image::{ChipImage, index};
use super::device::Device;
use super::server::Medium;
use crate::disk::backend::buffer::Buffer;
use crate::disk::backend::store_error::StoreError;
use crate::disk::nbd::{Export, Failure};
use crate::disk::shared::{Mode, Shared, State};
use crate::support::wake::Wake;

/// Reads each image from its open store. An image with pending changes is newer and stays.
pub fn load(shared: &Shared) -> Result<(), StoreError> {
    for (disk, store) in shared.stores.iter().enumerate() {
        if (shared.lock().chips.get(&disk)).is_none_or(|image| image.dirty.is_some()) {
            continue;
        }
        let mut contents = Buffer::new(index(store.bytes()));
        let read = store.read(0, &mut contents);
        read.map_err(|source| StoreError::Open {
            store: store.name(),
            source,
        })?;
        if let Some(image) = shared.lock().chips.get_mut(&disk) {
            image.contents = contents;
        }
    }
    Ok(())
}

/// Adds the writes that the stores still lack to the loaded images.
pub fn add_queued_writes(state: &mut State) {
    for (&disk, image) in &mut state.chips {
        let queued = state
            .buffer
            .find_due(disk, &(0..image.contents.len() as u64));
        queued.overlay(0, &mut image.contents);
    }
}

/// Gives access to one image. Its user sends one request at a time.
#[derive(Debug)]
pub struct Chip {
    shared: Arc<Shared>,
    disk: usize,
}

impl Chip {
    /// Returns `None` if `disk` is an ordinary disk.
    pub(in crate::disk) fn new(shared: &Arc<Shared>, disk: usize) -> Option<Self> {
        let shared = Arc::clone(shared);
        let is_chip = shared.lock().chips.contains_key(&disk);
        is_chip.then_some(Self { shared, disk })
    }

    /// The contents are a placeholder until the disks are opened or taken over.
    pub fn contents(&self) -> Vec<u8> {
        self.with_image(|image, _| image.contents.to_vec())
    }

    /// Wakes the thread that takes the checkpoints.
    pub fn wake(&self) -> Wake {
        self.shared.wake.clone()
    }

    /// Writes and flushes the offset and data that `decide` returns. `decide` receives the contents, and whether the previous
    /// write is still pending. Both writes then reach the disk as one.
    ///
    /// # Errors
    /// If writes are not held and the store fails.
    pub fn update(
        &self,
        decide: impl FnOnce(&[u8], bool) -> Option<(usize, Vec<u8>)>,
    ) -> Result<(), Failure> {
        let is_written = self.change(|image| {
            if let Some((offset, data)) = decide(&image.contents, image.dirty.is_some()) {
                image.write(offset, &data);
            }
        })?;
        if is_written { self.flush() } else { Ok(()) }
    }

    /// Changes the image. Returns whether the change was also written to the store.
    fn change(&self, action: impl FnOnce(&mut ChipImage)) -> Result<bool, Failure> {
        let unheld = self.with_image(|image, mode| {
            action(image);
            (mode == Mode::Through).then(|| image.changes()).flatten()
        });
        let Some((offset, data)) = unheld else {
            return Ok(false);
        };
        // QEMU does not report a failure to the guest. The range stays dirty, so the next write or checkpoint retries it.
        self.device().write(offset, data)?;
        self.with_image(|image, _| image.dirty = None);
        Ok(true)
    }

    fn device(&self) -> Device<'_> {
        Device::new(&self.shared, self.disk)
    }

    fn with_image<T>(&self, action: impl FnOnce(&mut ChipImage, Mode) -> T) -> T {
        let state = &mut *self.shared.lock();
        let image = state.chips.get_mut(&self.disk).expect("checked by new");
        action(image, state.mode)
    }
}

impl Medium for Chip {
    fn export(&self) -> Export {
        self.device().export()
    }

    fn is_instant(&self) -> bool {
        self.shared.lock().mode == Mode::Held
    }

    fn read(&self, offset: u64, into: &mut Buffer) -> Result<(), Failure> {
        let range = index(offset)..index(offset) + into.len();
        self.with_image(|image, _| into.copy_from_slice(&image.contents[range]));
        Ok(())
    }

    fn write(&self, offset: u64, data: Bytes) -> Result<(), Failure> {
        self.change(|image| image.write(index(offset), &data))
            .map(drop)
    }

    fn zero(&self, range: Range<u64>, _unmap: bool) -> Result<(), Failure> {
        self.write(range.start, vec![0; index(range.end - range.start)].into())
    }

    fn discard(&self, range: Range<u64>) -> Result<(), Failure> {
        self.zero(range, true)
    }

    fn flush(&self) -> Result<(), Failure> {
        if self.is_instant() {
            // Held changes are always followed by a flush.
            return Ok(());
        }
        self.device().flush()
    }
}

#[cfg(test)]
mod tests;
