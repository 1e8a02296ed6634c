//! Dirty page tracking for guest RAM. It covers every writer in QEMU: vCPUs, devices and firmware.
//!
//! # Contract
//! [`Tracker::collect`] reports every *changed* page. If the caller captures each reported page, its copy equals guest RAM after a
//! collection with the guest paused.
//!
//! A write that leaves a page's contents unchanged may or may not be reported. [`compare`] never sees such a write.
//! [`page_tables`] can miss it, because it compares the [`working_set`] and the chunks that turn hot or cold. A test that
//! expects a dirty page must therefore write new data. Fresh memory already contains zeros. A reported page may be reported
//! again until it is captured.
//!
//! [`page_tables`] needs Linux 6.1, and 6.7 for the scanning [`Strategy`] variants. [`kvm_log`] needs KVM, but no write
//! protection. [`compare`] works on any kernel but is slow. [`choice`] selects one of them.

pub mod choice;
mod compare;
mod costs;
mod fault_handler;
mod hotness;
mod kvm_log;
mod layout;
mod page_tables;
mod ram_lock;
mod strategy;
mod sweeps;
#[cfg(test)]
mod tests;
mod tracked_ram;
mod working_set;
mod write_faults;

use std::io;
use std::ops::ControlFlow;
use std::os::fd::OwnedFd;

pub use compare::Compare;
pub use kvm_log::{KvmLog, Library};
pub use layout::Layout;
pub use page_tables::PageTables;
pub use strategy::Strategy;
pub use tracked_ram::Counts;
pub use write_faults::WriteFaults;

use crate::support::page_set::PageSet;
use crate::sys::memory::{MemoryFile, SharedMapping};
use crate::wire::CapturedRun;

/// A dirty-page tracking error.
#[derive(Debug, thiserror::Error)]
pub enum TrackerError {
    /// The kernel is too old.
    #[error("the kernel rejected userfaultfd write protection: set tracker to \"auto\"")]
    Kernel(#[source] io::Error),
    /// QEMU does not map guest RAM as expected.
    #[error("QEMU (pid {pid}) does not map all guest RAM exactly once")]
    Mapping {
        /// QEMU's process id.
        pid: u32,
    },
    /// A part of the memory file was freed.
    #[error("a part of guest RAM was discarded: do not use a QEMU device that frees guest memory")]
    Hole,
    /// A system call failed.
    #[error("{step} failed")]
    Call {
        /// The failed operation.
        step: &'static str,
        /// The underlying error.
        #[source]
        source: io::Error,
    },
    /// Tracking is disabled by an earlier failure.
    #[error("dirty-page tracking is disabled after an earlier error: restart or move the guest")]
    Lost,
}

impl TrackerError {
    fn call(step: &'static str) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Call { step, source }
    }
}

/// Why the caller scans for dirty pages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// To capture them. The next scan reports only later changes.
    Capture,
    /// To count them. The tracker may leave them writable, which saves their next faults, and then reports them again.
    Count,
}

/// What QEMU's process has handed over for a tracker.
#[derive(Debug)]
pub enum Handles {
    /// Two userfaultfds.
    PageTables([OwnedFd; 2], Strategy),
    /// Two userfaultfds, and the connection to the preload library.
    KvmLog([OwnedFd; 2], Library),
}

impl Handles {
    /// The address at which QEMU's process maps the memory file a second time.
    pub fn kvm_mapping(&self) -> Option<u64> {
        match self {
            Self::PageTables(..) => None,
            Self::KvmLog(_, library) => Some(library.kvm_mapping()),
        }
    }

    /// Attaches to the memory file `ram` in process `pid`. Tracking starts with [`Tracker::begin`].
    ///
    /// # Errors
    /// A [`TrackerError`].
    pub fn attach(self, pid: u32, ram: &MemoryFile) -> Result<Tracker, TrackerError> {
        match self {
            Self::PageTables(userfaults, strategy) => {
                PageTables::attach(pid, userfaults, ram, strategy).map(Tracker::PageTables)
            }
            Self::KvmLog(userfaults, library) => {
                KvmLog::attach(pid, userfaults, library, ram).map(Tracker::KvmLog)
            }
        }
    }
}

/// Finds the changed pages.
#[derive(Debug)]
pub enum Tracker {
    /// Uses QEMU's page tables.
    PageTables(PageTables),
    /// Uses KVM's dirty log for the vCPUs.
    KvmLog(KvmLog),
    /// Compares RAM with the captured contents.
    Compare(Compare),
}

impl Tracker {
    /// Starts tracking and discards earlier dirty pages and failures. The caller must capture all RAM once
    /// [`Tracker::protect_more`] returns true.
    ///
    /// # Errors
    /// A [`TrackerError`].
    pub fn begin(&mut self) -> Result<(), TrackerError> {
        match self {
            Self::PageTables(tracker) => tracker.begin(),
            Self::KvmLog(tracker) => tracker.begin(),
            // The full capture refreshes the reference copy.
            Self::Compare(_) => Ok(()),
        }
    }

    /// Stops the thread that resolves faults, and waits for its current batch. A later write of QEMU blocks.
    pub fn stop_thread(&mut self) {
        match self {
            Self::PageTables(tracker) => tracker.stop_thread(),
            Self::KvmLog(tracker) => tracker.stop_thread(),
            Self::Compare(_) => {}
        }
    }

