//! Measures the CPU time of a collection while a vCPU writes all over a large guest.

use std::io::{self, BufRead};
use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use kemari_engine::guest::dirty::{Counts, Handles, Library, Strategy, Tracker};
use kemari_engine::limits::{PAGE_BYTES, QMP_TIMEOUT};
use kemari_engine::support::page_set::PageSet;
use kemari_engine::sys::descriptor::packet_pair;
use kemari_engine::sys::memory::{MemoryFile, SharedMapping};
use kemari_engine::sys::userfault::Userfault;
use rustix::io::{FdFlags, fcntl_setfd};
use serde_json::{Value, json};

use super::vcpu::Vcpu;
use super::{GIB_PAGES, Outcome, cpu_time};

/// The guest's run time between two collections.
const EPOCH: Duration = Duration::from_millis(5);
const EPOCHS_PER_SECOND: usize = 200;
/// The tracker has adapted after this many rounds in which its hot memory did not grow.
const SETTLED_ROUNDS: usize = 2;
const WARM_UP_MAX: Duration = Duration::from_secs(30);
/// The vCPU writes to this many pages, which are spread evenly over RAM. The other pages need no memory.
const POOL_PAGES: usize = 2 * GIB_PAGES;
const PAGE_TABLE_ENTRY_BYTES: usize = 8;
/// Names the descriptors `SOCKET:FILE` of a process that has the preload library.
const INHERITED: &str = "KEMARI_MEASURE_DESCRIPTORS";

/// The source of a vCPU's dirty pages.
#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Source {
    PageTables,
    KvmLog,
}

struct Guest {
    tracker: Tracker,
    vcpu: Vcpu,
    ram: SharedMapping,
    found: PageSet,
    /// The size of KVM's dirty log, if the tracker reads it.
    bitmap_bytes: usize,
    writes_per_epoch: usize,
    random: fastrand::Rng,
}

/// Measures one round for each line of standard input.
pub fn run(source: Source, gib: usize, rate: usize, preload: &Path) -> Outcome<()> {
    let pages = gib * GIB_PAGES;
    let (file, library) = match source {
        Source::PageTables => (MemoryFile::create("tracked", pages * PAGE_BYTES)?, None),
        Source::KvmLog => with_library(pages, preload).map(|(file, it)| (file, Some(it)))?,
    };
    let mut vcpu = Vcpu::new(&file)?;
    let userfaults = [Userfault::open_own()?, Userfault::open_own()?];
    let handles = match library {
        Some(library) => Handles::KvmLog(userfaults, library),
        None => Handles::PageTables(userfaults, Strategy::ScanAndCompare),
    };
    let pool: Vec<usize> = (0..POOL_PAGES).map(|it| pool_page(it, pages)).collect();
    vcpu.write(&pool)?;
    let mut tracker = handles.attach(std::process::id(), &file)?;
    tracker.rearm_all()?;
    let ram = SharedMapping::new(&file)?;
    // The initial sync maps guest RAM for the engine.
    for page in pool {
        ram.copy_out(page * PAGE_BYTES, &mut [0; 8]);
    }
    let mut guest = Guest {
        tracker,
        vcpu,
        ram,
        found: PageSet::new(pages),
        bitmap_bytes: usize::from(source == Source::KvmLog) * pages / 8,
        writes_per_epoch: rate / EPOCHS_PER_SECOND,
        random: fastrand::Rng::with_seed(1),
    };
    guest.warm_up()?;
    for line in io::stdin().lock().lines() {
        line?;
        println!("{}", guest.round()?);
    }
    Ok(())
}

