//! Measures the CPU time that the tracker needs for each written page: the fault, the collection and the copy.

use std::hint::black_box;

use kemari_engine::guest::dirty::{PageTables, Strategy, Tracker};
use kemari_engine::limits::PAGE_BYTES;
use kemari_engine::support::page_set::PageSet;
use kemari_engine::sys::memory::{MemoryFile, SharedMapping};
use kemari_engine::sys::pagemap::{Pagemap, Rearm, Region};
use kemari_engine::sys::userfault::{Mode, Userfault};
use serde_json::json;

use super::{GIB_PAGES, Outcome, cpu_time};

/// Unmeasured checkpoints, in which the tracker adapts to the pattern.
const WARM_UP: usize = 256;
const MEASURED: usize = 32;
/// The pages of a full epoch with the default `epoch_mib`.
const EPOCH_PAGES: usize = 4096;

#[derive(Clone, Copy)]
struct Pattern {
    is_sweep: bool,
    pool_pages: usize,
    /// Writes per checkpoint.
    writes: usize,
}

struct Writer {
    file: MemoryFile,
    ram: SharedMapping,
    staging: Vec<[u8; PAGE_BYTES]>,
    random: fastrand::Rng,
}

/// Measures every pattern once for each line of standard input.
pub fn run(gib: usize) -> Outcome<()> {
    let pages = gib * GIB_PAGES;
    let dense_pages = pages.min(2 * GIB_PAGES);
    let mut writer = Writer::new(pages)?;
    for line in std::io::stdin().lines() {
        line?;
        let mut round = serde_json::Map::new();
        for (name, is_sweep, pool_pages, writes) in [
            ("dense random", false, dense_pages, 2000),
            ("sparse random", false, pages, 100 * gib),
            ("sweep", true, pages / 2, 2000),
        ] {
            let pattern = Pattern {
                is_sweep,
                pool_pages,
                writes,
            };
            // The limit always uses full epochs. A scan of much memory for few pages would make it easy to reach.
            let full = Pattern {
                is_sweep,
                pool_pages: dense_pages,
                writes: EPOCH_PAGES,
            };
            let times = json!({
                "limit_us": writer.limit_us(full)?,
                "tcg_us": writer.tracked_us(pattern, Strategy::Scan)?,
                "kvm_us": writer.tracked_us(pattern, Strategy::ScanAndCompare)?,
            });
            round.insert(name.to_owned(), times);
        }
        println!("{}", json!(round));
    }
    Ok(())
}

impl Writer {
    fn new(pages: usize) -> Outcome<Self> {
        let file = MemoryFile::create("tracked", pages * PAGE_BYTES)?;
        Ok(Self {
            ram: SharedMapping::new(&file)?,
            file,
            staging: vec![[1; PAGE_BYTES]; EPOCH_PAGES],
            random: fastrand::Rng::with_seed(1),
        })
    }

    /// Allocates and maps the pool, so that each measurement starts with the same page tables.
    fn populate(&mut self, pattern: Pattern) {
        for page in 0..pattern.pool_pages {
            self.ram.copy_in(page * PAGE_BYTES, &[1]);
        }
    }

    fn tracked_us(&mut self, pattern: Pattern, strategy: Strategy) -> Outcome<f64> {
        self.populate(pattern);
        let userfaults = [Userfault::open_own()?, Userfault::open_own()?];
        let tables = PageTables::attach(std::process::id(), userfaults, &self.file, strategy)?;
        let mut tracker = Tracker::PageTables(tables);
        tracker.rearm_all()?;
        let mut found = PageSet::new(self.ram.bytes() / PAGE_BYTES);
        self.per_write_us(pattern, WARM_UP, |Self { ram, staging, .. }, written| {
            found.clear();
            tracker.begin_pause();
            tracker.collect(&mut found, &mut || ())?;
            for (slot, page) in found.runs().flatten().enumerate() {
                tracker.capture(ram, page * PAGE_BYTES, &mut staging[slot % EPOCH_PAGES]);
            }
            tracker.end_pause();
            match written.iter().find(|&&page| !found.contains(page)) {
                Some(page) => Err(format!("{strategy:?} missed a write to page {page}").into()),
                None => Ok(()),
            }
        })
    }

    /// The kernel's limit: an asynchronous fault, a scan of the written range that also protects it, and a copy.
    fn limit_us(&mut self, pattern: Pattern) -> Outcome<f64> {
        self.populate(pattern);
        let (base, bytes) = (self.ram.address(), (pattern.pool_pages * PAGE_BYTES) as u64);
        let userfault = Userfault::negotiate(Userfault::open_own()?, Mode::Async)?;
        userfault.register(base, bytes)?;
        userfault.protect(base, bytes)?;
        let pagemap = Pagemap::open(std::process::id())?;
        let mut regions = [Region::default(); 512];
        self.per_write_us(pattern, 1, |Self { ram, staging, .. }, written| {
            let addresses = written.iter().map(|page| base + (page * PAGE_BYTES) as u64);
            let mut start = addresses.clone().min().unwrap_or(base);
            let end = addresses.max().unwrap_or(base) + PAGE_BYTES as u64;
            while start < end {
                (_, start) = pagemap.scan(start, end, Rearm::Atomically, &mut regions)?;
            }
            for (page, into) in written.iter().zip(staging) {
                ram.copy_out(page * PAGE_BYTES, into);
            }
            Ok(())
        })
    }

    /// Alternates the writes with `checkpoint`. Returns the CPU time of all threads, which include the fault handler.
    fn per_write_us(
        &mut self,
        pattern: Pattern,
        warm_up: usize,
        mut checkpoint: impl FnMut(&mut Self, &[usize]) -> Outcome<()>,
    ) -> Outcome<f64> {
        let mut written = vec![0; pattern.writes];
        let mut begin = cpu_time()?;
        for number in 0..warm_up + MEASURED {
            if number == warm_up {
                begin = cpu_time()?;
            }
            for (index, page) in written.iter_mut().enumerate() {
                *page = if pattern.is_sweep {
                    (number * pattern.writes + index) % pattern.pool_pages
                } else {
                    self.random.usize(..pattern.pool_pages)
                };
                let offset = *page * PAGE_BYTES + self.random.usize(..PAGE_BYTES / 8) * 8;
                self.ram.copy_in(offset, &self.random.u64(..).to_le_bytes());
            }
            checkpoint(self, &written)?;
            black_box(&self.staging);
        }
        let writes = u32::try_from(MEASURED * pattern.writes)?;
        Ok((cpu_time()?.saturating_sub(begin) / writes).as_secs_f64() * 1e6)
    }
}
