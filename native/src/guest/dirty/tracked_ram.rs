//! Guest RAM divided into hot and cold chunks. The kernel records writes to hot chunks. The first write to a cold page
//! blocks until the engine resolves the fault.
//!
//! ```text
//!  cold: synchronous userfaultfd                      hot: asynchronous userfaultfd (WP_ASYNC)
//!    write ─► fault ─► mark dirty and unprotect         write ─► proceeds; found by PAGEMAP_SCAN
//! ```
//! Without a [`Scanner`], all chunks stay cold. Members of the [`WorkingSet`] can lie in either kind of chunk.
//!
//! Invariant: a page changed since the last collection is in `dirty`, is in a hot chunk with a dirty page table entry, or is a
//! member of the working set.
//!
//! During a hot/cold transition, neither userfaultfd covers the chunk for a few microseconds, so QEMU can write to it
//! undetected. The tracker therefore copies the chunk before the transition and compares it afterwards. The copy is a valid
//! reference, because every earlier write was tracked. No capture runs during a transition ([`super::ram_lock`]).
//!
//! The tracker thus reports every changed page, but may omit a write that changed nothing. A transition during a capture could
//! capture a page wrongly if the guest changed it and changed it back. A scan that only counts an epoch's pages leaves them
//! writable, because the guest would otherwise fault on them again.

mod collection;
mod scanner;
mod transition;

use std::io;
use std::ops::Range;
use std::time::{Duration, Instant};

pub(super) use self::scanner::Scanner;
use super::costs::Costs;
use super::hotness::{CHUNK_PAGES, Hotness};
use super::layout::{Layout, Span};
use super::sweeps::Sweeps;
use super::working_set::WorkingSet;
use super::write_faults::WriteFaults;
use super::{Purpose, TrackerError};
use crate::limits::{PAGE_BYTES, REARMED_AT_ONCE_PAGES};
use crate::support::page_set::PageSet;
use crate::sys::memory::SharedMapping;
use crate::sys::private_memory::PrivateBuffer;
use crate::sys::userfault::Userfault;

/// Tracking state shared by the collecting thread and the fault handler.
#[derive(Debug)]
pub(super) struct TrackedRam {
    cold: Userfault,
    scanner: Option<Scanner>,
    working_set: Option<WorkingSet>,
    /// The engine's own mapping, so that its reads do not touch QEMU's page tables.
    ram: SharedMapping,
    /// The addresses of guest RAM in QEMU.
    layout: Layout,
    hotness: Hotness,
    costs: Costs,
    sweeps: Sweeps,
    dirty: PageSet,
    before: PrivateBuffer,
    /// The result of the last scan of the hot chunks.
    scanned: PageSet,
    protect_calls: u64,
    waiting_faults: u64,
    /// The faults that collections have found since [`TrackedRam::take_write_faults`].
    write_faults: usize,
    /// The pages of `dirty` that were unprotected without a fault of their own.
    unfaulted: usize,
    /// Pages may have been missed. Write protection stays off until a reset.
    failed: bool,
    /// The error that the next collection returns.
    failure: Option<TrackerError>,
    /// Lets tests inject writes into race windows.
    #[cfg(test)]
    hook: super::tests::TestHook,
}

/// The work of a tracker, for tests and benchmarks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Pages in hot chunks, which the next collection scans.
    pub hot_pages: usize,
    /// Pages in the working set, which the next collection compares.
    pub compared_pages: usize,
    /// Page ranges protected or unprotected so far, apart from hot/cold transitions and scans that protect. The `kvm-log`
    /// tracker counts its requests to rearm pages.
    pub protect_calls: u64,
    /// The faults so far that have waited for the engine.
    pub waiting_faults: u64,
}

impl Counts {
    /// Scanning this many page table entries takes about as long as comparing one page.
    const ENTRIES_PER_COMPARISON: usize = 128;

    /// The cost of the next collection, as a number of compared pages.
    pub fn cost_in_comparisons(self) -> usize {
        self.compared_pages + self.hot_pages / Self::ENTRIES_PER_COMPARISON
    }
}

/// The points at which a test hook can run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum HookPoint {
    /// During a hot/cold transition.
    Transition,
    /// Before a write fault is resolved.
    Fault,
    /// After a scan has found dirty pages.
    Found,
    /// Before idle members of the working set are protected.
    Eviction,
}

/// Constructor arguments for [`TrackedRam`].
pub(super) struct Parts {
    pub(super) cold: Userfault,
    pub(super) scanner: Option<Scanner>,
    /// The capacity of the working set, if there is one.
    pub(super) working_set: Option<u16>,
    pub(super) ram: SharedMapping,
    pub(super) layout: Layout,
    pub(super) mappings_max: usize,
}

