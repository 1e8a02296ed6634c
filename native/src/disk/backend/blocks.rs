//! Unaligned I/O on top of whole blocks. The guest may have started on a host with a smaller block size.

use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::activity::Activity;
use super::backing::{Allocation, Backing};
use super::buffer::Buffer;
use crate::limits::{DISK_CLEAR_BYTES, DISK_ZEROES_BYTES};

/// An open backend that accepts unaligned requests.
#[derive(Debug)]
pub struct Blocks {
    backing: Box<dyn Backing>,
    block_bytes: u64,
    activity: Arc<Activity>,
    /// Serializes read-modify-write cycles.
    rmw_lock: Mutex<()>,
    /// The last run of data that the backend reported. The search for its end takes time in proportion to its length.
    known_data: Mutex<Range<u64>>,
}

impl Blocks {
    /// Wraps `backing`, whose minimum I/O size is `block_bytes`.
    pub fn new(backing: Box<dyn Backing>, block_bytes: u32, activity: Arc<Activity>) -> Self {
        Self {
            backing,
            block_bytes: block_bytes.into(),
            activity,
            rmw_lock: Mutex::default(),
            known_data: Mutex::default(),
        }
    }

    /// Fills `into` with the data at `offset`.
    ///
    /// # Errors
    /// The I/O error of the backend.
    pub fn read(&self, offset: u64, into: &mut Buffer) -> io::Result<()> {
        self.activity.count(|| self.read_uncounted(offset, into))
    }

    /// Like [`Blocks::read`], but does not count as activity of the backend.
    ///
    /// # Errors
    /// See [`Blocks::read`].
    pub fn read_uncounted(&self, offset: u64, into: &mut Buffer) -> io::Result<()> {
        let (whole, at) = self.enclosing_blocks(offset, into.len());
        if at.len() as u64 == whole.end - whole.start {
            return self.backing.read(offset, into);
        }
        into.copy_from_slice(&self.read_whole(&whole)?[at]);
        Ok(())
    }

    fn read_whole(&self, whole: &Range<u64>) -> io::Result<Buffer> {
        let mut blocks = Buffer::new(in_memory(whole));
        self.backing.read(whole.start, &mut blocks)?;
        Ok(blocks)
    }

    /// Returns the block-aligned range that encloses the request, and the position of the request within it.
    fn enclosing_blocks(&self, offset: u64, bytes: usize) -> (Range<u64>, Range<usize>) {
        let end = offset + bytes as u64;
        let first = offset / self.block_bytes * self.block_bytes;
        let before = in_memory(&(first..offset));
        let whole = first..end.next_multiple_of(self.block_bytes);
        (whole, before..before + bytes)
    }

