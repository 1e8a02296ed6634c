//! Contract tests for the trackers that need no KVM. They track this process's memory, which uses the same kernel code as tracking QEMU.

mod ram_lock;
mod shared;
mod working_set;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use proptest::prelude::*;

use super::hotness::REGION_PAGES;
use super::ram_lock::{Cooled, RamLock};
use super::strategy::Strategy;
use super::tracked_ram::HookPoint;
use super::working_set::IDLE_CHECKPOINTS;
use super::*;
use crate::limits::PAGE_BYTES;
use crate::sys::memory::{MemoryFile, SharedMapping};
use crate::sys::userfault::Userfault;

/// Spans several page tables and ends in a partial chunk.
const PAGES: usize = 3000;

/// An action to inject at a given point in the tracker.
#[derive(Default)]
pub(super) struct TestHook(Option<(HookPoint, Act)>);

type Act = Box<dyn Fn(&Range<usize>) + Send + Sync>;

impl TestHook {
    fn at(point: HookPoint, act: impl Fn(&Range<usize>) + Send + Sync + 'static) -> Self {
        Self(Some((point, Box::new(act))))
    }

    pub(super) fn run(&self, point: HookPoint, pages: &Range<usize>) {
        if let Self(Some((when, act))) = self
            && *when == point
        {
            act(pages);
        }
    }
}

impl std::fmt::Debug for TestHook {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("TestHook")
    }
}

/// Guest RAM, its tracker, and a replica built from the captured pages.
struct Rig {
    name: String,
    /// Where the guest writes.
    guest: Arc<SharedMapping>,
    /// Where the engine reads.
    engine: SharedMapping,
    tracker: Tracker,
    replica: Vec<u8>,
}

impl Rig {
    /// Uses the compare tracker if there is no `strategy`.
    fn new(strategy: Option<Strategy>, pages: usize) -> Self {
        let mut rig = Self::untouched(strategy, pages);
        let mut all = PageSet::new(pages);
        all.fill();
        rig.capture(&all);
        rig
    }

    /// Like [`Rig::new`], without the initial capture, which allocates all RAM.
    fn untouched(strategy: Option<Strategy>, pages: usize) -> Self {
        let file = MemoryFile::create("tracked", pages * PAGE_BYTES).expect("memfd");
        // This must be the file's only mapping when the tracker attaches.
        let guest = Arc::new(SharedMapping::new(&file).expect("map"));
        let attach = |strategy| {
            let open = || Userfault::open_own().expect("userfaultfd");
            let pair = [open(), open()];
            let tracker = PageTables::attach(std::process::id(), pair, &file, strategy);
            let tracker = tracker.expect("attach");
            tracker.ram_lock().lock().fix_costs();
            Tracker::PageTables(tracker)
        };
        let tracker = match strategy {
            Some(strategy) => attach(strategy),
            None => Tracker::Compare(Compare::new(&file).expect("memory")),
        };
        let mut rig = Self {
            name: format!("{strategy:?}"),
            guest,
            engine: SharedMapping::new(&file).expect("map"),
            tracker,
            replica: vec![0; pages * PAGE_BYTES],
        };
        rig.tracker.rearm_all().expect("arm");
        rig
    }

    fn each(test: impl Fn(Self)) {
        for strategy in Strategy::supported().map(Some).chain([None]) {
            test(Self::new(strategy, PAGES));
        }
    }

    /// Runs `test` with each strategy that has hot chunks. Skips it on Linux before 6.7.
    fn each_scanning(pages: usize, test: impl Fn(Self, Strategy)) {
        if !choice::is_supported(choice::Kind::PageTables) {
            return crate::skip::skip("needs PAGEMAP_SCAN (Linux 6.7)");
        }
        for strategy in [Strategy::Scan, Strategy::ScanAndCompare] {
            test(Self::new(Some(strategy), pages), strategy);
        }
    }

    fn counts(&self) -> Counts {
        self.tracker.counts().expect("page-table tracker")
    }

    /// Like [`Rig::collect`], within a checkpoint pause.
    fn checkpoint(&mut self) -> Vec<usize> {
        self.tracker.begin_pause();
        let pages = self.collect();
        self.tracker.end_pause();
        pages
    }

    fn write(&self, page: usize) {
        let offset = page * PAGE_BYTES + 8 * (page % 512);
        let mut value = [0; 8];
        self.engine.copy_out(offset, &mut value);
        self.guest.store(offset, u64::from_ne_bytes(value) + 1);
    }

