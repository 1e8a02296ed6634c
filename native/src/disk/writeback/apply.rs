//! Applies buffered writes to the storage backends.

use std::panic::resume_unwind;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use super::extents::Content;
use super::replay::{remaining_segments, replay_position};
use super::writes::{Segment, Writes};
use crate::disk::backend::buffer::Buffer;
use crate::disk::backend::store::Store;
use crate::disk::backend::writeback_error::WritebackError;
use crate::limits::DISK_WRITERS;

/// Selects the backends to write to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stores {
    /// All backends.
    All,
    /// Only the local disk replicas. The primary writes to the shared disks.
    Copies,
    /// Only the shared disks.
    Shared,
}

impl Stores {
    /// Splits the selection, because replicated and shared disks can have different replay positions.
    fn split(self) -> &'static [Self] {
        match self {
            Self::All => &[Self::Copies, Self::Shared],
            Self::Copies => &[Self::Copies],
            Self::Shared => &[Self::Shared],
        }
    }

    fn include(self, store: &Store) -> bool {
        match self {
            Self::All => true,
            Self::Copies => store.marks().is_some(),
            Self::Shared => store.marks().is_none(),
        }
    }
}

/// Writes a whole epoch in order and flushes it. `stores` is indexed by disk number.
///
/// # Errors
/// The [`WritebackError`] that stopped the writeback.
pub fn apply(stores: &[Store], writes: &Writes, which: Stores) -> Result<(), WritebackError> {
    mark(stores, writes)?;
    write_all(stores, writes.segments(), which)
}

/// Replays an epoch that a failed local attempt may have partly written.
///
/// # Errors
/// See [`apply`].
pub fn replay(stores: &[Store], writes: &Writes, which: Stores) -> Result<(), WritebackError> {
    replay_filtered(stores, writes, which, |_| true)
}

/// Replays the last epoch of a failed host. Omits its discards, so that their length does not delay the promotion. The disk
/// replicas have already stored them, and a shared disk only keeps unused data.
///
/// # Errors
/// See [`apply`].
pub fn replay_for_promotion(
    stores: &[Store],
    writes: &Writes,
    which: Stores,
) -> Result<(), WritebackError> {
    let keeps = |content: &Content| *content != Content::Discarded;
    replay_filtered(stores, writes, which, keeps)
}

fn replay_filtered(
    stores: &[Store],
    writes: &Writes,
    which: Stores,
    keeps: impl Fn(&Content) -> bool,
) -> Result<(), WritebackError> {
    mark(stores, writes)?;
    for &which in which.split() {
        let disks: Vec<usize> = (0..stores.len())
            .filter(|disk| which.include(&stores[*disk]))
            .collect();
        let read = |disk: usize, at, into: &mut Buffer| stores[disk].read(at, into);
        // If the read fails, replay from the start: writes may still succeed.
        let done = replay_position(writes, &disks, read).unwrap_or(0);
        if done > 0 {
            // The position may rest on writes that are only in the storage's cache.
            disks.iter().try_for_each(|disk| flush(stores, *disk))?;
        }
        let mut segments = remaining_segments(writes, done);
        for part in segments.iter_mut().flat_map(|segment| &mut segment.disks) {
            part.written = part.written.filtered(&keeps);
        }
        write_all(stores, &segments, which)?;
    }
    Ok(())
}

fn write_all(stores: &[Store], segments: &[Segment], which: Stores) -> Result<(), WritebackError> {
    let mut unflushed = vec![false; stores.len()];
    for segment in segments {
        write(stores, segment, which)?;
        for (disk, part) in segment.disks.iter().enumerate() {
            if !which.include(&stores[disk]) {
                continue;
            }
            unflushed[disk] |= !part.written.is_empty();
            if part.flushed {
                flush(stores, disk)?;
                unflushed[disk] = false;
            }
        }
    }
    // Flush the remaining writes, because the secondary discards an epoch once it has been written back.
    for (disk, _) in unflushed
        .iter()
        .enumerate()
        .filter(|(_, unflushed)| **unflushed)
    {
        flush(stores, disk)?;
    }
    Ok(())
}