    /// Writes `data`, which must be block-aligned in memory.
    ///
    /// # Errors
    /// See [`Blocks::read`].
    pub fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let write = |offset, data: &[u8]| self.activity.count(|| self.backing.write(offset, data));
        let (whole, at) = self.enclosing_blocks(offset, data.len());
        if at.len() as u64 == whole.end - whole.start {
            return write(offset, data);
        }
        // Concurrent requests may modify other parts of the same blocks.
        let _guard = self.rmw_lock.lock().unwrap_or_else(PoisonError::into_inner);
        let mut blocks = self.activity.count(|| self.read_whole(&whole))?;
        blocks[at].copy_from_slice(data);
        write(whole.start, &blocks)
    }

    /// Writes zeroes. With `unmap`, the range may be deallocated.
    ///
    /// # Errors
    /// See [`Blocks::read`].
    pub fn zero(&self, range: Range<u64>, unmap: bool) -> io::Result<()> {
        let whole = self.whole_blocks(&range);
        // The unaligned head and tail need a read-modify-write cycle.
        self.write_zeroes(range.start..whole.start)?;
        self.write_zeroes(whole.end..range.end)?;
        self.clear(whole, true, |piece| self.backing.zero(piece, unmap))
    }

    /// Deallocates the whole allocation units in `range`. With `zeroes_rest`, writes zeroes to what the backend keeps.
    ///
    /// # Errors
    /// See [`Blocks::read`].
    pub fn discard(&self, range: Range<u64>, zeroes_rest: bool) -> io::Result<()> {
        let whole = self.whole_blocks(&self.backing.discardable(range.clone()));
        if zeroes_rest {
            self.zero(range.start..whole.start, false)?;
            self.zero(whole.end..range.end, false)?;
        }
        // The range may be a hole from now on.
        *self.known_data() = 0..0;
        self.clear(whole, zeroes_rest, |piece| self.backing.discard(piece))
    }

    /// The block-aligned part of `range`. It is empty and at the start of `range` if there is none.
    fn whole_blocks(&self, range: &Range<u64>) -> Range<u64> {
        let first = range.start.next_multiple_of(self.block_bytes);
        let whole = first..range.end / self.block_bytes * self.block_bytes;
        if whole.is_empty() {
            return range.start..range.start;
        }
        whole
    }

    /// Applies `operation` in pieces, so that a slow backend does not appear hung. With `falls_back`, ordinary writes replace
    /// an operation that the backend lacks.
    fn clear(
        &self,
        range: Range<u64>,
        falls_back: bool,
        operation: impl Fn(Range<u64>) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut from = range.start;
        while from < range.end {
            let piece = from..range.end.min((from + 1).next_multiple_of(DISK_CLEAR_BYTES));
            from = piece.end;
            match self.activity.count(|| operation(piece.clone())) {
                Err(error) if error.kind() != io::ErrorKind::Unsupported => return Err(error),
                Err(_) if falls_back => self.write_zeroes(piece)?,
                _ => {}
            }
        }
        Ok(())
    }

    /// See [`Backing::has_lost_daemon`].
    pub fn has_lost_daemon(&self) -> bool {
        self.backing.has_lost_daemon()
    }

    /// See [`Backing::abandon`].
    pub fn abandon(&self) {
        self.backing.abandon();
    }

    /// See [`Backing::allocation`].
    pub fn allocation(&self, range: Range<u64>) -> Allocation {
        let (start, known) = (range.start, self.known_data().clone());
        if known.contains(&start) {
            return Allocation::Data { end: known.end };
        }
        let found = self.backing.allocation(range);
        if let Allocation::Data { end } = found {
            *self.known_data() = start..end;
        }
        found
    }

    fn known_data(&self) -> MutexGuard<'_, Range<u64>> {
        (self.known_data.lock()).unwrap_or_else(PoisonError::into_inner)
    }

    fn write_zeroes(&self, range: Range<u64>) -> io::Result<()> {
        if range.is_empty() {
            return Ok(());
        }
        let zeroes = Buffer::new(DISK_ZEROES_BYTES);
        for from in range.clone().step_by(DISK_ZEROES_BYTES) {
            let bytes = (range.end - from).min(DISK_ZEROES_BYTES as u64);
            self.write(from, &zeroes[..in_memory(&(0..bytes))])?;
        }
        Ok(())
    }

    /// Flushes all completed writes to stable storage.
    ///
    /// # Errors
    /// See [`Blocks::read`]. After a failure, earlier writes may be lost even if a later flush succeeds.
    pub fn flush(&self) -> io::Result<()> {
        self.activity.count(|| self.backing.flush())
    }
}

fn in_memory(range: &Range<u64>) -> usize {
    usize::try_from(range.end - range.start).expect("the length fits in usize")
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};

    use super::*;

    /// A device that rejects unaligned I/O.
    #[derive(Debug)]
    struct Device(File);

    fn check(from: u64, to: u64) {
        assert!(
            from.is_multiple_of(4096) && to.is_multiple_of(4096),
            "{from}..{to}"
        );
    }

    impl Backing for Device {
        fn read(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
            check(offset, offset + into.len() as u64);
            Backing::read(&self.0, offset, into)
        }

        fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
            check(offset, offset + data.len() as u64);
            Backing::write(&self.0, offset, data)
        }

        fn zero(&self, range: Range<u64>, unmap: bool) -> io::Result<()> {
            check(range.start, range.end);
            Backing::zero(&self.0, range, unmap)
        }

        fn flush(&self) -> io::Result<()> {
            Backing::flush(&self.0)
        }
    }

    #[test]
    fn unaligned_io_uses_whole_blocks() {
        let file = tempfile::NamedTempFile::new().expect("create a temporary file");
        let mut after: Vec<u8> = (0..32_768_u32).map(|at| (at % 251) as u8).collect();
        fs::write(file.path(), &after).expect("write");
        let device = Device(file.reopen().expect("open"));
        let blocks = Blocks::new(Box::new(device), 4096, Arc::default());
        std::thread::scope(|scope| {
            for part in 1..60_u8 {
                let at = usize::from(part) * 512;
                let is_zero = part % 3 == 0;
                after[at..at + 512].fill(if is_zero { 0 } else { part });
                let blocks = &blocks;
                scope.spawn(move || {
                    if is_zero {
                        let range = at as u64..at as u64 + 512;
                        return blocks.zero(range, true).expect("write");
                    }
                    blocks.write(at as u64, &[part; 512]).expect("write");
                });
            }
        });
        let mut read = Buffer::new(5 * 512);
        blocks.read(512, &mut read).expect("read");
        assert!(read[..] == after[512..6 * 512]);
        assert!(fs::read(file.path()).expect("read") == after);
        blocks.zero(512..16_384 + 512, true).expect("write");
        after[512..16_384 + 512].fill(0);
        assert!(fs::read(file.path()).expect("read") == after);
    }
}
