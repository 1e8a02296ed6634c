//! QEMU maps guest RAM and video memory separately from one file. The tracker must cover both at any addresses.

use std::ptr::null_mut;

use kemari_engine::guest::dirty::{PageTables, Strategy, Tracker};
use kemari_engine::limits::PAGE_BYTES;
use kemari_engine::support::page_set::PageSet;
use kemari_engine::sys::memory::{MemoryFile, SharedMapping};
use kemari_engine::sys::userfault::Userfault;
use rustix::mm::{MapFlags, ProtFlags, mmap};

const PAGES: usize = 2000;
/// First page of the second mapping, deliberately not on a chunk boundary.
const CUT: usize = 1234;
const ROUNDS: usize = 400;

/// A mapped range of the file.
struct Part {
    start: *mut u8,
    first: usize,
}

impl Part {
    fn map(file: &MemoryFile, pages: std::ops::Range<usize>) -> Self {
        // SAFETY: the kernel chooses the address of this new mapping, which is never unmapped.
        let start = unsafe {
            mmap(
                null_mut(),
                pages.len() * PAGE_BYTES,
                ProtFlags::READ | ProtFlags::WRITE,
                MapFlags::SHARED,
                file,
                (pages.start * PAGE_BYTES) as u64,
            )
        };
        Self {
            start: start.expect("mmap").cast(),
            first: pages.start,
        }
    }

    fn write(&self, page: usize, value: usize) {
        // SAFETY: the caller passes a page within this mapping.
        unsafe {
            self.start
                .add((page - self.first) * PAGE_BYTES + 77)
                .cast::<[u8; 8]>()
                .write_volatile(value.to_le_bytes());
        }
    }
}

fn both_are_tracked(strategy: Strategy) {
    let file = MemoryFile::create("tracked", PAGES * PAGE_BYTES).expect("memfd");
    let (video, ram) = (Part::map(&file, CUT..PAGES), Part::map(&file, 0..CUT));
    let open = || Userfault::open_own().expect("userfaultfd");
    let tracker = PageTables::attach(std::process::id(), [open(), open()], &file, strategy);
    let mut tracker = Tracker::PageTables(tracker.expect("attach"));
    tracker.rearm_all().expect("arm");
    let engine = SharedMapping::new(&file).expect("map");
    let mut most_examined = 0;
    for round in 0..ROUNDS {
        // Write a fixed set of pages every round to make their chunks hot, including those at `CUT`. Add a few cold pages.
        let mut written: Vec<usize> = [0, 1, CUT - 2, CUT - 1, CUT, CUT + 1, PAGES - 1].into();
        written.extend((0..5).map(|n| (round * 131 + n * 17) % PAGES));
        if round > ROUNDS / 2 {
            written.retain(|page| page.is_multiple_of(3));
        }
        // The tracker guarantees only changed pages, so every write stores a new, non-zero value.
        for &page in &written {
            let part = if page < CUT { &ram } else { &video };
            part.write(page, round + 1);
        }
        let mut found = PageSet::new(PAGES);
        tracker.begin_pause();
        tracker.collect(&mut found, &mut || ()).expect("collect");
        written.sort_unstable();
        written.dedup();
        let found: Vec<usize> = found.runs().flatten().collect();
        // A write that looks sequential marks the rest of its chunk.
        let is_near = |page: &usize| written.iter().any(|it| it <= page && it / 64 == page / 64);
        assert!(found.iter().all(is_near), "round {round}: {found:?}");
        assert!(
            written.iter().all(|page| found.contains(page)),
            "round {round}: {found:?}"
        );
        for page in found {
            tracker.capture(&engine, page * PAGE_BYTES, &mut [0; PAGE_BYTES]);
        }
        tracker.end_pause();
        let counts = tracker.counts().expect("page tables");
        most_examined = most_examined.max(counts.hot_pages + counts.compared_pages);
    }
    assert!(most_examined > 0, "no page counts as frequently written");
}

#[test]
fn finds_dirty_pages_in_both_mappings() {
    assert!(Strategy::supported().count() > 0);
    Strategy::supported().for_each(both_are_tracked);
}
