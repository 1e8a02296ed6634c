//! The dirty-page scan and copy must not allocate, because the guest is paused. The QEMU tests cover the earlier part of the
//! pause.

#[path = "common/allocations.rs"]
mod allocations;

use allocations::allocator_calls;
use kemari_engine::checkpoint::Staging;
use kemari_engine::guest::dirty::{Compare, PageTables, Strategy, Tracker};
use kemari_engine::limits::{PAGE_BYTES, Sizes};
use kemari_engine::support::page_set::PageSet;
use kemari_engine::sys::memory::{MemoryFile, SharedMapping};
use kemari_engine::sys::userfault::Userfault;

const PAGES: usize = 4096;

#[test]
fn capture_does_not_allocate() {
    for strategy in Strategy::supported().map(Some).chain([None]) {
        let file = MemoryFile::create("captured", PAGES * PAGE_BYTES).expect("memfd");
        let mut guest = SharedMapping::new(&file).expect("map");
        let mut tracker = tracker(strategy, &file);
        let engine = SharedMapping::new(&file).expect("map");
        tracker.rearm_all().expect("arm");
        let mut staging = Staging::new(Sizes::FULL).expect("staging");
        let (mut captured, mut pending) = (PageSet::new(PAGES), PageSet::new(PAGES));
        for round in 0..100u8 {
            // Dirty a few pages, many pages, or more than one `PAGEMAP_SCAN` call can report.
            // The later rounds shrink the working set.
            let step = [997, 64, 2][usize::from(round) % if round < 40 { 3 } else { 2 }];
            for page in (0..PAGES).step_by(step) {
                guest.copy_in(page * PAGE_BYTES, &[round + 1]);
            }
            let before = allocator_calls();
            tracker.begin_pause();
            std::mem::swap(&mut captured, &mut pending);
            pending.clear();
            tracker.collect(&mut captured, &mut || ()).expect("collect");
            let pages = captured.count();
            let copied = staging.copy(
                |runs, body| tracker.capture_runs(&engine, runs, body),
                &captured,
                0,
                Sizes::FULL.staging_pages,
            );
            tracker.end_pause();
            let after = allocator_calls();
            assert_eq!(after, before, "{strategy:?}, {pages} pages");
            assert!(
                copied.is_some() && pages >= PAGES / step,
                "{strategy:?}: {pages} pages"
            );
            captured.clear();
        }
    }
}

fn tracker(strategy: Option<Strategy>, file: &MemoryFile) -> Tracker {
    let Some(strategy) = strategy else {
        return Tracker::Compare(Compare::new(file).expect("allocate the comparison tracker"));
    };
    let open = || Userfault::open_own().expect("userfaultfd");
    let attached = PageTables::attach(std::process::id(), [open(), open()], file, strategy);
    Tracker::PageTables(attached.expect("attach"))
}
