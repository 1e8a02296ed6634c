//! One collection: scans the hot chunks, protects the written pages again and compares the working set.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use super::{HookPoint, TrackedRam};
use crate::guest::dirty::hotness::{CHUNK_PAGES, Hotness, Prices};
use crate::guest::dirty::sweeps::SEQUENTIAL_PAGES;
use crate::guest::dirty::working_set::UNPROTECTED_MAX_PAGES;
use crate::guest::dirty::{Purpose, TrackerError};
use crate::limits::SHARED_MIN_RUNS;
use crate::support::page_set::PageSet;
use crate::sys::helpers;
use crate::sys::pagemap::Rearm;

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
        let scan_ns = self.costs.record_collection(Instant::now(), is_paused);
        self.hotness.charge(scan_ns);
        self.sweeps.tick();
        let is_large = self.hotness.hot_pages() >= SHARED_SCAN_MIN_PAGES;
        self.scan_hot_chunks(pages, purpose, is_paused && is_large)?;
        if let Some(working_set) = &mut self.working_set {
            working_set.exclude(&mut self.dirty);
            if purpose == Purpose::Count && self.dirty.count() <= UNPROTECTED_MAX_PAGES {
                pages.union_with(&self.dirty);
                return self.compare_working_set(pages);
            }
            self.write_faults += working_set.admit(&mut self.dirty);
        }
        let unfaulted = std::mem::take(&mut self.unfaulted);
        self.write_faults += self.dirty.count().saturating_sub(unfaulted);
        credit_saved_faults(&mut self.hotness, &self.dirty, self.costs.prices());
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
            scanner.scan(span, rearm, |runs| {
                let mut found = found.lock().unwrap_or_else(PoisonError::into_inner);
                runs.for_each(|run| found.insert(run));
            })
        })?;
        if rearm == Rearm::Atomically {
            credit_saved_faults(&mut self.hotness, &self.scanned, self.costs.prices());
        }
        for written in self.scanned.runs() {
            self.hook(HookPoint::Found, &written);
            match (scanner.rearm, purpose) {
                (Rearm::Atomically, Purpose::Capture) => {
                    // The transition of the chunk may have found the same writes.
                    self.dirty.remove(written.clone());
                    self.write_faults += written.len();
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

/// Credits the hot pages of `protected` with the faults that they would have taken in cold RAM.
fn credit_saved_faults(hotness: &mut Hotness, protected: &PageSet, prices: Prices) {
    for page in protected.runs().flat_map(|run| run.take(SEQUENTIAL_PAGES)) {
        if hotness.is_hot(page / CHUNK_PAGES) {
            hotness.credit(page, prices);
        }
    }
}

/// Calls `next` with `from`, and then with the end of each result.
fn ranges(
    from: usize,
    next: impl Fn(usize) -> Option<Range<usize>>,
) -> impl Iterator<Item = Range<usize>> {
    std::iter::successors(next(from), move |last| next(last.end))
}
