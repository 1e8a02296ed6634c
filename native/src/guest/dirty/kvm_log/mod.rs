//! The `kvm-log` tracker, in which KVM finds the writes of the vCPUs. QEMU's process maps the memory file twice.
//!
//! ```text
//!  vCPUs and KVM ──► KVM's mapping  ──► KVM's dirty log ──► library.rs ──┐
//!                                                                        ├──► dirty pages
//!  QEMU's devices ─► QEMU's mapping ──► write protection ─► devices.rs ──┘
//!                                       or minor faults
//! ```
//! It needs two sources, because KVM's log omits QEMU's own writes. Video memory and system management mode use only QEMU's
//! mapping. A page stays dirty in the log, or mapped after a minor fault, until the preload library rearms it. Members of the
//! [`WorkingSet`] are not rearmed.
//!
//! Invariant: a page changed since the last collection is in `dirty`, is dirty in a source, or is a member of the working set.
//!
//! No source sees a write to a pinned page after its rearming. QEMU must therefore use neither `O_DIRECT` nor vhost.
//!
//! KVM logs a page as dirty when it maps the page writable, which it does for a read if the host's page table entry allows
//! writes. With write protection, a read creates a read-only entry, but the entry of a written page stays writable. With minor
//! faults, the first read counts as a write.
//!
//! KVM's dirty ring would save the time for the bitmap, which grows with RAM. The bitmap is safer: KVM only warns if a ring
//! overflows (`kvm_dirty_ring_push`), and the overwritten pages then stay writable without being logged.
//! A ring also protects every page again, so it allows no working set, and it disables the log that QEMU uses for its display.

mod devices;
mod library;
mod minor_faults;

use std::ops::Range;
use std::os::fd::OwnedFd;

use self::devices::Devices;
pub use self::library::Library;
use super::tracked_ram::Counts;
use super::working_set::{self, UNPROTECTED_MAX_PAGES, WorkingSet};
use super::write_faults::WriteFaults;
use super::{PageTables, Purpose, TrackerError};
use crate::limits::{PAGE_BYTES, REARMED_AT_ONCE_PAGES};
use crate::support::page_set::PageSet;
use crate::sys::memory::{MemoryFile, SharedMapping};

/// The working set holds at most 1/N of a small guest's pages, which keeps the whole tracker below 1% of RAM. A larger set would
/// save little, because KVM logs a write cheaply.
const WORKING_SET_SHARE: usize = 160;

/// The tracker and its thread.
#[derive(Debug)]
pub struct KvmLog {
    devices: Devices,
    library: Library,
    /// The engine's own mapping.
    ram: SharedMapping,
    working_set: WorkingSet,
    /// Pages that were found dirty and are still to be rearmed.
    dirty: PageSet,
    /// The argument of [`KvmLog::rearm`]. It is empty between the calls.
    rearming: PageSet,
    /// Pages to rearm before the first capture.
    unarmed: Range<usize>,
    rearm_requests: u64,
    /// False after a failure, until [`KvmLog::begin`].
    is_complete: bool,
}

impl KvmLog {
    /// Attaches to the memory file `ram` in process `pid`, using two unused userfaultfds of that process.
    pub(super) fn attach(
        pid: u32,
        userfaults: [OwnedFd; 2],
        library: Library,
        ram: &MemoryFile,
    ) -> Result<Self, TrackerError> {
        let pages = ram.bytes() / PAGE_BYTES;
        let share = u16::try_from(pages / WORKING_SET_SHARE).unwrap_or(u16::MAX);
        Ok(Self {
            devices: Devices::attach(pid, userfaults, &library, ram)?,
            library,
            ram: SharedMapping::new(ram).map_err(TrackerError::call("mmap"))?,
            working_set: WorkingSet::new(pages, working_set::capacity(pages).min(share))
                .map_err(TrackerError::call("allocating the working set"))?,
            dirty: PageSet::new(pages),
            rearming: PageSet::new(pages),
            unarmed: 0..0,
            rearm_requests: 0,
            is_complete: false,
        })
    }

    /// See [`super::Tracker::stop_thread`].
    pub(super) fn stop_thread(&mut self) {
        self.devices.stop_thread();
    }

    /// The tracker of QEMU's mapping, if the kernel has write protection.
    pub(super) fn page_tables(&mut self) -> Option<&mut PageTables> {
        match &mut self.devices {
            Devices::PageTables(tables) => Some(tables),
            Devices::MinorFaults { .. } => None,
        }
    }

