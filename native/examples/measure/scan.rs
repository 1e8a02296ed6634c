//! Measures the dirty-page scan of a large, mostly idle guest. It scans this process's memory, which uses the same kernel
//! code as a scan of QEMU.

use std::time::Instant;

use kemari_engine::guest::dirty::{PageTables, Strategy, Tracker};
use kemari_engine::limits::PAGE_BYTES;
use kemari_engine::support::page_set::PageSet;
use kemari_engine::sys::memory::{MemoryFile, SharedMapping};
use kemari_engine::sys::userfault::Userfault;

use super::{Outcome, Times};

/// Unmeasured scans at the start of a round, which let idle memory turn cold.
const WARM_UP: usize = 20;
/// Adjacent dirty pages per cluster. The clusters are spread evenly across RAM.
const CLUSTER_PAGES: usize = 8;

pub struct Scan {
    // Must be dropped before `ram`.
    tracker: Tracker,
    ram: SharedMapping,
    hot: Vec<usize>,
    found: PageSet,
    /// The last value written. It never repeats, because the tracker guarantees only changed pages.
    stamp: u64,
}

impl Scan {
    pub fn begin(gib: usize, hot: usize) -> Outcome<Self> {
        let bytes = gib << 30;
        let pages = bytes / PAGE_BYTES;
        let file = MemoryFile::create("scanned", bytes)?;
        let ram = SharedMapping::new(&file)?;
        let userfaults = [Userfault::open_own()?, Userfault::open_own()?];
        let strategy = Strategy::supported().next();
        let strategy = strategy.ok_or("this kernel cannot track dirty pages")?;
        let tables = PageTables::attach(std::process::id(), userfaults, &file, strategy)?;
        let mut tracker = Tracker::PageTables(tables);
        tracker.rearm_all()?;
        let clusters = hot.div_ceil(CLUSTER_PAGES).max(1);
        let hot = (0..hot)
            .map(|number| number / CLUSTER_PAGES * (pages / clusters) + number % CLUSTER_PAGES)
            .collect();
        Ok(Self {
            tracker,
            ram,
            hot,
            found: PageSet::new(pages),
            stamp: 0,
        })
    }

    /// One round of `scans` scans for each line of standard input.
    pub fn run(mut self, scans: usize) -> Outcome<()> {
        for line in std::io::stdin().lines() {
            line?;
            self.round(scans)?.print();
        }
        Ok(())
    }

    /// Times `scans` scans. Fails if a scan misses dirty pages.
    fn round(&mut self, scans: usize) -> Outcome<Times> {
        let mut times_us = Vec::with_capacity(scans);
        for number in 0..scans + WARM_UP {
            self.stamp += 1;
            for &page in &self.hot {
                self.ram
                    .copy_in(page * PAGE_BYTES, &self.stamp.to_le_bytes());
            }
            self.found.clear();
            let begin = Instant::now();
            self.tracker.collect(&mut self.found, &mut || ())?;
            let time = begin.elapsed();
            for page in self.found.runs().flatten() {
                (self.tracker).capture(&self.ram, page * PAGE_BYTES, &mut [0; PAGE_BYTES]);
            }
            if self.found.count() < self.hot.len() {
                return Err(format!(
                    "dirtied {} pages, but the scan found only {}",
                    self.hot.len(),
                    self.found.count()
                )
                .into());
            }
            if number >= WARM_UP {
                times_us.push(u64::try_from(time.as_micros())?);
            }
        }
        Ok(Times {
            whole_us: times_us,
            ..Times::default()
        })
    }
}
