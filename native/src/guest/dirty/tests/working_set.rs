//! Tests of the strategies that leave frequently written pages unprotected.

use super::*;
use crate::guest::dirty::working_set::capacity;

const NONE: [usize; 0] = [];

fn each_comparing(pages: usize, test: impl Fn(Rig)) {
    let strategies: Vec<_> = Strategy::supported().filter(|it| it.compares()).collect();
    assert!(!strategies.is_empty(), "the kernel supports no tracker");
    for strategy in strategies {
        test(Rig::new(Some(strategy), pages));
    }
}

/// Lets every member become idle, without a collection.
fn age(rig: &mut Rig) {
    for _ in 0..IDLE_CHECKPOINTS {
        rig.tracker.begin_pause();
        rig.tracker.end_pause();
    }
}

#[test]
fn steady_load_needs_no_write_protect_calls() {
    each_comparing(PAGES, |mut rig| {
        let busy: Vec<usize> = (0..PAGES).step_by(29).collect();
        rig.mark_hot(&busy);
        // The members need no scan, so their regions turn cold. That protects each member once more.
        let started = Instant::now();
        while rig.counts().hot_pages > 0 {
            assert!(started.elapsed() < Duration::from_secs(90), "{}", rig.name);
            rig.mark_hot(&busy);
        }
        rig.mark_hot(&busy);
        let before = rig.counts().protect_calls;
        for round in 0..200 {
            // Each page changes in every fourth epoch, and each epoch has a scan before its checkpoint.
            let written: Vec<usize> = busy.iter().copied().skip(round % 4).step_by(4).collect();
            rig.write_all(written.iter().copied());
            let mut found = PageSet::new(PAGES);
            (rig.tracker.collect(&mut found, &mut || ())).expect("collect");
            assert_eq!(found.count(), written.len(), "{}", rig.name);
            rig.write_all(written.iter().copied());
            assert_eq!(rig.checkpoint(), written, "{}", rig.name);
        }
        assert_eq!(rig.counts().protect_calls, before, "{}", rig.name);
        assert_eq!(rig.missed(), NONE, "{}", rig.name);
    });
}

#[test]
fn examined_pages_do_not_depend_on_ram_size() {
    for strategy in Strategy::supported() {
        let [small, large] = [128, 1024].map(|mib| {
            let pages = (mib << 20) / PAGE_BYTES;
            let mut rig = Rig::untouched(Some(strategy), pages);
            let busy: Vec<usize> = (0..pages).step_by(pages / 64).collect();
            rig.mark_hot(&busy);
            rig.counts()
        });
        assert_eq!(examined(small), examined(large), "{strategy:?}");
        assert!(large.compared_pages <= 64, "{strategy:?}: {large:?}");
    }
}

#[test]
fn only_writes_to_protected_pages_count_as_faults() {
    for strategy in Strategy::supported() {
        let mut rig = Rig::new(Some(strategy), PAGES);
        let counts = [(); 4].map(|()| {
            rig.write_all([0, 1000, 2000]);
            rig.checkpoint();
            let faults = rig.tracker.take_write_faults();
            assert!(!faults.each.is_zero(), "{strategy:?}");
            faults.count
        });
        let later = if strategy.compares() { 0 } else { 3 };
        assert_eq!(counts, [3, 3, later, later], "{strategy:?}");
    }
}

#[test]
fn pages_written_once_do_not_join() {
    each_comparing(PAGES, |mut rig| {
        for _ in 0..2 {
            rig.write_all(0..PAGES);
            assert_eq!(rig.checkpoint().len(), PAGES, "{}", rig.name);
            assert_eq!(rig.counts().compared_pages, 0, "{}", rig.name);
            age(&mut rig);
            age(&mut rig);
        }
    });
}

