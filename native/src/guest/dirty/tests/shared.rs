//! Pauses whose work the helper threads share.

use super::*;
use crate::sys::helpers;
use crate::wire::CapturedRun;

/// Exceeds the size from which a scan is shared, and ends in a partial stripe.
const LARGE_PAGES: usize = 70_001;

fn checkpoint(rig: &mut Rig) -> Vec<usize> {
    let mut pages = PageSet::new(LARGE_PAGES);
    rig.tracker.begin_pause();
    rig.tracker
        .collect(&mut pages, &mut || ())
        .expect("collect");
    let place = |run: Range<usize>| CapturedRun {
        first_page: run.start as u64,
        pages: u32::try_from(run.len()).expect("few"),
        body_offset: run.start * PAGE_BYTES,
    };
    let runs: Vec<_> = pages.runs().map(place).collect();
    rig.tracker
        .capture_runs(&rig.engine, &runs, &mut rig.replica);
    rig.tracker.end_pause();
    pages.runs().flatten().collect()
}

#[test]
fn every_page_is_found_copied_and_protected_again() {
    helpers::allow(3);
    for strategy in Strategy::supported() {
        let mut rig = Rig::new(Some(strategy), LARGE_PAGES);
        // Every 32nd chunk stays cold.
        for chunk in (0..LARGE_PAGES as u64 / 64).filter(|chunk| chunk % 32 != 7) {
            rig.ram_lock().lock().force_transition(chunk);
        }
        for round in [0, 1, 0, 0, 2, 0] {
            // The long run crosses the border of two stripes.
            let is_written = |page: &usize| page % 100 == round || (8100..8300).contains(page);
            let written: Vec<_> = (0..LARGE_PAGES).filter(is_written).collect();
            // Ascending writes would make whole cold chunks dirty.
            rig.write_all(written.iter().rev().copied());
            assert_eq!(checkpoint(&mut rig), written, "{strategy:?}");
            assert_eq!(checkpoint(&mut rig), Vec::<usize>::new(), "{strategy:?}");
        }
        assert_eq!(rig.missed(), Vec::<usize>::new(), "{strategy:?}");
    }
}
