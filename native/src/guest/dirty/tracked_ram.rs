//! Guest RAM divided into hot and cold chunks. The kernel records writes to hot chunks. The first write to a cold page
//! blocks until the engine resolves the fault.
//!
//! ```text
//!  cold: synchronous userfaultfd                      hot: asynchronous userfaultfd (WP_ASYNC)
//!    write ─► fault ─► mark dirty and unprotect         write ─► proceeds; found by PAGEMAP_SCAN
//!                  └─► or make the chunk hot
//! ```
//! Invariant: a page changed since the last collection is in `dirty`, or is in a hot chunk with a dirty page table entry.
//! During a hot/cold transition, neither userfaultfd covers the chunk for a few microseconds, so QEMU can write to it
//! undetected. The tracker therefore copies the chunk before the transition and compares it afterwards. The copy is a valid
//! reference, because every earlier write was tracked. No capture runs during a transition ([`super::ram_lock`]).

mod transition;

use std::io;
use std::ops::Range;

use super::TrackerError;
use super::hotness::{FaultAction, Hotness};
use super::layout::{Layout, Span};
use crate::guest::pages::PageSet;
use crate::limits::{PAGE_BYTES, REARMED_AT_ONCE_PAGES, SCAN_REGIONS};
use crate::sys::memory::{PrefaultedBuffer, SharedMapping};
use crate::sys::pagemap::{Pagemap, Rearm, Region};
use crate::sys::userfault::Userfault;

/// Tracking state shared by the collecting thread and the fault handler.
#[derive(Debug)]
pub(super) struct TrackedRam {
    cold: Userfault,
    hot: Userfault,
    pagemap: Pagemap,
    rearm: Rearm,
    /// The engine's own mapping, so that its reads do not touch QEMU's page tables.
    ram: SharedMapping,
    /// The addresses of guest RAM in QEMU.
    layout: Layout,
    hotness: Hotness,
    dirty: PageSet,
    before: PrefaultedBuffer,
    regions: Box<[Region]>,
    /// Pages may have been missed. Write protection stays off until a reset.
    failed: bool,
    /// The error that the next collection returns.
    failure: Option<TrackerError>,
    /// Lets tests inject writes into race windows.
    #[cfg(test)]
    hook: super::tests::TestHook,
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
}

/// Constructor arguments for [`TrackedRam`].
pub(super) struct Parts {
    pub(super) cold: Userfault,
    pub(super) hot: Userfault,
    pub(super) pagemap: Pagemap,
    pub(super) rearm: Rearm,
    pub(super) ram: SharedMapping,
    pub(super) layout: Layout,
    pub(super) chunks_max: usize,
}

