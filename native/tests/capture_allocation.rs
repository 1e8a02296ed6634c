//! The dirty-page scan and copy must not allocate, because the guest is paused. The QEMU tests cover the earlier part of the
//! pause.

#[path = "common/allocations.rs"]
mod allocations;

use allocations::allocator_calls;
use kemari_engine::checkpoint::Staging;
use kemari_engine::guest::accel::Accel;
use kemari_engine::guest::dirty::{Compare, PageTables, Tracker};
use kemari_engine::guest::pages::PageSet;
use kemari_engine::limits::{PAGE_BYTES, Sizes};
use kemari_engine::sys::memory::{MemoryFile, SharedMapping};
use kemari_engine::sys::userfault::Userfault;

const PAGES: usize = 4096;

#[test]
fn capture_does_not_allocate() {
    for name in ["page tables", "page tables of KVM", "compare"] {
        let file = MemoryFile::create("captured", PAGES * PAGE_BYTES).expect("memfd");
        let mut guest = SharedMapping::new(&file).expect("map");
        let mut tracker = tracker(name, &file);
        let engine = SharedMapping::new(&file).expect("map");
        tracker.rearm_all().expect("arm");
        let mut staging = Staging::new(Sizes::FULL).expect("staging");
        let (mut captured, mut pending) = (PageSet::new(PAGES), PageSet::new(PAGES));
        for round in 0..40u8 {
            // Dirty a few pages, many pages, or more than one `PAGEMAP_SCAN` call can report.
            let step = [997, 64, 2][usize::from(round) % 3];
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
                |offset, into| tracker.capture(&engine, offset, into),
                &captured,
                0,
                Sizes::FULL.staging_pages,
            );
            tracker.end_pause();
            let after = allocator_calls();
            assert_eq!(after, before, "{name}, {pages} pages");
            assert!(
                copied.is_some() && pages >= PAGES / step,
                "{name}: {pages} pages"
            );
            captured.clear();
        }
    }
}

fn tracker(name: &str, file: &MemoryFile) -> Tracker {
    let attach = |accel| {
        let open = || Userfault::open_own().expect("userfaultfd");
        let pair = [open(), open()];
        PageTables::attach(std::process::id(), pair, file, accel).expect("attach")
    };
    match name {
        "page tables" => Tracker::PageTables(attach(Accel::Tcg)),
        "page tables of KVM" => Tracker::PageTables(attach(Accel::Kvm)),
        _ => Tracker::Compare(Compare::new(file).expect("allocate the comparison tracker")),
    }
}
