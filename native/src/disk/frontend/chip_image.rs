//! The in-memory image of a device's non-volatile memory; see [`super::chip`].

use std::ops::Range;

use bytes::Bytes;

use crate::disk::backend::buffer::Buffer;
use crate::disk::writeback::write_buffer::WriteBuffer;

/// Fills the image until the store is opened. Unlike zero, it identifies the chip's memory in QEMU.
const PLACEHOLDER: u8 = 0xa5;

/// The contents of the chip.
#[derive(Debug)]
pub struct ChipImage {
    pub(super) contents: Buffer,
    /// Covers all changes that are in neither the store nor the write buffer.
    pub(super) dirty: Option<Range<usize>>,
}

impl ChipImage {
    pub fn placeholder(bytes: u64) -> Self {
        let mut contents = Buffer::new(index(bytes));
        contents.fill(PLACEHOLDER);
        Self {
            contents,
            dirty: None,
        }
    }

    /// Adds the pending changes to the running epoch, as a write to `disk`.
    pub fn move_changes_to(&mut self, disk: usize, buffer: &mut WriteBuffer) {
        if let Some((offset, data)) = self.changes() {
            buffer.write(disk, offset, data);
            buffer.flush(disk);
            self.dirty = None;
        }
    }

    /// Ignores a write that changes nothing, such as QEMU's write-back of the whole chip after a failover.
    pub(super) fn write(&mut self, offset: usize, data: &[u8]) {
        let range = offset..offset + data.len();
        if self.contents[range.clone()] != *data {
            self.contents[range.clone()].copy_from_slice(data);
            let dirty = self.dirty.take().unwrap_or(range.clone());
            self.dirty = Some(dirty.start.min(range.start)..dirty.end.max(range.end));
        }
    }

    pub(super) fn changes(&self) -> Option<(u64, Bytes)> {
        let range = self.dirty.clone()?;
        let mut data = Buffer::new(range.len());
        data.copy_from_slice(&self.contents[range.clone()]);
        Some((range.start as u64, Bytes::from_owner(data)))
    }
}

pub(super) fn index(bytes: u64) -> usize {
    usize::try_from(bytes).expect("a chip fits in memory")
}