#[test]
fn idle_members_are_protected_again() {
    each_comparing(PAGES, |mut rig| {
        rig.mark_hot(&[5, 6, 7, 2000]);
        assert_eq!(rig.counts().compared_pages, 4, "{}", rig.name);
        for _ in 0..IDLE_CHECKPOINTS {
            rig.write(6);
            assert_eq!(rig.checkpoint(), [6], "{}", rig.name);
        }
        assert_eq!(rig.counts().compared_pages, 1, "{}", rig.name);
        rig.write_all([5, 7, 2000]);
        assert_eq!(rig.checkpoint(), [5, 7, 2000], "{}", rig.name);
    });
}

#[test]
fn write_during_an_eviction_is_detected() {
    each_comparing(PAGES, |mut rig| {
        rig.mark_hot(&[5]);
        age(&mut rig);
        let guest = Arc::clone(&rig.guest);
        let write = move |pages: &Range<usize>| guest.store(pages.start * PAGE_BYTES, 77);
        (rig.ram_lock().lock()).set_hook(TestHook::at(HookPoint::Eviction, write));
        assert_eq!(rig.collect(), [5], "{}", rig.name);
        assert_eq!(rig.missed(), NONE, "{}", rig.name);
    });
}

#[test]
fn member_reverted_after_a_capture_is_reported() {
    each_comparing(PAGES, |mut rig| {
        rig.mark_hot(&[5]);
        // An initial sync captures pages while the guest runs, without a collection in between.
        let mut page = PageSet::new(PAGES);
        page.insert(5..6);
        rig.guest.store(5 * PAGE_BYTES, 1);
        rig.capture(&page);
        rig.guest.store(5 * PAGE_BYTES, 0);
        assert_eq!(rig.collect(), [5], "{}", rig.name);
        assert_eq!(rig.missed(), NONE, "{}", rig.name);
    });
}

#[test]
fn pages_beyond_the_capacity_stay_protected() {
    let capacity = usize::from(capacity(PAGES));
    let pages = capacity + 500;
    each_comparing(pages, |mut rig| {
        for _ in 0..4 {
            rig.write_all(0..pages);
            assert_eq!(rig.checkpoint().len(), pages, "{}", rig.name);
        }
        assert_eq!(rig.counts().compared_pages, capacity, "{}", rig.name);
        age(&mut rig);
        assert_eq!(rig.collect(), NONE, "{}", rig.name);
        // The evictions have freed the slots.
        rig.mark_hot(&[pages - 1]);
        assert_eq!(rig.counts().compared_pages, 1, "{}", rig.name);
        assert_eq!(rig.missed(), NONE, "{}", rig.name);
    });
}

#[test]
fn capacity_follows_ram_within_its_bounds() {
    let mib = |ram_mib: usize| usize::from(capacity(ram_mib << 8)) >> 8;
    assert_eq!([256, 4096, 8192, 1 << 20].map(mib), [16, 16, 32, 128]);
}

#[test]
fn counting_scan_protects_no_page_of_a_small_epoch() {
    each_comparing(PAGES, |mut rig| {
        let written: Vec<usize> = (0..PAGES).step_by(67).collect();
        rig.write_all(written.iter().copied());
        let before = rig.counts().protect_calls;
        let mut found = PageSet::new(PAGES);
        let mut proceed = || ControlFlow::Continue(());
        let scan = rig.tracker.scan(&mut found, Purpose::Count, &mut proceed);
        assert!(scan.expect("scan").is_continue());
        assert_eq!(found.count(), written.len(), "{}", rig.name);
        assert_eq!(rig.counts().protect_calls, before, "{}", rig.name);
        assert_eq!(rig.checkpoint(), written, "{}", rig.name);
        assert_eq!(rig.missed(), NONE, "{}", rig.name);
    });
}

#[test]
fn pages_of_a_large_pool_do_not_join_when_they_repeat_later() {
    each_comparing(4096, |mut rig| {
        for round in 0..12 {
            rig.write_all((round % 4..4096).step_by(4));
            rig.checkpoint();
            assert_eq!(rig.counts().compared_pages, 0, "{}", rig.name);
        }
        assert_eq!(rig.missed(), NONE, "{}", rig.name);
    });
}