    fn write_all(&self, pages: impl IntoIterator<Item = usize>) {
        for page in pages {
            self.write(page);
        }
        if let Some(tracker) = self.page_tables() {
            // The handler heats a region after it has resolved the fault.
            tracker.ram_lock().handle_faults();
        }
    }

    /// Collects the dirty pages, copies them to the replica and returns their numbers.
    fn collect(&mut self) -> Vec<usize> {
        let mut pages = PageSet::new(self.engine.bytes() / PAGE_BYTES);
        self.tracker
            .collect(&mut pages, &mut || ())
            .expect("collect");
        self.capture(&pages);
        pages.runs().flatten().collect()
    }

    fn capture(&mut self, pages: &PageSet) {
        for run in pages.runs() {
            let (start, end) = (run.start * PAGE_BYTES, run.end * PAGE_BYTES);
            let into = &mut self.replica[start..end];
            self.tracker.capture(&self.engine, start, into);
        }
    }

    /// Returns the pages in which the replica differs from guest RAM.
    fn missed(&self) -> Vec<usize> {
        let pages = self.replica.chunks(PAGE_BYTES).enumerate();
        pages
            .filter(|(page, content)| self.engine.differs(page * PAGE_BYTES, content))
            .map(|(page, _)| page)
            .collect()
    }

    fn page_tables(&self) -> Option<&PageTables> {
        match &self.tracker {
            Tracker::PageTables(tracker) => Some(tracker),
            Tracker::KvmLog(_) | Tracker::Compare(_) => None,
        }
    }

    fn ram_lock(&self) -> Arc<RamLock> {
        Arc::clone(self.page_tables().expect("page-table tracker").ram_lock())
    }

    /// Writes to `pages` often enough to make their chunks hot or to add them to the working set.
    fn mark_hot(&mut self, pages: &[usize]) {
        for _ in 0..8 {
            self.write_all(pages.iter().copied());
            self.checkpoint();
        }
        if let Some(counts) = self.tracker.counts() {
            assert!(examined(counts) > 0, "{}", self.name);
        }
    }
}

#[test]
fn dirty_pages_are_reported_exactly_once() {
    Rig::each(|mut rig| {
        let name = rig.name.clone();
        assert_eq!(rig.collect(), Vec::<usize>::new(), "{name}");
        // Cold at first, hot later.
        for _ in 0..10 {
            let written = [0, 1, 7, 63, 64, 1500, 2999];
            rig.write_all(written.iter().copied());
            assert_eq!(rig.collect(), written, "{name}");
            assert_eq!(rig.collect(), Vec::<usize>::new(), "{name}");
            rig.write(7);
            assert_eq!(rig.collect(), [7], "{name}");
        }
        assert_eq!(rig.missed(), Vec::<usize>::new(), "{name}");
    });
}

#[test]
fn counting_scan_loses_no_page() {
    Rig::each(|mut rig| {
        rig.mark_hot(&[5, 6]);
        rig.write_all([5, 2000]);
        let mut pages = PageSet::new(PAGES);
        let mut proceed = || ControlFlow::Continue(());
        let scan = rig.tracker.scan(&mut pages, Purpose::Count, &mut proceed);
        assert!(scan.expect("scan").is_continue());
        assert_eq!(pages.runs().flatten().collect::<Vec<_>>(), [5, 2000]);
        rig.capture(&pages);
        rig.write(6);
        // A counted page may have stayed writable, and is then reported again.
        let mut reported = rig.collect();
        reported.retain(|page| ![5, 2000].contains(page));
        assert_eq!(reported, [6], "{}", rig.name);
        rig.write_all([5, 2000]);
        assert_eq!(rig.collect(), [5, 2000], "{}", rig.name);
        assert_eq!(rig.missed(), Vec::<usize>::new(), "{}", rig.name);
    });
}

#[test]
fn changed_pages_are_reported_among_pages_rewritten_with_the_same_data() {
    Rig::each(|mut rig| {
        // The chunks turn hot during the first rounds.
        for round in 0..10 {
            let changed: Vec<usize> = (1..256).step_by(2).collect();
            for &page in &changed {
                rig.guest.store((page - 1) * PAGE_BYTES, 0);
                rig.write(page);
            }
            let mut reported = rig.collect();
            reported.retain(|page| page % 2 == 1 || *page >= 256);
            assert_eq!(reported, changed, "{}, round {round}", rig.name);
            assert_eq!(rig.missed(), Vec::<usize>::new(), "{}", rig.name);
        }
    });
}

