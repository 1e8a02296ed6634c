//! A block device as a backend. Source of the limits: Linux `Documentation/ABI/stable/sysfs-block`.

use std::fs::{self, File};
use std::io;
use std::ops::Range;

use super::backing::Backing;
use super::identity::sysfs_dir;
use crate::sys::block_device::discard;

/// An open block device.
#[derive(Debug)]
pub struct BlockDevice {
    file: File,
    /// `None` if the device cannot discard.
    unit: Option<DiscardUnit>,
}

/// The size of the device's allocation units, and the offset of the first one.
#[derive(Debug, Clone, Copy)]
struct DiscardUnit {
    bytes: u64,
    offset: u64,
}

impl DiscardUnit {
    fn of(device: u64) -> Option<Self> {
        let bytes = limit(device, "queue/discard_granularity")?;
        limit(device, "queue/discard_max_bytes")?;
        let offset = limit_in(device, "discard_alignment").unwrap_or(0) % bytes;
        Some(Self { bytes, offset })
    }

    fn whole_within(self, range: &Range<u64>) -> Range<u64> {
        let [start, end] = [range.start, range.end].map(|at| at.saturating_sub(self.offset));
        let start = start.next_multiple_of(self.bytes) + self.offset;
        let end = end / self.bytes * self.bytes + self.offset;
        if start < end {
            start..end
        } else {
            range.start..range.start
        }
    }
}

impl BlockDevice {
    /// `device` is the device number of `file`.
    pub fn new(file: File, device: u64) -> Self {
        let unit = DiscardUnit::of(device);
        Self { file, unit }
    }
}

/// Whether the device can discard, or write zeroes without a data transfer.
pub fn trims(device: u64) -> bool {
    DiscardUnit::of(device).is_some() || limit(device, "queue/write_zeroes_max_bytes").is_some()
}

/// A partition uses the queue limits of its parent disk.
fn limit(device: u64, file: &str) -> Option<u64> {
    limit_in(device, file).or_else(|| limit_in(device, &format!("../{file}")))
}

/// Returns `None` for a limit that is missing or 0.
fn limit_in(device: u64, file: &str) -> Option<u64> {
    let text = fs::read_to_string(sysfs_dir(device).join(file)).ok()?;
    text.trim().parse().ok().filter(|limit| *limit > 0)
}

impl Backing for BlockDevice {
    fn read(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        Backing::read(&self.file, offset, into)
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        Backing::write(&self.file, offset, data)
    }

    fn zero(&self, range: Range<u64>, unmap: bool) -> io::Result<()> {
        self.file.zero(range, unmap)
    }

    fn discard(&self, range: Range<u64>) -> io::Result<()> {
        match self.unit {
            Some(_) => discard(&self.file, range),
            None => self.zero(range, true),
        }
    }

    fn discardable(&self, range: Range<u64>) -> Range<u64> {
        (self.unit).map_or(range.clone(), |unit| unit.whole_within(&range))
    }

    fn flush(&self) -> io::Result<()> {
        Backing::flush(&self.file)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_allocation_units_are_discardable() {
        for (offset, range, wanted) in [
            (0, 0..128, 0..128),
            (0, 1..200, 64..192),
            (0, 1..100, 1..1),
            (8, 0..128, 8..72),
            (8, 0..4, 0..0),
            (8, 9..136, 72..136),
        ] {
            let unit = DiscardUnit { bytes: 64, offset };
            assert_eq!(unit.whole_within(&range), wanted, "{range:?}");
        }
    }
}