/// Marks all ranges of the epoch dirty in one batch, to avoid a bitmap flush per write.
fn mark(stores: &[Store], writes: &Writes) -> Result<(), WritebackError> {
    for (disk, store) in stores.iter().enumerate() {
        let written = writes.segments().iter();
        let ranges = written.flat_map(|segment| {
            let written = segment.disks[disk].written.iter();
            written.map(|(range, _)| range.clone())
        });
        let marked = store.mark_all(ranges);
        marked.map_err(|source| store.lost(source))?;
    }
    Ok(())
}

fn flush(stores: &[Store], disk: usize) -> Result<(), WritebackError> {
    let store = &stores[disk];
    store.flush().map_err(|source| store.lost(source))
}

/// Issues the writes of a segment in parallel. They have no ordering constraints.
fn write(stores: &[Store], segment: &Segment, which: Stores) -> Result<(), WritebackError> {
    let parts = segment.disks.iter().enumerate();
    let parts = parts.filter(|(disk, _)| which.include(&stores[*disk]));
    let all: Vec<_> = parts
        .flat_map(|(disk, part)| {
            part.written
                .iter()
                .map(move |(range, content)| (disk, range, content))
        })
        .collect();
    let next = AtomicUsize::new(0);
    let write_some = || {
        while let Some((disk, range, content)) = all.get(next.fetch_add(1, Ordering::Relaxed)) {
            let store = &stores[*disk];
            let written = match content {
                Content::Data(bytes) => store.write(range.start, bytes),
                Content::Zeroes { unmap } => store.zero(range.clone(), *unmap),
                Content::Discarded => store.discard(range.clone()),
            };
            written.map_err(|source| store.lost(source))?;
        }
        Ok(())
    };
    // Spawning a thread costs about as much as one write.
    let helpers = (all.len() / 4).min(DISK_WRITERS - 1);
    if helpers == 0 {
        return write_some();
    }
    thread::scope(|scope| {
        let help = || thread::Builder::new().spawn_scoped(scope, write_some);
        // If spawning fails, the existing threads do all the work.
        let helpers: Vec<_> = (0..helpers).map_while(|_| help().ok()).collect();
        let ours = write_some();
        let theirs = helpers
            .into_iter()
            .map(|helper| helper.join().unwrap_or_else(|panic| resume_unwind(panic)));
        theirs.fold(ours, Result::and)
    })
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::sync::Arc;

    use bytes::Bytes;

    use super::*;
    use crate::disk::replication::bitmap::{Bitmap, Contents};
    use crate::disk::{Location, OtherHolders};

    const BLOCK: usize = 4096;

    /// Replays three segments and returns the number of operations on a shared disk that already holds two of them. With
    /// `has_copy`, the guest also has a replicated disk that holds all three.
    fn shared_operations(has_copy: bool) -> u64 {
        let folder = tempfile::tempdir().expect("create or locate the directory");
        let store = |name: &str, content: u8| {
            let path = folder.path().join(name);
            fs::write(&path, [content; BLOCK]).expect("write");
            Store::find(Location::Raw(path), false).expect("find the backend")
        };
        let mut stores = vec![store("shared", 2)];
        if has_copy {
            let copy = store("copied", 3);
            let known = copy.known("a guest").expect("read the identity");
            let marks = Bitmap::create(
                &folder.path().join("marks"),
                BLOCK as u64,
                &known,
                Contents::Data,
            );
            stores.push(copy.with_bitmap(Arc::new(marks.expect("create"))));
        }
        let mut writes = Writes::new(stores.len());
        for content in 1..4 {
            for disk in 0..stores.len() {
                let mut data = Buffer::new(BLOCK);
                data.fill(content);
                writes.write(disk, 0, Bytes::from_owner(data));
                writes.flush(disk);
            }
        }
        for store in &stores {
            store.open(OtherHolders::Gone).expect("open");
        }
        replay(&stores, &writes, Stores::All).expect("write");
        assert_eq!(fs::read(folder.path().join("shared")).expect("read")[0], 3);
        stores[0].done()
    }

    #[test]
    fn replay_position_of_shared_disk_is_independent_of_replicas() {
        assert_eq!(shared_operations(true), shared_operations(false));
    }
}
