//! The bits of a bitmap in memory: those that are dirty, those that the file should hold and those that it holds.

use std::ops::Range;

use fixedbitset::FixedBitSet;

use crate::disk::replication::bitmap_file::{DiskReplicaState, PAGE_BYTES, page_of, put_page};
use crate::disk::replication::dirty_set::DirtySet;
use crate::disk::replication::history_file::Standing;
use crate::disk::replication::sample::Sampler;
use crate::disk::replication::sync_points::PointExchange;

/// Number of adjacent chunks marked together in the file, because each update costs a flush.
const GROUP: usize = 64;
/// A resync target that receives a whole group marks this many chunks ahead, so that a long run rarely waits for a flush.
const RESYNC_AHEAD: usize = 32 * GROUP;

#[derive(Debug)]
pub(super) struct State {
    pub(super) copy: DiskReplicaState,
    pub(super) marks: DirtySet,
    pub(super) exchange: PointExchange,
    pub(super) standing: Standing,
    pub(super) sampler: Sampler,
    /// Whether a thread records the sample.
    pub(super) is_sampling: bool,
    /// The target contents of the file: a superset of [`State::marked`].
    pub(super) wanted: FixedBitSet,
    /// The bits known to be on stable storage.
    pub(super) durable: FixedBitSet,
}

impl State {
    /// The dirty bits, and the cleared bits that the sync points do not cover yet.
    pub(super) fn marked(&self) -> FixedBitSet {
        let mut marked = self.marks.dirty().clone();
        (self.exchange.retained()).for_each(|bits| marked.union_with(bits));
        marked
    }

    /// The source's bits cover the writes of a resync, unless the source returns to a snapshot. Only sync points deal with that.
    pub(super) fn records_writes(&self) -> bool {
        self.copy.is_consistent || self.exchange.is_paired()
    }

    /// Adds `chunks` to the target bits. If any is not durable yet, returns the enclosing groups, which must be saved.
    pub(super) fn want(&mut self, chunks: Range<usize>) -> Option<Range<usize>> {
        self.wanted.insert_range(chunks.clone());
        if self.durable.contains_all_in_range(chunks.clone()) {
            return None;
        }
        let is_long_run = !self.copy.is_consistent && chunks.len() >= GROUP;
        let end = chunks.end + if is_long_run { RESYNC_AHEAD } else { 0 };
        let end = end.next_multiple_of(GROUP).min(self.wanted.len());
        let group = chunks.start / GROUP * GROUP..end;
        self.wanted.insert_range(group.clone());
        Some(group)
    }

    /// Returns the number and new contents of each changed page within `pages`.
    pub(super) fn begin_saving(&mut self, pages: Range<usize>) -> Vec<(usize, [u8; PAGE_BYTES])> {
        let mut changed = Vec::new();
        for page in pages {
            let (new, old) = (page_of(&self.wanted, page), page_of(&self.durable, page));
            if new != old {
                // A bit that is being cleared must stop counting as durable before the write starts.
                let kept = std::array::from_fn(|at| new[at] & old[at]);
                put_page(&mut self.durable, page, &kept);
                changed.push((page, new));
            }
        }
        changed
    }
}
