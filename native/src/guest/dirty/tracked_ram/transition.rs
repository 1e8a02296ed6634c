//! Hot/cold transitions, during which neither userfaultfd covers the chunk for a few microseconds.

use std::io;
use std::ops::Range;
use std::time::Instant;

use super::{HookPoint, TrackedRam};
use crate::guest::dirty::TrackerError;
use crate::limits::PAGE_BYTES;
use crate::sys::pagemap::Rearm;
use crate::sys::userfault::Userfault;

impl TrackedRam {
    /// Heats the next chunk that the policy names. Returns false if it made no progress.
    pub(super) fn heat(&mut self) -> Result<bool, TrackerError> {
        (self.hotness.next_to_heat()).map_or(Ok(false), |chunk| self.switch(chunk))
    }

    /// Cools the next chunk that the policy names. Returns false if it made no progress.
    pub(in super::super) fn cool(&mut self) -> bool {
        let cooled = (self.hotness.next_to_cool()).map_or(Ok(false), |chunk| self.switch(chunk));
        cooled.map_err(|error| self.fail(error)) == Ok(true)
    }

    /// Makes a cold chunk hot, or a hot chunk cold. False if there is no scanner, or if QEMU has too many mappings.
    fn switch(&mut self, chunk: usize) -> Result<bool, TrackerError> {
        let Some(scanner) = &self.scanner else {
            return Ok(false);
        };
        let began = Instant::now();
        let pages = self.hotness.pages_of(chunk..chunk + 1);
        // Copy before scanning. The scan then finds earlier writes, and the comparison finds later ones.
        let before = &mut self.before[..pages.len() * PAGE_BYTES];
        self.ram.copy_out(pages.start * PAGE_BYTES, before);
        let changed = if self.hotness.is_hot(chunk) {
            self.hook(HookPoint::Transition, &pages);
            for span in self.layout.spans(pages.clone()) {
                scanner.scan(span, Rearm::ByCaller, |runs| {
                    runs.for_each(|run| self.dirty.insert(run));
                })?;
            }
            self.hook(HookPoint::Transition, &pages);
            self.change(pages.clone(), &scanner.hot, &self.cold)?
        } else {
            let changed = self.change(pages.clone(), &self.cold, &scanner.hot)?;
            // Unregistering does not wake blocked writers.
            self.wake(pages.clone())?;
            changed
        };
        self.mark_changed_pages(pages);
        if changed {
            self.hotness.changed(chunk);
            self.costs.record_transition(began.elapsed());
        }
        Ok(changed)
    }

    /// Moves `pages` to the other userfaultfd and write-protects them. If QEMU has too many mappings, restores the old
    /// protection and returns false. In both cases the pages are briefly unprotected.
    fn change(
        &self,
        pages: Range<usize>,
        from: &Userfault,
        to: &Userfault,
    ) -> Result<bool, TrackerError> {
        match self.on(from, pages.clone(), Userfault::unregister) {
            // The kernel removes the protection before it fails to split the mapping. If the chunk spans two mappings, the
            // first may already be unregistered. Restoring the protection then fails, and tracking must be reset.
            Err(error) if error.kind() == io::ErrorKind::OutOfMemory => {
                self.on(from, pages, Userfault::protect)
                    .map_err(TrackerError::call("UFFDIO_WRITEPROTECT"))?;
                return Ok(false);
            }
            other => other.map_err(TrackerError::call("UFFDIO_UNREGISTER"))?,
        }
        self.hook(HookPoint::Transition, &pages);
        self.on(to, pages.clone(), Userfault::register)
            .map_err(TrackerError::call("UFFDIO_REGISTER"))?;
        self.hook(HookPoint::Transition, &pages);
        self.on(to, pages, Userfault::protect)
            .map_err(TrackerError::call("UFFDIO_WRITEPROTECT"))?;
        Ok(true)
    }

    /// Marks the pages that differ from the snapshot as dirty.
    fn mark_changed_pages(&mut self, pages: Range<usize>) {
        let (before, _) = self.before.as_chunks::<PAGE_BYTES>();
        for (page, before) in pages.zip(before) {
            if self.ram.differs(page * PAGE_BYTES, before) {
                self.dirty.insert(page..page + 1);
            }
        }
    }

    /// Forces a hot/cold transition of one chunk.
    #[cfg(test)]
    pub(in super::super) fn force_transition(&mut self, number: u64) {
        let chunk = usize::try_from(number).expect("64 bits") % self.hotness.chunks();
        assert_eq!(self.switch(chunk).expect("changed"), self.scanner.is_some());
        let pages = self.hotness.pages_of(chunk..chunk + 1);
        if self.hotness.is_hot(chunk) {
            // Without a balance, the fault handler would cool the chunk at once.
            pages.for_each(|page| self.hotness.credit(page, self.costs.prices()));
        }
    }

    /// Simulates a failed transition: chunk `first` has the wrong userfaultfd and the next chunk has none.
    #[cfg(test)]
    pub(in super::super) fn corrupt_registration(&mut self, first: usize) {
        if self.switch(first).expect("changed") {
            self.hotness.changed(first);
        }
        let next = self.hotness.pages_of(first + 1..first + 2);
        let hot = self
            .scanner
            .as_ref()
            .filter(|_| self.hotness.is_hot(first + 1));
        let owner = hot.map_or(&self.cold, |scanner| &scanner.hot);
        self.on(owner, next, Userfault::unregister)
            .expect("unregistered");
    }
}