impl TrackedRam {
    /// Registers all of RAM as cold; nothing is protected before [`TrackedRam::rearm`].
    pub(super) fn new(parts: Parts) -> Result<Self, TrackerError> {
        let pages = parts.ram.bytes() / PAGE_BYTES;
        let hotness = Hotness::new(pages, parts.chunks_max);
        let tracked_ram = Self {
            cold: parts.cold,
            hot: parts.hot,
            pagemap: parts.pagemap,
            rearm: parts.rearm,
            before: PrefaultedBuffer::new(hotness.most_pages_at_once() * PAGE_BYTES)
                .map_err(TrackerError::call("mmap"))?,
            regions: vec![Region::default(); SCAN_REGIONS].into_boxed_slice(),
            ram: parts.ram,
            layout: parts.layout,
            hotness,
            dirty: PageSet::new(pages),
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

    /// Restores the initial state after a failure.
    pub(super) fn reset(&mut self) -> Result<(), TrackerError> {
        self.unprotect_all();
        self.hotness.clear();
        self.dirty.clear();
        self.register_all()?;
        (self.failed, self.failure) = (false, None);
        Ok(())
    }

    /// The number of pages that the next collection scans.
    pub(super) fn hot_pages(&self) -> usize {
        self.hotness.hot_pages()
    }

    /// Clears the dirty set. Returns the full page range, to be passed to [`TrackedRam::rearm`].
    pub(super) fn clear(&mut self) -> Range<usize> {
        self.dirty.clear();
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

    /// Adds every page written since the last call to `pages` and protects it again.
    ///
    /// After an error, every collection fails until a reset.
    pub(super) fn collect(&mut self, pages: &mut PageSet) -> Result<(), TrackerError> {
        if self.failed {
            return Err(self.failure.take().unwrap_or(TrackerError::Lost));
        }
        let collected = self.find_written(pages);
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

    fn find_written(&mut self, pages: &mut PageSet) -> Result<(), TrackerError> {
        let mut next = 0;
        while let Some(run) = self.dirty.next_run(next, usize::MAX) {
            next = run.end;
            pages.insert(run.clone());
            self.protect_cold(run)?;
        }
        self.dirty.clear();
        let mut next = 0;
        while let Some(run) = self.hotness.next_hot(next) {
            next = run.end;
            let mut rest = run;
            while let Some(span) = self.layout.first_span(rest.clone()) {
                rest.start = span.page_at(span.end);
                self.scan(span, pages)?;
            }
        }
        self.hotness.tick();
        Ok(())
    }

    fn scan(&mut self, span: Span, pages: &mut PageSet) -> Result<(), TrackerError> {
        let mut from = span.start;
        while from < span.end {
            let (count, walked) = self
                .pagemap
                .scan(from, span.end, self.rearm, &mut self.regions)
                .map_err(TrackerError::call("PAGEMAP_SCAN"))?;
            for index in 0..count {
                let Region { start, end, .. } = self.regions[index];
                let written = span.page_at(start)..span.page_at(end);
                self.hook(HookPoint::Found, &written);
                if self.rearm == Rearm::ByCaller {
                    self.on(&self.hot, written.clone(), Userfault::protect)
                        .map_err(TrackerError::call("UFFDIO_WRITEPROTECT"))?;
                }
                self.hotness.written(written.clone());
                pages.insert(written);
            }
            from = step(from, walked)?;
        }
        Ok(())
    }

    /// Resolves one pending write fault. Returns false if none is pending or tracking has failed.
    pub(super) fn handle_next_fault(&mut self, may_heat: bool) -> bool {
        if self.failed {
            return false;
        }
        let handled = match self.cold.next_fault() {
            Ok(None) => return false,
            Ok(Some(address)) => self.handle_fault(address, may_heat),
            Err(error) => Err(TrackerError::call("reading a userfaultfd")(error)),
        };
        handled.map_err(|error| self.fail(error)).is_ok()
    }

    fn handle_fault(&mut self, address: u64, may_heat: bool) -> Result<(), TrackerError> {
        let page = self.layout.page_at(address).ok_or_else(|| {
            let error =
                io::Error::other(format!("fault address {address:#x} is outside guest RAM"));
            TrackerError::call("reading a userfaultfd")(error)
        })?;
        self.hook(HookPoint::Fault, &(page..page + 1));
        let chunk = self.hotness.chunk_of(page);
        if self.hotness.is_hot(chunk) {
            // The chunk turned hot after this fault was queued.
            return self.wake(page..page + 1);
        }
        if self.hotness.write(chunk) == FaultAction::MakeHot && may_heat && self.make_hot(chunk)? {
            return Ok(());
        }
        self.dirty.insert(page..page + 1);
        self.on(&self.cold, page..page + 1, Userfault::unprotect)
            .map_err(TrackerError::call("UFFDIO_WRITEPROTECT"))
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

    fn protect(&self, pages: Range<usize>) -> Result<(), TrackerError> {
        self.protect_by_temperature(pages, true)
    }

    /// Skips pages whose chunk has turned hot. The scan finds them if they were written again.
    fn protect_cold(&self, pages: Range<usize>) -> Result<(), TrackerError> {
        self.protect_by_temperature(pages, false)
    }

    fn protect_by_temperature(
        &self,
        pages: Range<usize>,
        hot_too: bool,
    ) -> Result<(), TrackerError> {
        let mut rest = pages;
        while !rest.is_empty() {
            let (part, is_hot) = self.hotness.split(rest.clone());
            rest.start = part.end;
            let by = match (is_hot, hot_too) {
                (true, false) => continue,
                (true, true) => &self.hot,
                (false, _) => &self.cold,
            };
            self.on(by, part, Userfault::protect)
                .map_err(TrackerError::call("UFFDIO_WRITEPROTECT"))?;
        }
        Ok(())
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
        let chunks = self.hotness.chunk_of(self.dirty.capacity() - 1) + 1;
        // Unregister each chunk from both descriptors, because its owner is unknown after a failed transition. A call on a
        // larger range could stop at the first chunk that the descriptor does not own.
        for chunk in 0..chunks {
            let pages = self.hotness.pages_of(chunk..chunk + 1);
            for by in [&self.cold, &self.hot] {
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

/// Returns the address at which the scan continues. Fails if it made no progress.
fn step(from: u64, walked: u64) -> Result<u64, TrackerError> {
    if walked <= from {
        // Stopping silently would treat the remaining pages as clean.
        let stuck = io::Error::other(format!("the scan made no progress at address {from:#x}"));
        return Err(TrackerError::call("PAGEMAP_SCAN")(stuck));
    }
    Ok(walked)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scan_without_progress_is_an_error() {
        assert_eq!(step(4096, 8192).expect("progress"), 8192);
        for walked in [0, 4096] {
            let error = step(4096, walked).expect_err("no progress");
            assert!(crate::report::chain(&error).contains("0x1000"));
        }
    }
}
