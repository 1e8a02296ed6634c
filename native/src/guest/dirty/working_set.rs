//! The writable working set: pages that the guest writes repeatedly. They stay unprotected, and each collection compares them
//! with their captured contents. This module makes no system calls; the tracker applies the write protection.
//!
//! ```text
//!              written again within a few checkpoints
//!   protected ────────────────────────────────────────► member
//!             ◄────────────────────────────────────────
//!              unchanged for IDLE_CHECKPOINTS
//! ```
//! Protecting a page costs a system call in the pause and a fault after it. Under KVM it also costs a TLB flush and a second
//! fault for the next read. Comparing a page costs less than a microsecond.
//!
//! The reference is the content that the caller captured, not the content at the last collection. A page therefore counts as
//! changed even if the guest reverts it after a capture.
//!
//! Linux before 6.7 has no `PAGEMAP_SCAN`, so all chunks stay cold there, and the working set avoids most of their faults. TCG
//! with `PAGEMAP_SCAN` has no working set, because one call finds and protects all dirty pages of a range.

use std::io;
use std::ops::Range;

use crate::limits::PAGE_BYTES;
use crate::support::page_set::PageSet;
use crate::sys::memory::SharedMapping;
use crate::sys::private_memory::PrivateBuffer;

/// The set holds one page for this many pages of guest RAM. That includes the guest's page tables, which KVM reports as written
/// at every walk.
const RAM_SHARE: usize = 256;
/// Bounds of the capacity: 16 MiB and 128 MiB of reference copies. The upper one bounds the comparison time in a pause.
pub(super) const CAPACITY_MIN_PAGES: u16 = 4096;
const CAPACITY_MAX_PAGES: u16 = 32_768;
/// Checkpoints without a change after which a member is protected again. That many comparisons cost about as much as
/// protecting the page once and taking its faults.
pub(super) const IDLE_CHECKPOINTS: u64 = 32;
/// This many written pages end a period early. Among thousands of scattered pages, many repeat by chance and then stay unchanged.
const RECENT_PAGES: usize = 512;
/// Beside that many pages, a new member must change again within this number of checkpoints.
const TRIAL_CHECKPOINTS: u64 = 4;
/// A counting scan leaves up to this many pages for the checkpoint to protect. Under KVM, each call flushes the TLBs of all
/// running vCPUs. More pages would lengthen the pause.
pub(super) const UNPROTECTED_MAX_PAGES: usize = 512;

/// The maximum number of members for a guest of `pages` pages.
pub(super) fn capacity(pages: usize) -> u16 {
    let share = u16::try_from(pages / RAM_SHARE).unwrap_or(u16::MAX);
    share.clamp(CAPACITY_MIN_PAGES, CAPACITY_MAX_PAGES)
}

#[derive(Debug, Clone, Copy, Default)]
struct Slot {
    /// The checkpoint count at which the member is idle, unless it changes.
    idle_at: u64,
    /// False from a detected change until the next capture. The reference copy is outdated during that time.
    is_captured: bool,
}

/// The members and their reference copies. No operation allocates.
#[derive(Debug)]
pub(super) struct WorkingSet {
    members: PageSet,
    /// The slot number of each member, indexed by page.
    slot_of: Vec<u16>,
    slots: Box<[Slot]>,
    free: Vec<u16>,
    /// One page for each slot. It takes memory from its first use.
    references: PrivateBuffer,
    /// Pages written in the current and in the previous period of at most [`IDLE_CHECKPOINTS`].
    recent: [PageSet; 2],
    checkpoints: u64,
}

impl WorkingSet {
    /// Creates an empty set of at most `capacity` members for a guest of `pages` pages.
    pub(super) fn new(pages: usize, capacity: u16) -> io::Result<Self> {
        Ok(Self {
            members: PageSet::new(pages),
            slot_of: vec![0; pages],
            slots: vec![Slot::default(); capacity.into()].into_boxed_slice(),
            free: (0..capacity).rev().collect(),
            references: PrivateBuffer::lazy(usize::from(capacity) * PAGE_BYTES)?,
            recent: [PageSet::new(pages), PageSet::new(pages)],
            checkpoints: 0,
        })
    }

    /// Removes all members. The caller must protect them.
    pub(super) fn clear(&mut self) {
        self.members.clear();
        self.recent.iter_mut().for_each(PageSet::clear);
        self.free.clear();
        let capacity = u16::try_from(self.slots.len()).expect("the capacity is a u16");
        self.free.extend((0..capacity).rev());
    }

    /// Returns the memory of the free slots.
    pub(super) fn release_unused(&mut self) {
        // The lowest slots are used first.
        self.free.sort_unstable_by(|one, other| other.cmp(one));
        for run in self.free.chunk_by(|high, low| *high == low + 1) {
            let end = usize::from(run[0]) + 1;
            self.references.release(end - run.len()..end);
        }
    }

    /// The number of members.
    pub(super) fn count(&self) -> usize {
        self.members.count()
    }

    /// Whether `page` is a member.
    pub(super) fn contains(&self, page: usize) -> bool {
        self.members.contains(page)
    }

