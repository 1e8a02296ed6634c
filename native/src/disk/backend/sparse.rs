//! Reads a backend at a cost that follows its allocated data.

use std::io;
use std::ops::Range;

use bytes::Bytes;

use super::backing::Allocation;
use super::buffer::Buffer;
use super::store::Store;
use crate::disk::writeback::extents::{Content, sparse_extents};
use crate::limits::{COPY_PIECE_BYTES, PAGE_BYTES};

/// What a hole takes from the budget. This bounds the number of extents.
const HOLE_COST_BYTES: u64 = PAGE_BYTES as u64;

/// The contents of the first part of a range.
#[derive(Debug)]
pub struct SparseRead {
    pub extents: Vec<(Range<u64>, Content)>,
    /// The end of the part. It is a chunk boundary or the end of the range.
    pub end: u64,
    /// The amount of the budget that was used. It exceeds the budget by less than one chunk.
    pub cost_bytes: u64,
}

/// Reads `range` in whole chunks until `budget_bytes` are used. Holes are not read. `range` starts at a chunk boundary.
///
/// # Errors
/// The error from `read`, which fills a buffer from an offset.
pub fn read_sparse(
    store: &Store,
    range: Range<u64>,
    chunk_bytes: u64,
    budget_bytes: u64,
    read: impl Fn(u64, &mut Buffer) -> io::Result<()>,
) -> io::Result<SparseRead> {
    let (mut extents, mut at, mut cost_bytes) = (Vec::new(), range.start, 0);
    while at < range.end && cost_bytes < budget_bytes {
        let (hole_end, data_end) = match store.allocation(at..range.end) {
            Allocation::Hole { end } if end >= range.end => (range.end, at),
            Allocation::Hole { end } => (end - end % chunk_bytes, at),
            Allocation::Data { end } => (at, end),
        };
        if hole_end > at {
            extents.push((at..hole_end, Content::Zeroes { unmap: true }));
            (at, cost_bytes) = (hole_end, cost_bytes + HOLE_COST_BYTES);
            continue;
        }
        let most = (budget_bytes - cost_bytes).min(COPY_PIECE_BYTES);
        let end = data_end.clamp(at + 1, at + most);
        let end = end.next_multiple_of(chunk_bytes).min(range.end);
        let mut buffer =
            Buffer::for_write(usize::try_from(end - at).expect("a chunk fits in memory"));
        read(at, &mut buffer)?;
        extents.extend(sparse_extents(at, &Bytes::from_owner(buffer)));
        (at, cost_bytes) = (end, cost_bytes + (end - at));
    }
    Ok(SparseRead {
        extents,
        end: at,
        cost_bytes,
    })
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::fs::File;
    use std::os::unix::fs::FileExt;

    use super::*;
    use crate::disk::writeback::extents::Extents;
    use crate::disk::{Location, OtherHolders};

    const CHUNK: u64 = 64 << 10;

    #[test]
    fn only_the_chunks_with_data_are_read() {
        const BYTES: u64 = (200 << 30) + 4096;
        let places = [0, 5 * CHUNK + 8192, 100 << 30, BYTES - 4096];
        let folder = tempfile::tempdir().expect("create a directory");
        let path = folder.path().join("store");
        let file = File::create(&path).expect("create");
        for offset in places {
            file.write_all_at(&[7; 4096], offset).expect("write");
        }
        file.sync_all().expect("flush");
        let store = Store::find(Location::Raw(path), false).expect("find the backend");
        store.open(OtherHolders::Live).expect("open");
        let read_bytes = Cell::new(0);
        let read = |at, into: &mut Buffer| {
            read_bytes.set(read_bytes.get() + into.len() as u64);
            store.read(at, into)
        };
        let (mut found, mut at) = (Extents::default(), 0);
        while at < BYTES {
            let part = read_sparse(&store, at..BYTES, CHUNK, 1, read).expect("read");
            for (range, content) in part.extents {
                found.put(range, content);
            }
            at = part.end;
        }
        assert!(found.covers(0..BYTES));
        assert_eq!(read_bytes.get(), 3 * CHUNK + 4096);
        for offset in places {
            let mut block = [0; 4096];
            found.overlay(offset, &mut block);
            assert_eq!(block, [7; 4096], "at {offset}");
        }
    }
}