impl TrackedRam {
    /// Registers all of RAM as cold; nothing is protected before [`TrackedRam::rearm`].
    pub(super) fn new(parts: Parts) -> Result<Self, TrackerError> {
        let pages = parts.ram.bytes() / PAGE_BYTES;
        let hotness = Hotness::new(pages, parts.mappings_max);
        let scan =
            (parts.scanner.as_ref()).map_or(Ok(Duration::ZERO), |it| it.time(&parts.layout))?;
        let tracked_ram = Self {
            cold: parts.cold,
            scanner: parts.scanner,
            working_set: (parts
                .working_set
                .map(|it| WorkingSet::new(pages, it))
                .transpose())
            .map_err(TrackerError::call("allocating the working set"))?,
            before: PrivateBuffer::prefaulted(CHUNK_PAGES * PAGE_BYTES)
                .map_err(TrackerError::call("mmap"))?,
            scanned: PageSet::new(pages),
            ram: parts.ram,
            layout: parts.layout,
            hotness,
            costs: Costs::new(scan, Instant::now()),
            sweeps: Sweeps::new(pages),
            dirty: PageSet::new(pages),
            protect_calls: 0,
            waiting_faults: 0,
            write_faults: 0,
            unfaulted: 0,
            failed: false,
            failure: None,
            #[cfg(test)]
            hook: super::tests::TestHook::default(),
        };
        tracked_ram.register_all()?;
        Ok(tracked_ram)
    }

    fn register_all(&self) -> Result<(), TrackerError> {
        self.on(&self.cold, 0..self.dirty.capacity(), Userfault::register)
            .map_err(TrackerError::call("UFFDIO_REGISTER"))
    }

    /// Registers a range outside the layout for write protection.
    pub(super) fn register_other(&self, start: u64, bytes: u64) -> Result<(), TrackerError> {
        (self.cold.register(start, bytes)).map_err(TrackerError::call("UFFDIO_REGISTER"))
    }

    /// Restores the initial state after a failure.
    pub(super) fn reset(&mut self) -> Result<(), TrackerError> {
        self.unprotect_all();
        self.hotness.clear();
        self.dirty.clear();
        self.register_all()?;
        (self.failed, self.failure) = (false, None);
        Ok(())
    }

    pub(super) fn counts(&self) -> Counts {
        Counts {
            hot_pages: self.hotness.hot_pages(),
            compared_pages: self.working_set.as_ref().map_or(0, WorkingSet::count),
            protect_calls: self.protect_calls,
            waiting_faults: self.waiting_faults,
        }
    }

    pub(super) fn take_write_faults(&mut self) -> WriteFaults {
        WriteFaults::take(&mut self.write_faults, self.costs.fault())
    }

    /// Returns the unused memory of the working set.
    pub(super) fn release_unused(&mut self) {
        if let Some(working_set) = &mut self.working_set {
            working_set.release_unused();
        }
    }

    /// The current interval between two collections.
    pub(super) fn collection_interval(&self, now: Instant) -> Duration {
        self.costs.collection_interval(now)
    }

    /// Ages the working set.
    pub(super) fn count_checkpoint(&mut self) {
        if let Some(working_set) = &mut self.working_set {
            working_set.tick();
        }
    }

    /// Records that the caller captured `content` at byte `offset`.
    pub(super) fn captured(&mut self, offset: usize, content: &[u8]) {
        if let Some(working_set) = &mut self.working_set {
            working_set.captured(offset, content);
        }
    }

    /// Clears the dirty set and the working set. Returns the full page range, to be passed to [`TrackedRam::rearm`].
    pub(super) fn clear(&mut self) -> Range<usize> {
        self.dirty.clear();
        if let Some(working_set) = &mut self.working_set {
            working_set.clear();
        }
        0..self.dirty.capacity()
    }

    /// Write-protects the first batch of `pages` and returns the rest. Writes to the rest may be missed until the later full
    /// capture.
    pub(super) fn rearm(&mut self, pages: Range<usize>) -> Result<Range<usize>, TrackerError> {
        let end = pages.end.min(pages.start + REARMED_AT_ONCE_PAGES);
        let protected = self.protect(pages.start..end);
        self.checked(protected)?;
        Ok(end..pages.end)
    }

    /// Adds every page changed since the last call to `pages`.
    ///
    /// After an error, every collection fails until a reset.
    pub(super) fn collect(
        &mut self,
        pages: &mut PageSet,
        purpose: Purpose,
        is_paused: bool,
    ) -> Result<(), TrackerError> {
        if self.failed {
            return Err(self.failure.take().unwrap_or(TrackerError::Lost));
        }
        let collected = self.find_written(pages, purpose, is_paused);
        self.checked(collected)
    }

    /// Returns `result`, and removes all write protection if it is an error.
    fn checked(&mut self, result: Result<(), TrackerError>) -> Result<(), TrackerError> {
        if result.is_err() {
            self.failed = true;
            self.unprotect_all();
        }
        result
    }

    /// Resolves one pending write fault, and heats one chunk. Returns false if there is no work or tracking has failed.
    pub(super) fn handle_next_fault(&mut self, may_heat: bool) -> bool {
        if self.failed {
            return false;
        }
        // Several vCPUs can keep a fault pending at all times, so heating cannot wait for a break.
        let worked =
            (self.handle_fault()).and_then(|had_fault| Ok((may_heat && self.heat()?) || had_fault));
        worked.map_err(|error| self.fail(error)) == Ok(true)
    }

