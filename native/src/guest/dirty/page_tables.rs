//! The page-table tracker, which finds dirty pages by write-protecting QEMU's memory with userfaultfd.

use std::convert::Infallible;
use std::ops::Range;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;

use super::fault_handler::FaultHandler;
use super::layout::Layout;
use super::ram_lock::RamLock;
use super::strategy::Strategy;
use super::tracked_ram::{Counts, Parts, Scanner, TrackedRam};
use super::write_faults::WriteFaults;
use super::{Purpose, TrackerError, working_set};
use crate::limits::{PAGE_BYTES, QEMU_MAPPINGS, SHARED_MIN_RUNS};
use crate::support::page_set::PageSet;
use crate::sys::helpers;
use crate::sys::memory::{MemoryFile, SharedMapping};
use crate::sys::pagemap::Pagemap;
use crate::sys::userfault::{Mode, Userfault};
use crate::wire::CapturedRun;

/// The runs of pages that a thread copies at a time.
const GROUP_RUNS: usize = 32;

/// Fallback if `vm.max_map_count` cannot be read.
const DEFAULT_MAX_MAP_COUNT: usize = 65_530;

/// The tracker and its thread.
#[derive(Debug)]
pub struct PageTables {
    // Dropped first, so that the thread exits before the descriptors close. Closing them wakes any blocked writers.
    /// `None` after a failure: nothing is protected then.
    fault_handler: Option<FaultHandler>,
    ram_lock: Arc<RamLock>,
    faults: OwnedFd,
    strategy: Strategy,
    /// Whether a checkpoint pause already blocks hot/cold transitions.
    in_pause: bool,
    /// Pages to write-protect before the first capture.
    unprotected: Range<usize>,
}

impl PageTables {
    /// Attaches to the memory file `ram` in process `pid`, using two unused userfaultfds of that process. Tracking starts
    /// with [`PageTables::begin`].
    ///
    /// # Errors
    /// A [`TrackerError`].
    pub fn attach(
        pid: u32,
        userfaults: [OwnedFd; 2],
        ram: &MemoryFile,
        strategy: Strategy,
    ) -> Result<Self, TrackerError> {
        let layout = Layout::of(pid, ram, None)?;
        let capacity = working_set::capacity(ram.bytes() / PAGE_BYTES);
        Self::attach_to(layout, capacity, pid, userfaults, ram, strategy)
    }

    /// Like [`PageTables::attach`], for the mappings of `layout`. A working set has at most `capacity` members.
    pub(super) fn attach_to(
        layout: Layout,
        capacity: u16,
        pid: u32,
        [reports, notes]: [OwnedFd; 2],
        ram: &MemoryFile,
        strategy: Strategy,
    ) -> Result<Self, TrackerError> {
        let cold = Userfault::negotiate(reports, Mode::Sync).map_err(TrackerError::Kernel)?;
        let scanner = match strategy.rearm() {
            Some(rearm) => Some(Scanner {
                hot: Userfault::negotiate(notes, Mode::Async).map_err(TrackerError::Kernel)?,
                pagemap: Pagemap::open(pid)
                    .map_err(TrackerError::call("opening QEMU's page map"))?,
                rearm,
            }),
            None => None,
        };
        let faults = cold
            .as_fd()
            .try_clone_to_owned()
            .map_err(TrackerError::call("dup"))?;
        let tracked_ram = TrackedRam::new(Parts {
            cold,
            scanner,
            working_set: strategy.compares().then_some(capacity),
            ram: SharedMapping::new(ram).map_err(TrackerError::call("mmap"))?,
            layout,
            mappings_max: mappings_max(),
        })?;
        Ok(Self {
            fault_handler: None,
            ram_lock: Arc::new(RamLock::new(tracked_ram)),
            faults,
            strategy,
            in_pause: false,
            unprotected: 0..0,
        })
    }

    /// Makes a read of another shared mapping in the process create a read-only page table entry. The kernel does that for a
    /// range that is registered for write protection (`vma_wants_writenotify`). It resolves a later write itself, because the
    /// tracker protects no page there.
    pub(super) fn map_reads_read_only(&self, start: u64, bytes: usize) -> Result<(), TrackerError> {
        self.ram_lock.lock().register_other(start, bytes as u64)
    }

    /// See [`super::Tracker::stop_thread`].
    pub(super) fn stop_thread(&mut self) {
        self.fault_handler = None;
    }

