//! One collection: scans the hot chunks, protects the written pages again and compares the working set.

use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use super::{HookPoint, TrackedRam};
use crate::guest::dirty::layout::Span;
use crate::guest::dirty::working_set::UNPROTECTED_MAX_PAGES;
use crate::guest::dirty::{Purpose, TrackerError};
use crate::limits::{SCAN_REGIONS, SHARED_MIN_RUNS};
use crate::support::page_set::PageSet;
use crate::sys::helpers;
use crate::sys::pagemap::{Pagemap, Rearm, Region};

/// A thread scans or protects this many pages of RAM at a time.
const STRIPE_PAGES: usize = 8192;
/// A pause shares the scan of this many hot pages with the helpers. The scan takes about 0.2 ms.
const SHARED_SCAN_MIN_PAGES: usize = 8 * STRIPE_PAGES;

impl TrackedRam {
    pub(super) fn find_written(
        &mut self,
        pages: &mut PageSet,
        purpose: Purpose,
        is_paused: bool,
    ) -> Result<(), TrackerError> {
        let is_large = self.hotness.hot_pages() >= SHARED_SCAN_MIN_PAGES;
        self.scan_hot_chunks(pages, purpose, is_paused && is_large)?;
        // A guest that queues for the fault handler writes few pages per collection. Its chunks must still turn hot.
        if !self.handler_load.was_busy(Instant::now()) {
            self.hotness.tick();
        }
        if let Some(working_set) = &mut self.working_set {
            working_set.exclude(&mut self.dirty);
            if purpose == Purpose::Count && self.dirty.count() <= UNPROTECTED_MAX_PAGES {
                pages.union_with(&self.dirty);
                return self.compare_working_set(pages);
            }
            self.write_faults.add(working_set.admit(&mut self.dirty));
        }
        let unfaulted = std::mem::take(&mut self.unfaulted);
        self.write_faults
            .add(self.dirty.count().saturating_sub(unfaulted));
        pages.union_with(&self.dirty);
        self.protect_calls += self.protect_dirty(is_paused)?;
        self.dirty.clear();
        self.compare_working_set(pages)
    }

    /// Returns the number of calls.
    fn protect_dirty(&self, is_paused: bool) -> Result<u64, TrackerError> {
        let is_rearmed = (self.scanner.as_ref()).is_some_and(|it| it.rearm == Rearm::Atomically);
        let dirty = &self.dirty;
        let is_shared = is_paused
            && dirty.count() > SHARED_MIN_RUNS
            && dirty.runs().nth(SHARED_MIN_RUNS).is_some();
        let stripes = ranges(0, |from| {
            dirty
                .next_run(from, 1)
                .map(|run| run.start..dirty.capacity().min(run.start + STRIPE_PAGES))
        });
        let total = AtomicU64::new(0);
        helpers::try_for_each(is_shared, stripes, |stripe| {
            let runs = ranges(stripe.start, |from| dirty.next_run(from, STRIPE_PAGES));
            let mut calls = 0;
            for run in runs.take_while(|run| run.start < stripe.end) {
                calls +=
                    self.protect_by_temperature(run.start..run.end.min(stripe.end), !is_rearmed)?;
            }
            total.fetch_add(calls, Ordering::Relaxed);
            Ok(())
        })?;
        Ok(total.into_inner())
    }

    /// Adds the written pages of hot chunks to `dirty` if the caller must protect them, and otherwise to `pages`.
    fn scan_hot_chunks(
        &mut self,
        pages: &mut PageSet,
        purpose: Purpose,
        is_shared: bool,
    ) -> Result<(), TrackerError> {
        let Some(scanner) = &self.scanner else {
            return Ok(());
        };
        let rearm = match purpose {
            Purpose::Capture => scanner.rearm,
            Purpose::Count => Rearm::ByCaller,
        };
        self.scanned.clear();
        let found = Mutex::new(&mut self.scanned);
        let spans = ranges(0, |from| self.hotness.next_hot(from, STRIPE_PAGES))
            .flat_map(|run| self.layout.spans(run));
        helpers::try_for_each(is_shared, spans, |span| {
            scan(&scanner.pagemap, span, rearm, &found)
        })?;
        for written in self.scanned.runs() {
            self.hook(HookPoint::Found, &written);
            self.hotness.written(written.clone());
            match (scanner.rearm, purpose) {
                (Rearm::Atomically, Purpose::Capture) => {
                    // The transition of the chunk may have found the same writes.
                    self.dirty.remove(written.clone());
                    self.write_faults.add(written.len());
                    pages.insert(written);
                }
                (Rearm::Atomically, Purpose::Count) => pages.insert(written),
                (Rearm::ByCaller, _) => self.dirty.insert(written),
            }
        }
        Ok(())
    }

    fn compare_working_set(&mut self, pages: &mut PageSet) -> Result<(), TrackerError> {
        let mut next = 0;
        while let Some(idle) = self.working_set.as_ref().and_then(|it| it.next_idle(next)) {
            next = idle.end;
            self.hook(HookPoint::Eviction, &idle);
            self.protect(idle)?;
        }
        if let Some(working_set) = &mut self.working_set {
            working_set.compare(&self.ram, pages);
        }
        Ok(())
    }
}

/// Calls `next` with `from`, and then with the end of each result.
fn ranges(
    from: usize,
    next: impl Fn(usize) -> Option<Range<usize>>,
) -> impl Iterator<Item = Range<usize>> {
    std::iter::successors(next(from), move |last| next(last.end))
}

/// Adds the written pages of `span` to `found`.
fn scan(
    pagemap: &Pagemap,
    span: Span,
    rearm: Rearm,
    found: &Mutex<&mut PageSet>,
) -> Result<(), TrackerError> {
    let (mut regions, mut from) = ([Region::default(); SCAN_REGIONS], span.start);
    while from < span.end {
        let (count, walked) = (pagemap.scan(from, span.end, rearm, &mut regions))
            .map_err(TrackerError::call("PAGEMAP_SCAN"))?;
        let mut found = found.lock().unwrap_or_else(PoisonError::into_inner);
        for region in &regions[..count] {
            found.insert(span.page_at(region.start)..span.page_at(region.end));
        }
        from = step(from, walked)?;
    }
    Ok(())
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
            assert!(crate::support::report::chain(&error).contains("0x1000"));
        }
    }
}
