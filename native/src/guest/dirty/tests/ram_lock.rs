//! Concurrency tests for the collecting thread and the fault handler.

use std::sync::Mutex;
use std::sync::mpsc::channel;

use super::*;
use crate::sys::pagemap::{Pagemap, Rearm, Region};

/// Long enough for another thread to proceed if it is not blocked.
const LONG: Duration = Duration::from_millis(300);

fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let started = Instant::now();
    while !condition() {
        assert!(started.elapsed() < Duration::from_secs(90), "{what}");
        thread::sleep(Duration::from_millis(1));
    }
}

#[test]
fn page_captured_during_a_transition_is_not_lost() {
    const OFFSET: usize = 9 * PAGE_BYTES;
    Rig::each_scanning(PAGES, |mut rig, _| {
        let name = rig.name.clone();
        rig.write(9);
        let mut pending = PageSet::new(PAGES);
        rig.tracker
            .collect(&mut pending, &mut || ())
            .expect("collect");

        // The guest changes the page and reverts it while neither userfaultfd covers the chunk.
        let (written, is_written) = channel();
        let captured = Arc::new(AtomicBool::new(false));
        let (guest, is_captured) = (Arc::clone(&rig.guest), Arc::clone(&captured));
        let steps = AtomicUsize::new(0);
        let mut before = [0; 8];
        rig.engine.copy_out(OFFSET, &mut before);
        let before = u64::from_ne_bytes(before);
        let ram_lock = rig.ram_lock();
        ram_lock
            .lock()
            .set_hook(TestHook::at(HookPoint::Transition, move |_| {
                if steps.fetch_add(1, Ordering::Relaxed) > 0 {
                    return guest.store(OFFSET, before);
                }
                guest.store(OFFSET, before + 1);
                written.send(()).expect("receiver is alive");
                let since = Instant::now();
                while !is_captured.load(Ordering::Relaxed) && since.elapsed() < LONG {
                    thread::yield_now();
                }
            }));
        let changing = thread::spawn(move || ram_lock.lock().force_transition(0));
        is_written.recv().expect("a change");
        rig.capture(&pending);
        captured.store(true, Ordering::Relaxed);
        changing.join().expect("changed");

        rig.ram_lock().lock().set_hook(TestHook::default());
        rig.collect();
        assert_eq!(rig.missed(), Vec::<usize>::new(), "{name}");
    });
}

#[test]
fn no_transition_occurs_during_a_pause() {
    Rig::each_scanning(PAGES, |mut rig, _| {
        let name = rig.name.clone();
        let hot_pages = |rig: &Rig| rig.counts().hot_pages;
        // Write each page once, so that none joins the working set and keeps the chunk hot.
        rig.write_all((0..10).rev());
        rig.collect();
        let hot = hot_pages(&rig);
        assert!(hot > 0, "{name}");
        rig.tracker.begin_pause();
        // Run enough collections to make the chunk idle.
        for _ in 0..400 {
            assert_eq!(rig.collect(), Vec::<usize>::new(), "{name}");
        }
        assert_eq!(rig.ram_lock().cool(), Cooled::NotNow, "{name}");
        // Simulate a vCPU that has not stopped yet.
        rig.write_all((2000..2010).rev());
        assert_eq!(hot_pages(&rig), hot, "{name}");
        rig.tracker.end_pause();
        assert_eq!(rig.collect(), (2000..2010).collect::<Vec<_>>(), "{name}");
        // The handler may now heat the region of these writes. Only further collections cool it again.
        wait_until("cooling after the pause", || {
            assert_eq!(rig.collect(), Vec::<usize>::new(), "{name}");
            hot_pages(&rig) == 0
        });
        assert_eq!(rig.missed(), Vec::<usize>::new(), "{name}");
    });
}