    /// Returns false if no fault is pending.
    fn handle_fault(&mut self) -> Result<bool, TrackerError> {
        let began = Instant::now();
        let fault = self.cold.next_fault();
        let Some(address) = fault.map_err(TrackerError::call("reading a userfaultfd"))? else {
            return Ok(false);
        };
        let page = self.layout.page_at(address).ok_or_else(|| {
            let error =
                io::Error::other(format!("fault address {address:#x} is outside guest RAM"));
            TrackerError::call("reading a userfaultfd")(error)
        })?;
        self.waiting_faults += 1;
        self.hook(HookPoint::Fault, &(page..page + 1));
        if self.hotness.is_hot(page / CHUNK_PAGES) {
            // The chunk turned hot after this fault was queued.
            return self.wake(page..page + 1).map(|()| true);
        }
        let window = self.sweeps.window(page);
        let pages = window.clone().unwrap_or(page..page + 1);
        self.dirty.insert(pages.clone());
        self.unfaulted += pages.len() - 1;
        self.protect_calls += 1;
        self.on(&self.cold, pages, Userfault::unprotect)
            .map_err(TrackerError::call("UFFDIO_WRITEPROTECT"))?;
        self.costs.record_fault(began.elapsed());
        // Hot RAM saves no fault of a sequential writer. A member of the working set faults only once, after a transition.
        let is_member = (self.working_set.as_ref()).is_some_and(|it| it.contains(page));
        if window.is_none() && !is_member && self.scanner.is_some() {
            self.hotness.credit(page, self.costs.prices());
        }
        Ok(true)
    }

    /// Runs the test hook, which may simulate guest writes to `pages`.
    #[cfg_attr(
        not(test),
        expect(clippy::unused_self, reason = "only test builds have a hook")
    )]
    fn hook(&self, point: HookPoint, pages: &Range<usize>) {
        #[cfg(test)]
        self.hook.run(point, pages);
        #[cfg(not(test))]
        let _ = (point, pages);
    }

    fn wake(&self, pages: Range<usize>) -> Result<(), TrackerError> {
        self.on(&self.cold, pages, Userfault::wake)
            .map_err(TrackerError::call("UFFDIO_WAKE"))
    }

    fn protect(&mut self, pages: Range<usize>) -> Result<(), TrackerError> {
        self.protect_calls += self.protect_by_temperature(pages, true)?;
        Ok(())
    }

    /// Returns the number of calls.
    fn protect_by_temperature(
        &self,
        pages: Range<usize>,
        hot_too: bool,
    ) -> Result<u64, TrackerError> {
        let (mut rest, mut calls) = (pages, 0);
        while !rest.is_empty() {
            let (part, is_hot) = self.hotness.split(rest.clone());
            rest.start = part.end;
            let by = match self.scanner.as_ref().filter(|_| is_hot) {
                Some(_) if !hot_too => continue,
                Some(scanner) => &scanner.hot,
                None => &self.cold,
            };
            calls += 1;
            self.on(by, part, Userfault::protect)
                .map_err(TrackerError::call("UFFDIO_WRITEPROTECT"))?;
        }
        Ok(calls)
    }

    /// Makes the policy independent of this host's speed.
    #[cfg(test)]
    pub(super) fn fix_costs(&mut self) {
        self.costs.fix();
    }

    /// Installs a test hook.
    #[cfg(test)]
    pub(super) fn set_hook(&mut self, hook: super::tests::TestHook) {
        self.hook = hook;
    }

    /// Whether tracking has failed. The next collection returns the error.
    pub(super) fn has_failed(&self) -> bool {
        self.failed
    }

    /// Records a failure after which dirty pages may be missing.
    pub(super) fn fail(&mut self, error: TrackerError) {
        tracing::error!(%error, "dirty-page tracking failed");
        self.failure.get_or_insert(error);
        self.failed = true;
        self.unprotect_all();
    }

    /// Removes all write protection and wakes all writers, because QEMU cannot stop a vCPU that is blocked in a fault.
    fn unprotect_all(&self) {
        // Unregister each chunk from both descriptors, because its owner is unknown after a failed transition. A call on a
        // larger range could stop at the first chunk that the descriptor does not own.
        for chunk in 0..self.hotness.chunks() {
            let pages = self.hotness.pages_of(chunk..chunk + 1);
            let hot = self.scanner.as_ref().map(|scanner| &scanner.hot);
            for by in std::iter::once(&self.cold).chain(hot) {
                let _ = self.on(by, pages.clone(), Userfault::unregister);
            }
            // Unregistering does not wake blocked writers.
            let _ = self.wake(pages);
        }
    }

    /// Applies a userfaultfd operation to the address ranges of `pages`.
    fn on(
        &self,
        userfault: &Userfault,
        pages: Range<usize>,
        call: fn(&Userfault, u64, u64) -> io::Result<()>,
    ) -> io::Result<()> {
        for Span { start, end, .. } in self.layout.spans(pages) {
            call(userfault, start, end - start)?;
        }
        Ok(())
    }
}