    /// See [`super::Tracker::begin`].
    pub(super) fn begin(&mut self) -> Result<(), TrackerError> {
        if self.ram_lock.lock().has_failed() {
            // The handler thread exits after a failure.
            self.fault_handler = None;
            self.ram_lock.lock().reset()?;
        }
        if self.fault_handler.is_none() {
            let faults = (self.faults.try_clone()).map_err(TrackerError::call("dup"))?;
            let fault_handler = FaultHandler::start(Arc::clone(&self.ram_lock), faults);
            self.fault_handler =
                Some(fault_handler.map_err(TrackerError::call("starting a thread"))?);
        }
        self.unprotected = self.ram_lock.lock().clear();
        Ok(())
    }

    /// See [`super::Tracker::protect_more`].
    pub(super) fn protect_more(&mut self) -> Result<bool, TrackerError> {
        if !self.unprotected.is_empty() {
            self.unprotected = self.ram_lock.rearm(self.unprotected.clone())?;
        }
        Ok(self.unprotected.is_empty())
    }

    /// See [`super::Tracker::collect`].
    pub(super) fn collect(
        &mut self,
        pages: &mut PageSet,
        purpose: Purpose,
    ) -> Result<(), TrackerError> {
        self.ram_lock.lock().collect(pages, purpose, self.in_pause)
    }

    /// Copies pages with hot/cold transitions blocked. See [`super::Tracker::capture`].
    pub(super) fn capture(&self, ram: &SharedMapping, offset: usize, into: &mut [u8]) {
        if !self.in_pause {
            self.ram_lock.begin_capture();
        }
        ram.copy_out(offset, into);
        if self.strategy.compares() {
            self.ram_lock.lock().captured(offset, into);
        }
        if !self.in_pause {
            self.ram_lock.end_capture();
        }
    }

    /// Copies pages of the paused guest with the helpers, and returns false if that is not worthwhile. See
    /// [`super::Tracker::capture_runs`].
    pub(super) fn capture_shared(
        &self,
        ram: &SharedMapping,
        runs: &[CapturedRun],
        body: &mut [u8],
    ) -> bool {
        if !self.in_pause || runs.len() <= SHARED_MIN_RUNS {
            return false;
        }
        let mut rest = &mut *body;
        let groups = runs.chunks(GROUP_RUNS).rev().map(|group| {
            let start = group[0].body_offset;
            (
                group,
                start,
                rest.split_off_mut(start..)
                    .expect("the runs ascend in the body"),
            )
        });
        let Ok(()) = helpers::try_for_each(true, groups, |(group, start, into)| {
            for run in group {
                let place = run.body_range();
                ram.copy_out(
                    run.ram_offset(),
                    &mut into[place.start - start..place.end - start],
                );
            }
            Ok::<_, Infallible>(())
        });
        let mut tracked_ram = self.ram_lock.lock();
        for run in runs {
            tracked_ram.captured(run.ram_offset(), &body[run.body_range()]);
        }
        true
    }

    /// See [`super::Tracker::begin_pause`].
    pub(super) fn begin_pause(&mut self) {
        self.in_pause = true;
        self.ram_lock.begin_capture();
        self.ram_lock.lock().count_checkpoint();
    }

    /// See [`super::Tracker::end_pause`].
    pub(super) fn end_pause(&mut self) {
        self.in_pause = false;
        self.ram_lock.end_capture();
    }

    /// The state shared with the fault handler.
    #[cfg(test)]
    pub(super) fn ram_lock(&self) -> &Arc<RamLock> {
        &self.ram_lock
    }

    /// See [`super::Tracker::take_write_faults`].
    pub(super) fn take_write_faults(&self) -> WriteFaults {
        self.ram_lock.lock().take_write_faults()
    }

    /// See [`super::Tracker::release_unused`].
    pub(super) fn release_unused(&self) {
        self.ram_lock.lock().release_unused();
    }

    /// See [`super::Tracker::counts`].
    pub(super) fn counts(&self) -> Counts {
        self.ram_lock.lock().counts()
    }
}

/// Returns how many mappings guest RAM may have, leaving room for QEMU's other mappings.
fn mappings_max() -> usize {
    std::fs::read_to_string("/proc/sys/vm/max_map_count")
        .ok()
        .and_then(|text| text.trim().parse().ok())
        .unwrap_or(DEFAULT_MAX_MAP_COUNT)
        .saturating_sub(QEMU_MAPPINGS)
        .max(1)
}