/// Returns the guest's RAM and the connection to the library. The first call executes this program again, with the library.
fn with_library(pages: usize, preload: &Path) -> Outcome<(MemoryFile, Library)> {
    if let Ok(text) = std::env::var(INHERITED) {
        let (socket, file) = text.split_once(':').ok_or("invalid descriptors")?;
        // SAFETY: the process has inherited both descriptors for this purpose.
        let [socket, file] =
            [socket.parse()?, file.parse()?].map(|it| unsafe { OwnedFd::from_raw_fd(it) });
        let file = MemoryFile::from_descriptor(file)?;
        return Ok((file, Library::connect(socket, QMP_TIMEOUT)?));
    }
    let file = MemoryFile::create("tracked", pages * PAGE_BYTES)?;
    let (ours, theirs) = packet_pair()?;
    // The library needs one of its other sockets to become active.
    let (unused, _) = packet_pair()?;
    let [file, ours, theirs, unused] = [file.as_fd(), ours.as_fd(), theirs.as_fd(), unused.as_fd()]
        .map(|it| fcntl_setfd(it, FdFlags::empty()).map(|()| it.as_raw_fd()));
    let file = file?;
    let error = Command::new(std::env::current_exe()?)
        .args(std::env::args_os().skip(1))
        .env("LD_PRELOAD", preload)
        .env("KEMARI_PRELOAD_SOCKET", unused?.to_string())
        .env("KEMARI_PRELOAD_DIRTY_LOG", format!("{}:{file}", theirs?))
        .env(INHERITED, format!("{}:{file}", ours?))
        .exec();
    Err(error.into())
}

/// The page of RAM that holds the page `number` of the pool.
fn pool_page(number: usize, pages: usize) -> usize {
    number * pages / POOL_PAGES
}

impl Guest {
    fn counts(&self) -> Counts {
        self.tracker.counts().expect("the tracker counts its work")
    }

    fn warm_up(&mut self) -> Outcome<()> {
        let began = Instant::now();
        let mut settled = 0;
        while settled < SETTLED_ROUNDS && began.elapsed() < WARM_UP_MAX {
            let before = self.counts().hot_pages;
            self.round()?;
            let has_grown = self.counts().hot_pages > before + before / 50;
            settled = if has_grown { 0 } else { settled + 1 };
        }
        Ok(())
    }

    fn round(&mut self) -> Outcome<Value> {
        let began = Instant::now();
        let before = self.counts();
        let mut times = Vec::new();
        let mut ran = Duration::ZERO;
        while began.elapsed() < Duration::from_secs(1) {
            let (written, time) = self.run_epoch()?;
            ran += time;
            times.push(self.checkpoint(&written)?);
        }
        times.sort_unstable();
        let after = self.counts();
        let each = |total: u64| total / times.len() as u64;
        let writes = u32::try_from(times.len() * self.writes_per_epoch)?;
        Ok(json!({
            "collect_us": times[times.len() / 2].as_secs_f64() * 1e6,
            "pages_per_second": f64::from(writes) / ran.as_secs_f64(),
            "hot_mib": (after.hot_pages * PAGE_BYTES) >> 20,
            "scanned_bytes": after.hot_pages * PAGE_TABLE_ENTRY_BYTES + self.bitmap_bytes,
            "waiting_faults": each(after.waiting_faults - before.waiting_faults),
            "protect_calls": each(after.protect_calls - before.protect_calls),
        }))
    }

    /// Returns the written pages and the run time. Slow faults lengthen the epoch.
    fn run_epoch(&mut self) -> Outcome<(Vec<usize>, Duration)> {
        let began = Instant::now();
        let pages = self.found.capacity();
        let written: Vec<usize> = (0..self.writes_per_epoch)
            .map(|_| pool_page(self.random.usize(..POOL_PAGES), pages))
            .collect();
        self.vcpu.write(&written)?;
        thread::sleep(EPOCH.saturating_sub(began.elapsed()));
        Ok((written, began.elapsed()))
    }

    /// Returns the CPU time of the collection in all threads, which include that of the library.
    fn checkpoint(&mut self, written: &[usize]) -> Outcome<Duration> {
        self.found.clear();
        self.tracker.begin_pause();
        let before = cpu_time()?;
        self.tracker.collect(&mut self.found, &mut || ())?;
        let time = cpu_time()?.saturating_sub(before);
        let mut copy = [0; PAGE_BYTES];
        for page in self.found.runs().flatten() {
            (self.tracker).capture(&self.ram, page * PAGE_BYTES, &mut copy);
        }
        self.tracker.end_pause();
        match written.iter().find(|&&page| !self.found.contains(page)) {
            Some(page) => Err(format!("the tracker missed a write to page {page}").into()),
            None => Ok(time),
        }
    }
}