    /// Write-protects the next batch of RAM and returns true when done. A batch takes a few milliseconds, and 16 GiB take
    /// more than a second in total.
    ///
    /// # Errors
    /// A [`TrackerError`].
    pub fn protect_more(&mut self) -> Result<bool, TrackerError> {
        match self {
            Self::PageTables(tracker) => tracker.protect_more(),
            Self::KvmLog(tracker) => tracker.protect_more(),
            Self::Compare(_) => Ok(true),
        }
    }

    /// Starts tracking and write-protects all RAM in one call.
    ///
    /// # Errors
    /// A [`TrackerError`].
    pub fn rearm_all(&mut self) -> Result<(), TrackerError> {
        self.begin()?;
        while !self.protect_more()? {}
        Ok(())
    }

    /// Adds every page changed since the last call to `pages`. The guest may run. Calls `on_progress` every few milliseconds.
    ///
    /// `pages` is then the only record of these changes, so the caller must keep it (I5). The caller must capture the pages
    /// after this call.
    ///
    /// # Errors
    /// After a [`TrackerError`], `pages` may be incomplete. Captures are invalid until the next [`Tracker::begin`].
    pub fn collect(
        &mut self,
        pages: &mut PageSet,
        on_progress: &mut dyn FnMut(),
    ) -> Result<(), TrackerError> {
        let mut on = || {
            on_progress();
            ControlFlow::Continue(())
        };
        self.scan(pages, Purpose::Capture, &mut on).map(|_| ())
    }

    /// Like [`Tracker::collect`], but stops if `on_progress` returns `Break`. The next call finds the skipped pages.
    ///
    /// # Errors
    /// See [`Tracker::collect`].
    pub fn scan(
        &mut self,
        pages: &mut PageSet,
        purpose: Purpose,
        on_progress: &mut dyn FnMut() -> ControlFlow<()>,
    ) -> Result<ControlFlow<()>, TrackerError> {
        match self {
            Self::PageTables(tracker) => tracker.collect(pages, purpose).map(ControlFlow::Continue),
            Self::KvmLog(tracker) => tracker.collect(pages, purpose).map(ControlFlow::Continue),
            Self::Compare(tracker) => Ok(tracker.scan(pages, on_progress)),
        }
    }

    /// Copies whole pages at `offset` to `into`. Later changes are relative to this copy. The guest may be running.
    pub fn capture(&mut self, ram: &SharedMapping, offset: usize, into: &mut [u8]) {
        match self.page_tables() {
            Some(tables) => tables.capture(ram, offset, into),
            None => ram.copy_out(offset, into),
        }
        self.captured(offset, into);
    }

    /// Like [`Tracker::capture`], for `runs` whose places in `body` ascend.
    pub fn capture_runs(&mut self, ram: &SharedMapping, runs: &[CapturedRun], body: &mut [u8]) {
        let is_shared = (self.page_tables()).is_some_and(|it| it.capture_shared(ram, runs, body));
        for run in runs {
            let place = &mut body[run.body_range()];
            if is_shared {
                self.captured(run.ram_offset(), place);
            } else {
                self.capture(ram, run.ram_offset(), place);
            }
        }
    }

    /// The tracker of QEMU's page tables. Every capture must go through it.
    fn page_tables(&mut self) -> Option<&mut PageTables> {
        match self {
            Self::PageTables(tracker) => Some(tracker),
            Self::KvmLog(tracker) => tracker.page_tables(),
            Self::Compare(_) => None,
        }
    }

    /// Updates the reference copies that are not those of the page tables.
    fn captured(&mut self, offset: usize, content: &[u8]) {
        match self {
            Self::PageTables(_) => {}
            Self::KvmLog(tracker) => tracker.captured(offset, content),
            Self::Compare(tracker) => tracker.captured(offset, content),
        }
    }

    /// The tracker's work. `None` for the compare tracker, which examines every page.
    pub fn counts(&self) -> Option<Counts> {
        match self {
            Self::PageTables(tracker) => Some(tracker.counts()),
            Self::KvmLog(tracker) => Some(tracker.counts()),
            Self::Compare(_) => None,
        }
    }

    /// Returns the write faults that collections have found since the last call.
    pub fn take_write_faults(&mut self) -> WriteFaults {
        match self {
            Self::PageTables(tracker) => tracker.take_write_faults(),
            Self::KvmLog(tracker) => tracker.take_write_faults(),
            Self::Compare(_) => WriteFaults::default(),
        }
    }

    /// Returns the memory that the working set has needed earlier.
    pub fn release_unused(&mut self) {
        if let Some(tables) = self.page_tables() {
            tables.release_unused();
        }
        if let Self::KvmLog(tracker) = self {
            tracker.release_unused();
        }
    }

    /// Prepares a checkpoint pause, so that any waiting happens before the guest stops.
    pub fn begin_pause(&mut self) {
        if let Some(tables) = self.page_tables() {
            tables.begin_pause();
        }
        if let Self::KvmLog(tracker) = self {
            tracker.count_checkpoint();
        }
    }

    /// Ends the checkpoint pause.
    pub fn end_pause(&mut self) {
        if let Some(tables) = self.page_tables() {
            tables.end_pause();
        }
    }
}
