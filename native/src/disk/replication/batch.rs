//! Reads one batch of a disk resync.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use super::bitmap_file::chunk_bytes;
use crate::disk::backend::buffer::Buffer;
use crate::disk::backend::sparse::read_sparse;
use crate::disk::nbd::Failure;
use crate::disk::shared::Shared;
use crate::disk::writeback::writes::Writes;
use crate::limits::{COPY_BATCH_BYTES, COPY_PIECE_BYTES, COPY_SPAN_BYTES};

/// A disk number and a range of chunks.
pub(super) type Chunks = (usize, Range<usize>);

/// Data that is sent and stored as a unit.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) chunks: Vec<Chunks>,
    pub(super) writes: Arc<Writes>,
}

/// A round-robin cursor, which prevents frequently written chunks from starving the others.
#[derive(Debug, Default)]
pub(super) struct Cursor {
    disk: usize,
    /// The next chunk of each disk.
    chunks: Vec<usize>,
}

/// The maximum memory charge of a batch on the receiver, for the given disk sizes. A batch exceeds its nominal size by at
/// most one read, and splitting it into frames adds overhead.
pub fn batch_charge_max(disks: &[u64]) -> u64 {
    let part = disks.iter().map(|bytes| chunk_bytes(*bytes)).max();
    2 * (COPY_BATCH_BYTES + COPY_PIECE_BYTES.max(part.unwrap_or(0)))
}

/// Reads the next batch and flushes the local disks so that its data is durable. Returns `None` if no chunks remain.
pub(super) fn read_batch(disks: &Shared, next: &mut Cursor) -> io::Result<Option<Batch>> {
    let stores = &disks.stores;
    next.chunks.resize(stores.len(), 0);
    let mut writes = Writes::new(stores.len());
    let (mut chunks, mut budget, mut span) = (Vec::new(), COPY_BATCH_BYTES, COPY_SPAN_BYTES);
    let mut last = None;
    let round_robin = (next.disk..stores.len()).chain(0..next.disk);
    for disk in round_robin {
        let store = &stores[disk];
        let Some(marks) = store.marks() else { continue };
        let before = chunks.len();
        let most = |span: u64| marks.chunks_of(&(0..span)).len();
        while budget > 0
            && span > 0
            && let Some(taken) =
                (marks.take(next.chunks[disk], most(span))).or_else(|| marks.take(0, most(span)))
        {
            let range = marks.range_of(&taken);
            let read = |offset, into: &mut Buffer| store.read(offset, into);
            let found = read_sparse(store, range.clone(), marks.chunk_bytes(), budget, read)?;
            let done = marks.chunks_of(&(range.start..found.end));
            marks.put_back(&taken, done.end);
            budget = budget.saturating_sub(found.cost_bytes);
            span = span.saturating_sub(found.end - range.start);
            for (part, content) in found.extents {
                writes.put(disk, part, content);
            }
            next.chunks[disk] = done.end;
            chunks.push((disk, done));
        }
        if chunks.len() > before {
            // A backend reports a flush error only once, so record it for the guest's next flush.
            if let Err(error) = store.flush() {
                if Failure::of_store(&error) == Failure::Io {
                    disks.lock().pending_flush_errors.insert(disk);
                }
                return Err(error);
            }
            last = Some(disk);
        }
    }
    // A single flush marks the end of the batch, even across several disks. The peer then flushes all of them.
    if let Some(last) = last {
        writes.flush(last);
        next.disk = (last + 1) % stores.len();
    }
    let writes = Arc::new(writes);
    Ok((!chunks.is_empty()).then_some(Batch { chunks, writes }))
}
