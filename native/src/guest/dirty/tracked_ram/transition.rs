//! Hot/cold transitions, during which neither userfaultfd covers the chunk for a few microseconds.

use std::io;
use std::ops::Range;
use std::time::Instant;

use super::{HookPoint, TrackedRam};
use crate::guest::dirty::TrackerError;
use crate::guest::dirty::layout::Span;
use crate::limits::PAGE_BYTES;
use crate::sys::memory::SharedMapping;
use crate::sys::pagemap::{Rearm, Region};
use crate::sys::userfault::Userfault;

fn snapshot(ram: &SharedMapping, pages: Range<usize>, into: &mut [u8]) {
    ram.copy_out(
        pages.start * PAGE_BYTES,
        &mut into[..pages.len() * PAGE_BYTES],
    );
}

impl TrackedRam {
    /// False if there is no scanner, or if QEMU has too many mappings for another hot chunk.
    pub(super) fn make_hot(&mut self, chunk: usize) -> Result<bool, TrackerError> {
        let Some(scanner) = &self.scanner else {
            return Ok(false);
        };
        let pages = self.hotness.pages_of(chunk..chunk + 1);
        snapshot(&self.ram, pages.clone(), &mut self.before);
        let changed = self.change(pages.clone(), &self.cold, &scanner.hot)?;
        if changed {
            self.hotness.mark_hot(chunk);
            // Unregistering does not wake blocked writers.
            self.wake(pages.clone())?;
        }
        self.mark_changed_pages(pages);
        Ok(changed)
    }

    /// Heats the next queued chunk. Returns false if it made no progress.
    pub(super) fn heat_queued(&mut self) -> bool {
        let began = Instant::now();
        let heated = (self.hotness.next_queued()).map_or(Ok(false), |chunk| self.make_hot(chunk));
        self.handler_load.add(began.elapsed());
        heated.map_err(|error| self.fail(error)) == Ok(true)
    }

    /// Cools a batch of idle chunks. Returns false if it made no progress.
    pub(in super::super) fn cool(&mut self) -> bool {
        let Some(chunks) = self.hotness.idle() else {
            return false;
        };
        match self.make_cold(chunks) {
            Ok(done) => done,
            Err(error) => {
                self.fail(error);
                false
            }
        }
    }

    fn make_cold(&mut self, chunks: Range<usize>) -> Result<bool, TrackerError> {
        let scanner = self.scanner.as_ref().expect("hot chunks need a scanner");
        let pages = self.hotness.pages_of(chunks.clone());
        // Copy before scanning. The scan then finds earlier writes, and the comparison finds later ones.
        snapshot(&self.ram, pages.clone(), &mut self.before);
        self.hook(HookPoint::Transition, &pages);
        let mut written = 0;
        for Span { start, end, .. } in self.layout.spans(pages.clone()) {
            let (found, _) = scanner
                .pagemap
                .scan(start, end, Rearm::ByCaller, &mut [Region::default()])
                .map_err(TrackerError::call("PAGEMAP_SCAN"))?;
            written += found;
        }
        if written > 0 {
            // The chunk is no longer idle. Its pages stay dirty for the next collection.
            self.hotness.written(pages);
            return Ok(true);
        }
        self.hook(HookPoint::Transition, &pages);
        let changed = self.change(pages.clone(), &scanner.hot, &self.cold)?;
        if changed {
            self.hotness.cool(chunks);
        }
        self.mark_changed_pages(pages);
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
        let chunks = self.hotness.chunk_of(self.dirty.capacity() - 1) + 1;
        let chunk = usize::try_from(number).expect("64 bits") % chunks;
        let done = if self.hotness.is_hot(chunk) {
            self.make_cold(chunk..chunk + 1)
        } else {
            self.make_hot(chunk)
        };
        assert_eq!(done.expect("changed"), self.scanner.is_some());
    }

    /// Simulates a failed transition: chunk `first` has the wrong userfaultfd and the next chunk has none.
    #[cfg(test)]
    pub(in super::super) fn corrupt_registration(&mut self, first: usize) {
        assert_eq!(
            self.make_hot(first).expect("changed"),
            self.scanner.is_some()
        );
        self.hotness.cool(first..first + 1);
        let next = self.hotness.pages_of(first + 1..first + 2);
        self.on(&self.cold, next, Userfault::unregister)
            .expect("unregistered");
    }
}
