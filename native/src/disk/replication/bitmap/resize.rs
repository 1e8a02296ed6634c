//! Adapts a bitmap to another disk size. The chunk size depends on the disk size, so it can change too.

use std::ops::Range;
use std::sync::PoisonError;
use std::sync::atomic::Ordering;

use fixedbitset::FixedBitSet;

use super::{Bitmap, BitmapError, encode_bits, of_path};
use crate::disk::replication::bitmap_file::{Header, chunk_bytes, chunks, encode_file};
use crate::sys::durable_file;

impl Bitmap {
    /// Durably changes the size of the disk. An added range is clean, so it must be equal on both replicas, or this replica
    /// must be inconsistent. A disk may grow while writes are in flight, but not shrink. This ends a resync.
    ///
    /// # Errors
    /// A [`BitmapError`]. Nothing has changed then.
    pub fn resize(&self, bytes: u64) -> Result<(), BitmapError> {
        self.change_size(bytes, false)
    }

    /// Like [`Bitmap::resize`], but the added range is dirty.
    ///
    /// # Errors
    /// See [`Bitmap::resize`].
    pub fn grow_dirty(&self, bytes: u64) -> Result<(), BitmapError> {
        self.change_size(bytes, true)
    }

    fn change_size(&self, bytes: u64, is_added_dirty: bool) -> Result<(), BitmapError> {
        let header = &mut *self.header.lock().unwrap_or_else(PoisonError::into_inner);
        let _writing = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        let grid = Regrid {
            from: self.bytes(),
            to: bytes,
            is_added_dirty,
        };
        if grid.from == grid.to {
            return Ok(());
        }
        // A write that needs another bit waits for `writing`, and then saves that bit to the new file.
        let durable = self.lock().durable.clone();
        let durable = grid.bits(&durable);
        let next = Header { bytes, ..*header };
        let contents = encode_file(next, &durable, &self.history_within(bytes).encode());
        let file = durable_file::rename_into_place(&self.path, &contents);
        let file = file.map_err(|source| of_path(&self.path, source))?;
        if let Err(error) = durable_file::sync_folder_of(&self.path) {
            tracing::error!(%error, "failed to sync the directory of {}", self.path.display());
        }
        *self.file.write().unwrap_or_else(PoisonError::into_inner) = file;
        *header = next;
        let state = &mut *self.lock();
        (state.wanted, state.durable) = (grid.bits(&state.wanted), durable);
        let dirty = grid.bits(state.marks.dirty());
        state.marks.replace(dirty, |run| grid.run(run));
        state.exchange.convert(|bits| grid.bits(bits));
        self.bytes.store(bytes, Ordering::SeqCst);
        Ok(())
    }

    /// Like [`Bitmap::to_bytes`], for a peer whose disk has `bytes`. The range that this replica lacks is dirty.
    pub fn to_bytes_for(&self, bytes: u64) -> Vec<u8> {
        let grid = Regrid {
            from: self.bytes(),
            to: bytes,
            is_added_dirty: true,
        };
        if grid.from == grid.to {
            return self.to_bytes();
        }
        encode_bits(&grid.bits(&self.marked()))
    }
}

/// Converts the chunks of a disk of `from` bytes to those of a disk of `to` bytes.
struct Regrid {
    from: u64,
    to: u64,
    is_added_dirty: bool,
}

impl Regrid {
    fn bits(&self, bits: &FixedBitSet) -> FixedBitSet {
        let mut converted = FixedBitSet::with_capacity(chunks(self.to));
        for chunk in bits.ones() {
            converted.insert_range(self.run(&(chunk..chunk + 1)));
        }
        if self.is_added_dirty {
            converted.insert_range(self.covering(self.from..self.to));
        }
        converted
    }

    fn run(&self, run: &Range<usize>) -> Range<usize> {
        let size = chunk_bytes(self.from);
        self.covering(run.start as u64 * size..run.end as u64 * size)
    }

    /// The new chunks that overlap the byte range.
    fn covering(&self, range: Range<u64>) -> Range<usize> {
        let (size, end) = (chunk_bytes(self.to), range.end.min(self.to));
        if range.start >= end {
            return 0..0;
        }
        let index = |chunk| usize::try_from(chunk).expect("the chunk count is bounded");
        index(range.start / size)..index(end.div_ceil(size))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Contents, StorageIdentity};

    const GIB: u64 = 1 << 30;

    fn clean(folder: &tempfile::TempDir, bytes: u64) -> Bitmap {
        let (path, known) = (folder.path().join("vda.marks"), StorageIdentity::default());
        let marks = Bitmap::create(&path, bytes, &known, Contents::Data).expect("create");
        marks.mark_clean();
        marks.save_cleared().expect("save");
        marks
    }

    fn is_dirty(marks: &Bitmap, offset: u64) -> bool {
        marks.marked()[marks.chunks_of(&(offset..offset + 1)).start]
    }

    #[test]
    fn marks_and_writes_in_flight_survive_a_larger_chunk_size() {
        let folder = tempfile::tempdir().expect("a folder");
        let marks = clean(&folder, GIB);
        drop(marks.write(&(0..512)).expect("mark"));
        let in_flight = marks.write(&(GIB - 70_000..GIB)).expect("mark");
        marks.resize(1024 * GIB).expect("resize");
        assert_eq!(marks.chunk_bytes(), 256 << 10);
        drop(marks.write(&(900 * GIB..900 * GIB + 1)).expect("mark"));
        let found = Bitmap::find(marks.path(), 1024 * GIB, &StorageIdentity::default());
        let found = found.expect("read").expect("the header has the new size");
        for marks in [&marks, &found] {
            let dirty = [0, GIB - 1, 900 * GIB, GIB / 2, 2 * GIB].map(|at| is_dirty(marks, at));
            assert_eq!(dirty, [true, true, true, false, false]);
        }
        marks.mark_clean();
        assert!(is_dirty(&marks, GIB - 1));
        drop(in_flight);
        marks.mark_clean();
        assert!(marks.marked().is_clear());
    }

    #[test]
    fn a_peer_with_a_larger_disk_learns_that_the_added_range_is_dirty() {
        let folder = tempfile::tempdir().expect("a folder");
        let chunk = 64 << 10;
        let marks = clean(&folder, 4 * chunk + 4096);
        drop(marks.write(&(chunk..chunk + 1)).expect("mark"));
        assert_eq!(marks.to_bytes_for(7 * chunk), [0b111_0010]);
        assert_eq!(marks.to_bytes_for(2 * chunk), [0b10]);
    }
}