#[test]
fn dirty_pages_beyond_one_scan_buffer_are_reported() {
    Rig::each(|mut rig| {
        let written: Vec<usize> = (0..PAGES).step_by(2).collect();
        for round in 0..3 {
            rig.write_all(written.iter().copied());
            assert_eq!(rig.collect(), written, "{} {round}", rig.name);
        }
        rig.write_all(0..PAGES);
        assert_eq!(
            rig.collect(),
            (0..PAGES).collect::<Vec<_>>(),
            "{}",
            rig.name
        );
    });
}

#[test]
fn dirty_page_survives_the_loss_of_its_page_table_entry() {
    Rig::each(|mut rig| {
        rig.mark_hot(&[5]);
        for page in [5, 6, 2000] {
            rig.write(page);
        }
        rig.guest.forget_entries(0, PAGES * PAGE_BYTES);
        let name = rig.name.clone();
        let seen = rig.collect();
        assert!(
            [5, 6, 2000].iter().all(|page| seen.contains(page)),
            "{name}: {seen:?}"
        );
        // Clean pages must still be tracked.
        for page in [7, 2001] {
            rig.write(page);
        }
        let seen = rig.collect();
        assert!(
            [7, 2001].iter().all(|page| seen.contains(page)),
            "{name}: {seen:?}"
        );
    });
}

#[test]
fn reads_do_not_dirty_pages() {
    Rig::each(|mut rig| {
        let mut page = [0; PAGE_BYTES];
        (0..PAGES).for_each(|number| rig.guest.copy_out(number * PAGE_BYTES, &mut page));
        assert_eq!(rig.collect(), Vec::<usize>::new(), "{}", rig.name);
        assert_eq!(rig.tracker.counts().map_or(0, examined), 0);
    });
}

#[test]
fn writes_during_a_transition_are_detected() {
    Rig::each_scanning(PAGES, |mut rig, name| {
        let (guest, count) = (Arc::clone(&rig.guest), AtomicUsize::new(0));
        let hook = TestHook::at(HookPoint::Transition, move |pages| {
            let count = count.fetch_add(1, Ordering::Relaxed);
            // Skip some points, so that no write hides the loss of another.
            if next(&mut (count as u64 + 1)).is_multiple_of(3) {
                let page = pages.start + count % pages.len();
                guest.store(page * PAGE_BYTES, count as u64 + 1);
            }
        });
        let mut random = 1;
        rig.ram_lock().lock().set_hook(hook);
        for round in 0..400 {
            // Use few chunks, so that some change in both directions between two collections.
            rig.ram_lock()
                .lock()
                .force_transition(next(&mut random) % 3);
            if round % 2 == 0 {
                rig.collect();
                assert_eq!(rig.missed(), Vec::<usize>::new(), "{name:?}, round {round}");
            }
        }
    });
}

#[test]
fn chunk_that_turns_cold_keeps_its_dirty_pages() {
    Rig::each_scanning(PAGES, |mut rig, name| {
        rig.ram_lock().lock().force_transition(1);
        rig.write_all([70, 100]);
        rig.ram_lock().lock().force_transition(1);
        assert_eq!(rig.counts().hot_pages, 0, "{name:?}");
        assert_eq!(rig.collect(), [70, 100], "{name:?}");
    });
}

#[test]
fn sequential_writer_heats_at_most_its_first_region() {
    let pages = 32 * REGION_PAGES;
    Rig::each_scanning(pages, |mut rig, name| {
        // The writer enters the second region at its full speed.
        rig.write_all(REGION_PAGES - 4..pages);
        let counts = rig.counts();
        assert!(counts.hot_pages <= REGION_PAGES, "{name:?}: {counts:?}");
        assert!(
            counts.waiting_faults < pages as u64 / 50,
            "{name:?}: {counts:?}"
        );
        rig.collect();
        assert_eq!(rig.missed(), Vec::<usize>::new(), "{name:?}");
    });
}

#[test]
fn rearm_discards_earlier_writes() {
    Rig::each(|mut rig| {
        rig.mark_hot(&[100]);
        rig.write_all((90..110).chain(2000..2010));
        rig.tracker.rearm_all().expect("arm");
        let mut all = PageSet::new(PAGES);
        all.fill();
        rig.capture(&all);
        assert_eq!(rig.collect(), Vec::<usize>::new(), "{}", rig.name);
        for page in [100, 2000] {
            rig.write(page);
        }
        assert_eq!(rig.collect(), [100, 2000], "{}", rig.name);
    });
}

