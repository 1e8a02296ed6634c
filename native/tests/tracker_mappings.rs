//! At `vm.max_map_count`, the tracker cannot create another hot chunk. It must still find every dirty page.
//!
//! This is a separate test binary because it exhausts the mappings of its own process.

#[path = "common/skip.rs"]
mod skip;

use std::ptr::null_mut;

use kemari_engine::guest::dirty::choice::{Kind, is_supported};
use kemari_engine::guest::dirty::{PageTables, Strategy, Tracker};
use kemari_engine::limits::PAGE_BYTES;
use kemari_engine::support::page_set::PageSet;
use kemari_engine::sys::memory::{MemoryFile, SharedMapping};
use kemari_engine::sys::userfault::Userfault;
use rustix::mm::{MapFlags, MprotectFlags, ProtFlags, mmap_anonymous, mprotect, munmap};

const PAGES: usize = 4096;
/// More pages than any default `vm.max_map_count`.
const SPLIT_BYTES: usize = (1 << 21) * PAGE_BYTES;

#[test]
fn finds_dirty_pages_at_the_mapping_limit() {
    if !is_supported(Kind::PageTables) {
        return skip::skip("needs PAGEMAP_SCAN (Linux 6.7)");
    }
    let file = MemoryFile::create("tracked", PAGES * PAGE_BYTES).expect("memfd");
    let mut guest = SharedMapping::new(&file).expect("map");
    let open = || Userfault::open_own().expect("userfaultfd");
    let tracker = PageTables::attach(std::process::id(), [open(), open()], &file, Strategy::Scan);
    let mut tracker = Tracker::PageTables(tracker.expect("attach"));
    tracker.rearm_all().expect("arm");
    let written: Vec<usize> = (0..20)
        .flat_map(|place| (0..6).map(move |n| place * 200 + 2 * n))
        .collect();
    let mut rounds = Vec::with_capacity(60);
    let mut used_up = None;
    for round in 0..60u8 {
        let mut found = PageSet::new(PAGES);
        if round == 20 {
            used_up = Some(use_up_mappings());
        }
        // Start writing to new regions once the mappings are exhausted, and continue after they are freed.
        let places = &written[..if round < 20 { 18 } else { written.len() }];
        for &page in places {
            // The tracker guarantees only changed pages, so every write stores a new, non-zero value.
            guest.copy_in(page * PAGE_BYTES, &[round + 1]);
        }
        tracker.collect(&mut found, &mut || ()).expect("collect");
        if round == 40 {
            let place = used_up.take().expect("mappings were exhausted in round 20");
            // SAFETY: mapped by `use_up_mappings`, nothing refers to it.
            unsafe { munmap(place, SPLIT_BYTES) }.expect("munmap");
        }
        rounds.push((places.len(), found, hot_pages(&tracker)));
    }
    for (round, (places, found, _)) in rounds.iter().enumerate() {
        let found: Vec<usize> = found.runs().flatten().collect();
        assert_eq!(found, written[..*places], "round {round}");
    }
    let hot = |round: usize| rounds[round].2;
    assert!(hot(19) > 0, "no chunk became hot before the limit");
    // The fault handler may still heat a chunk after round 19.
    assert_eq!(hot(39), hot(20), "hot pages changed at the limit");
    assert!(
        hot(59) > hot(39),
        "no chunk became hot after mappings were freed"
    );
}

fn hot_pages(tracker: &Tracker) -> usize {
    tracker.counts().expect("page tables").hot_pages
}

/// Splits one mapping until the kernel refuses.
fn use_up_mappings() -> *mut std::ffi::c_void {
    // SAFETY: a new mapping at an address of the kernel's choice.
    let place = unsafe {
        mmap_anonymous(
            null_mut(),
            SPLIT_BYTES,
            ProtFlags::empty(),
            MapFlags::PRIVATE | MapFlags::NORESERVE,
        )
    }
    .expect("mmap");
    for page in (1..SPLIT_BYTES / PAGE_BYTES).step_by(2) {
        // SAFETY: the page lies within the new mapping, which is otherwise unused.
        let split = unsafe {
            mprotect(
                place.byte_add(page * PAGE_BYTES),
                PAGE_BYTES,
                MprotectFlags::READ,
            )
        };
        if split.is_err() {
            return place;
        }
    }
    panic!("failed to reach vm.max_map_count; lower it to run this test");
}
