//! The disk behind the flash chip that holds the UEFI variables.
//!
//! QEMU reads the whole disk when it creates the chip, even on a host that must not open the store yet. It then writes one
//! sector for each byte that the firmware programs, and holds its global lock until the reply arrives (`hw/block/pflash_cfi01.c`).
//! The engine therefore keeps an image of the chip in memory. While writes are held, they only change the image and never
//! wait for room in the write buffer. The changed range joins the epoch as one write when the epoch is sealed.

use std::ops::Range;

use bytes::Bytes;

use super::device::Device;
use super::flash_image::{FlashImage, index};
use super::server::Medium;
use crate::disk::backend::buffer::Buffer;
use crate::disk::backend::store_error::StoreError;
use crate::disk::nbd::{Export, Failure};
use crate::disk::shared::{Mode, Shared};

/// Reads the image from its open store, if the guest has a chip. An image with pending changes is newer and stays.
pub fn load(shared: &Shared) -> Result<(), StoreError> {
    let store = match &shared.lock().flash {
        Some(image) if image.dirty.is_none() => &shared.stores[image.disk],
        _ => return Ok(()),
    };
    let mut contents = Buffer::new(index(store.bytes()));
    let read = store.read(0, &mut contents);
    read.map_err(|source| StoreError::Open {
        store: store.name(),
        source,
    })?;
    if let Some(image) = &mut shared.lock().flash {
        image.contents = contents;
    }
    Ok(())
}

/// Serves the image to QEMU, which sends one request at a time.
pub struct Flash<'a> {
    shared: &'a Shared,
    device: Device<'a>,
}

impl<'a> Flash<'a> {
    /// Returns `None` if `disk` is an ordinary disk.
    pub fn new(shared: &'a Shared, disk: usize) -> Option<Self> {
        let device = Device::new(shared, disk);
        (shared.lock().flash.as_ref()?.disk == disk).then_some(Self { shared, device })
    }

    fn with_image<T>(&self, action: impl FnOnce(&mut FlashImage, Mode) -> T) -> T {
        let state = &mut *self.shared.lock();
        action(state.flash.as_mut().expect("checked by new"), state.mode)
    }
}

impl Medium for Flash<'_> {
    fn export(&self) -> Export {
        self.device.export()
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
        let unheld = self.with_image(|image, mode| {
            image.write(index(offset), &data);
            (mode == Mode::Through).then(|| image.changes()).flatten()
        });
        if let Some((offset, data)) = unheld {
            // QEMU does not report a failure to the guest. The range stays dirty, so the next write or checkpoint retries it.
            self.device.write(offset, data)?;
            self.with_image(|image, _| image.dirty = None);
        }
        Ok(())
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
        self.device.flush()
    }
}

#[cfg(test)]
mod tests;