#[test]
fn collection_cost_scales_with_the_working_set() {
    let pages = 1 << 15;
    Rig::each_scanning(pages, |mut rig, _| {
        let name = rig.name.clone();
        let hot_pages = |rig: &Rig| rig.counts().hot_pages;
        let busy: Vec<usize> = (0..5).map(|index| index * 6500).collect();
        let busy_pages = busy.len() * REGION_PAGES;
        rig.mark_hot(&busy);
        assert!(hot_pages(&rig) <= busy_pages, "{name}: {}", hot_pages(&rig));
        // After one write to every page, the cost must return to its earlier level.
        rig.write_all((0..pages).rev());
        rig.collect();
        assert_eq!(hot_pages(&rig), pages, "{name}");
        let started = Instant::now();
        while hot_pages(&rig) > busy_pages {
            assert!(
                started.elapsed() < Duration::from_secs(90),
                "{name}: {} hot",
                hot_pages(&rig)
            );
            rig.write_all(busy.iter().copied());
            assert_eq!(rig.checkpoint(), busy, "{name}");
        }
        assert_eq!(rig.missed(), Vec::<usize>::new(), "{name}");
    });
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, cases: 4, ..ProptestConfig::default() })]
    /// With concurrent writers, the replica equals guest RAM after the writers stop and a final collection runs.
    #[test]
    fn no_page_is_lost_under_writing_threads(seed in any::<u64>(), stops in 1..4usize) {
        Rig::each(|mut rig| {
            let mut random = seed | 1;
            for stop in 0..stops {
                let running = AtomicBool::new(true);
                let (guest, replica) = (&*rig.guest, &mut rig.replica);
                let (tracker, engine) = (&mut rig.tracker, &rig.engine);
                thread::scope(|scope| {
                    for vcpu in 0..3u64 {
                        let (mut random, running) = (random ^ vcpu.wrapping_mul(0x9E37_79B9), &running);
                        scope.spawn(move || {
                            while running.load(Ordering::Relaxed) {
                                write_somewhere(guest, &mut random);
                            }
                        });
                    }
                    for _ in 0..20 {
                        // Age the working set, so that evictions race with the writers.
                        for _ in 0..next(&mut random) % (2 * IDLE_CHECKPOINTS) {
                            tracker.begin_pause();
                            tracker.end_pause();
                        }
                        let mut pages = PageSet::new(PAGES);
                        tracker.collect(&mut pages, &mut || ()).expect("collect");
                        capture(tracker, engine, replica, &pages);
                        if let Tracker::PageTables(tracker) = tracker {
                            // Force transitions to race with the writers.
                            (0..8).for_each(|_| tracker.ram_lock().lock().force_transition(next(&mut random)));
                        }
                    }
                    running.store(false, Ordering::Relaxed);
                });
                rig.collect();
                assert_eq!(rig.missed(), Vec::<usize>::new(), "{} at stop {stop}, seed {seed}", rig.name);
            }
        });
    }
}

/// The number of pages that the next collection scans or compares.
fn examined(counts: Counts) -> usize {
    counts.hot_pages + counts.compared_pages
}

fn capture(tracker: &mut Tracker, engine: &SharedMapping, replica: &mut [u8], pages: &PageSet) {
    for run in pages.runs() {
        let (start, end) = (run.start * PAGE_BYTES, run.end * PAGE_BYTES);
        tracker.capture(engine, start, &mut replica[start..end]);
    }
}

/// Writes mostly to two small regions. Some writes restore a previous value.
fn write_somewhere(guest: &SharedMapping, random: &mut u64) {
    let number = next(random);
    let page = match number % 4 {
        0 => number >> 8,
        1 => (number >> 8) % 40,
        _ => 1000 + (number >> 8) % 200,
    };
    let page = usize::try_from(page % PAGES as u64).expect("small");
    guest.store(page * PAGE_BYTES + 8 * (page % 512), (number >> 40) % 3);
}

/// xorshift64*.
fn next(random: &mut u64) -> u64 {
    *random ^= *random >> 12;
    *random ^= *random << 25;
    *random ^= *random >> 27;
    random.wrapping_mul(0x2545_F491_4F6C_DD1D)
}