    /// See [`super::Tracker::begin`].
    pub(super) fn begin(&mut self) -> Result<(), TrackerError> {
        self.is_complete = false;
        self.devices.begin()?;
        // The library clears only pages that it has reported.
        self.library.request_log()?;
        self.library.receive_log(&mut self.dirty)?;
        self.dirty.clear();
        self.rearming.clear();
        self.working_set.clear();
        self.unarmed = 0..self.dirty.capacity();
        self.is_complete = true;
        Ok(())
    }

    /// See [`super::Tracker::protect_more`].
    pub(super) fn protect_more(&mut self) -> Result<bool, TrackerError> {
        let start = self.unarmed.start;
        self.unarmed.start = self.unarmed.end.min(start + REARMED_AT_ONCE_PAGES);
        self.rearming.insert(start..self.unarmed.start);
        self.checked(Self::rearm)?;
        let are_devices_armed = self
            .page_tables()
            .map_or(Ok(true), PageTables::protect_more)?;
        Ok(are_devices_armed && self.unarmed.is_empty())
    }

    /// See [`super::Tracker::collect`].
    pub(super) fn collect(
        &mut self,
        pages: &mut PageSet,
        purpose: Purpose,
    ) -> Result<(), TrackerError> {
        self.checked(|tracker| tracker.find_written(pages, purpose))
    }

    /// Runs `step` unless an earlier one has failed.
    fn checked(
        &mut self,
        step: impl FnOnce(&mut Self) -> Result<(), TrackerError>,
    ) -> Result<(), TrackerError> {
        if !self.is_complete {
            return Err(TrackerError::Lost);
        }
        step(self).inspect_err(|_| self.is_complete = false)
    }

    fn find_written(&mut self, pages: &mut PageSet, purpose: Purpose) -> Result<(), TrackerError> {
        // The library reads the log meanwhile.
        self.library.request_log()?;
        let found = match &mut self.devices {
            Devices::PageTables(tables) => tables.collect(pages, purpose),
            Devices::MinorFaults { faults, .. } => faults.add_mapped_to(&mut self.dirty),
        };
        self.library.receive_log(&mut self.dirty).and(found)?;
        self.working_set.exclude(&mut self.dirty);
        pages.union_with(&self.dirty);
        if purpose == Purpose::Capture || self.dirty.count() > UNPROTECTED_MAX_PAGES {
            self.working_set.admit(&mut self.dirty);
            std::mem::swap(&mut self.dirty, &mut self.rearming);
        }
        let mut next = 0;
        while let Some(idle) = self.working_set.next_idle(next) {
            next = idle.end;
            self.rearming.insert(idle);
        }
        self.rearm()?;
        self.working_set.compare(&self.ram, pages);
        Ok(())
    }

    /// Makes the log and the minor faults report the next write to the pages of `rearming`.
    fn rearm(&mut self) -> Result<(), TrackerError> {
        if self.rearming.is_empty() {
            return Ok(());
        }
        self.rearm_requests += 1;
        (self.rearming.runs()).try_for_each(|run| self.library.clear(run))?;
        if let Devices::MinorFaults { faults, .. } = &self.devices {
            faults.unmap(&mut self.rearming, &mut self.library)?;
        }
        self.rearming.clear();
        self.library.finish()
    }

    /// Records that the caller captured `content` at byte `offset`.
    pub(super) fn captured(&mut self, offset: usize, content: &[u8]) {
        self.working_set.captured(offset, content);
    }

    /// Returns the unused memory of the working set.
    pub(super) fn release_unused(&mut self) {
        self.working_set.release_unused();
    }

    /// Ages the working set.
    pub(super) fn count_checkpoint(&mut self) {
        self.working_set.tick();
    }

    /// See [`super::Tracker::take_write_faults`]. Faults that KVM resolves itself are not counted.
    pub(super) fn take_write_faults(&self) -> WriteFaults {
        match &self.devices {
            Devices::PageTables(tables) => tables.take_write_faults(),
            Devices::MinorFaults { faults, .. } => faults.take_count(),
        }
    }

    /// See [`super::Tracker::counts`].
    pub(super) fn counts(&self) -> Counts {
        let mut counts = match &self.devices {
            Devices::PageTables(tables) => tables.counts(),
            Devices::MinorFaults { faults, .. } => Counts {
                waiting_faults: faults.total(),
                ..Counts::default()
            },
        };
        counts.compared_pages += self.working_set.count();
        counts.protect_calls += self.rearm_requests;
        counts
    }
}