    /// Counts a checkpoint. Scans within an epoch do not age the members.
    pub(super) fn tick(&mut self) {
        self.checkpoints += 1;
        if self.checkpoints.is_multiple_of(IDLE_CHECKPOINTS)
            || self.recent[0].count() >= RECENT_PAGES
        {
            self.recent.swap(0, 1);
            self.recent[0].clear();
        }
    }

    /// Admits the pages of `unprotected` that were also written recently, and removes them from it. `unprotected` holds no
    /// members. The caller must report and protect the remaining pages. Returns the number of new members.
    pub(super) fn admit(&mut self, unprotected: &mut PageSet) -> usize {
        let before = self.members.count();
        let is_busy = self.recent[1].count() >= RECENT_PAGES;
        let lifetime = if is_busy {
            TRIAL_CHECKPOINTS
        } else {
            IDLE_CHECKPOINTS
        };
        for page in unprotected.runs().flatten() {
            let is_recent = self.recent.iter().any(|recent| recent.contains(page));
            if is_recent && let Some(slot) = self.free.pop() {
                self.members.insert(page..page + 1);
                self.slot_of[page] = slot;
                self.slots[usize::from(slot)] = Slot {
                    idle_at: self.checkpoints + lifetime,
                    is_captured: false,
                };
            }
        }
        if self.members.count() > before {
            self.exclude(unprotected);
        }
        self.recent[0].union_with(unprotected);
        self.members.count() - before
    }

    /// Removes the members from `pages`.
    pub(super) fn exclude(&self, pages: &mut PageSet) {
        for run in self.members.runs() {
            pages.remove(run);
        }
    }

    /// Returns the first run of idle members at or after page `from`.
    pub(super) fn next_idle(&self, from: usize) -> Option<Range<usize>> {
        let mut next = from;
        while let Some(run) = self.members.next_run(next, usize::MAX) {
            next = run.end;
            if let Some(start) = run.clone().find(|&page| self.is_idle(page)) {
                let end = (start..run.end).find(|&page| !self.is_idle(page));
                return Some(start..end.unwrap_or(run.end));
            }
        }
        None
    }

    /// Adds the members that differ from their captured contents to `changed`, and removes the idle members.
    ///
    /// The caller must first protect every run from [`WorkingSet::next_idle`]. The comparison then finds a write before the
    /// protection, and a fault reveals a write after it.
    pub(super) fn compare(&mut self, ram: &SharedMapping, changed: &mut PageSet) {
        let (references, _) = self.references.as_chunks::<PAGE_BYTES>();
        let mut next = 0;
        while let Some(run) = self.members.next_run(next, usize::MAX) {
            next = run.end;
            for page in run {
                let number = self.slot_of[page];
                let slot = &mut self.slots[usize::from(number)];
                let reference = &references[usize::from(number)];
                if slot.is_captured && ram.differs(page * PAGE_BYTES, reference) {
                    (slot.idle_at, slot.is_captured) = (self.checkpoints + IDLE_CHECKPOINTS, false);
                }
                if !slot.is_captured {
                    changed.insert(page..page + 1);
                }
                if self.is_idle(page) {
                    self.members.remove(page..page + 1);
                    self.free.push(number);
                }
            }
        }
    }

    /// Stores the reference copies of the members in `content`, which holds whole pages from byte `offset`.
    pub(super) fn captured(&mut self, offset: usize, content: &[u8]) {
        let (references, _) = self.references.as_chunks_mut::<PAGE_BYTES>();
        let (content, _) = content.as_chunks::<PAGE_BYTES>();
        for (page, content) in (offset / PAGE_BYTES..).zip(content) {
            if self.members.contains(page) {
                let number = usize::from(self.slot_of[page]);
                references[number].copy_from_slice(content);
                self.slots[number].is_captured = true;
            }
        }
    }

    fn is_idle(&self, page: usize) -> bool {
        let slot = self.slots[usize::from(self.slot_of[page])];
        self.checkpoints >= slot.idle_at
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sys::memory::MemoryFile;
    use crate::sys::private_memory::resident_pages;

    #[test]
    fn only_the_members_keep_their_reference_copies() {
        const PAGES: usize = 16;
        let file = MemoryFile::create("ram", PAGES * PAGE_BYTES).expect("memfd");
        let mut ram = SharedMapping::new(&file).expect("map");
        let mut set = WorkingSet::new(PAGES, 32).expect("working set");
        let mut pages = PageSet::new(PAGES);
        for _ in 0..2 {
            pages.fill();
            set.admit(&mut pages);
        }
        set.captured(0, &vec![0; PAGES * PAGE_BYTES]);
        assert_eq!(resident_pages(&set.references), PAGES);

        // Only two pages change, so the others leave the set.
        (0..IDLE_CHECKPOINTS).for_each(|_| set.tick());
        for page in [3, 9] {
            ram.copy_in(page * PAGE_BYTES, &[7; PAGE_BYTES]);
        }
        set.compare(&ram, &mut pages);
        for page in [3, 9] {
            set.captured(page * PAGE_BYTES, &[7; PAGE_BYTES]);
        }
        set.release_unused();
        assert_eq!((set.count(), resident_pages(&set.references)), (2, 2));
        pages.clear();
        set.compare(&ram, &mut pages);
        assert!(pages.is_empty());
    }
}