#[test]
fn pending_faults_do_not_starve_the_collector() {
    const WRITERS: usize = 60;
    let mut rig = Rig::new(Some(Strategy::FaultsAndCompare), PAGES);
    let (begun, handled) = (AtomicUsize::new(0), Arc::new(AtomicUsize::new(0)));
    let collecting = Arc::new(AtomicBool::new(false));
    let (count, is_collecting) = (Arc::clone(&handled), Arc::clone(&collecting));
    let slowly = move |_: &Range<usize>| {
        count.fetch_add(1, Ordering::Relaxed);
        wait_until("a collection", || is_collecting.load(Ordering::Relaxed));
        thread::sleep(Duration::from_millis(2));
    };
    (rig.ram_lock().lock()).set_hook(TestHook::at(HookPoint::Fault, slowly));
    let written: Vec<usize> = (0..WRITERS).map(|writer| writer * 50).collect();
    let mut found = PageSet::new(PAGES);
    thread::scope(|scope| {
        for &page in &written {
            let (guest, begun) = (&*rig.guest, &begun);
            scope.spawn(move || {
                begun.fetch_add(1, Ordering::Relaxed);
                guest.store(page * PAGE_BYTES, 1);
            });
        }
        wait_until("the writers", || begun.load(Ordering::Relaxed) == WRITERS);
        wait_until("the first fault", || handled.load(Ordering::Relaxed) > 0);
        thread::sleep(LONG);
        collecting.store(true, Ordering::Relaxed);
        rig.tracker
            .collect(&mut found, &mut || ())
            .expect("collect");
        let handled = handled.load(Ordering::Relaxed);
        assert!(
            handled < WRITERS / 2,
            "{handled} faults were handled before the collection"
        );
    });
    rig.tracker
        .collect(&mut found, &mut || ())
        .expect("collect");
    assert_eq!(found.runs().flatten().collect::<Vec<_>>(), written);
}

#[test]
fn failure_unblocks_writers_and_allows_a_reset() {
    for strategy in Strategy::supported() {
        let mut rig = Rig::new(Some(strategy), PAGES);
        let name = rig.name.clone();
        rig.mark_hot(&[5, 1500]);
        // Make the kernel's registrations disagree with the tracker's state.
        rig.ram_lock().lock().corrupt_registration(2);
        let why = TrackerError::call("UFFDIO_REGISTER")(io::ErrorKind::OutOfMemory.into());
        rig.ram_lock().lock().fail(why);
        rig.write_all(0..PAGES);
        let mut pages = PageSet::new(PAGES);
        let failed = rig.tracker.collect(&mut pages, &mut || ());
        assert!(
            matches!(failed, Err(TrackerError::Call { step, .. }) if step == "UFFDIO_REGISTER")
        );
        let failed = rig.tracker.collect(&mut pages, &mut || ());
        assert!(matches!(failed, Err(TrackerError::Lost)), "{failed:?}");

        rig.tracker.rearm_all().expect("reset");
        pages.fill();
        rig.capture(&pages);
        assert_eq!(rig.collect(), Vec::<usize>::new(), "{name}");
        for _ in 0..10 {
            let written = [5, 6, 130, 190, 1500, 2999];
            rig.write_all(written);
            assert_eq!(rig.collect(), written, "{name}");
        }
        assert!(examined(rig.counts()) > 0);
        assert_eq!(rig.missed(), Vec::<usize>::new(), "{name}");
    }
}

/// A write-protecting scan would make KVM drop every second-level mapping in the scanned range.
#[test]
fn kvm_scan_is_read_only_and_only_dirty_ranges_are_protected() {
    Rig::each_scanning(PAGES, |mut rig, strategy| {
        let (name, only_reads) = (rig.name.clone(), strategy == Strategy::ScanAndCompare);
        rig.write_all((30..40).rev());
        rig.collect();
        let found = Arc::new(Mutex::new(Vec::new()));
        let pagemap = Pagemap::open(std::process::id()).expect("open pagemap");
        let (start, dirty) = (rig.guest.address(), Arc::clone(&found));
        let inspect = move |pages: &Range<usize>| {
            let address = |page: usize| start + (page * PAGE_BYTES) as u64;
            let mut regions = [Region::default(); 4];
            let scanned = pagemap.scan(
                address(pages.start),
                address(pages.end),
                Rearm::ByCaller,
                &mut regions,
            );
            let (count, _) = scanned.expect("a scan");
            let bytes: u64 = regions[..count].iter().map(|run| run.end - run.start).sum();
            let unprotected = usize::try_from(bytes).expect("small") / PAGE_BYTES;
            let expected = if only_reads { pages.len() } else { 0 };
            assert_eq!(unprotected, expected, "{strategy:?}: after the scan");
            dirty.lock().expect("no panic").extend(pages.clone());
        };
        (rig.ram_lock().lock()).set_hook(TestHook::at(HookPoint::Found, inspect));
        let written = [5, 6, 7, 20];
        rig.write_all(written);
        assert_eq!(rig.collect(), written, "{name}");
        assert_eq!(*found.lock().expect("no panic"), written, "{name}");
        assert_eq!(rig.collect(), Vec::<usize>::new(), "{name}: protected");
    });
}
