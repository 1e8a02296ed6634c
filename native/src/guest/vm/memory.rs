//! Guest RAM and dirty-page tracking.

use std::ops::ControlFlow;

use super::network::Receive;
use crate::guest::dirty::{Purpose, WriteFaults};
use crate::guest::error::GuestError;
use crate::support::page_set::PageSet;
use crate::sys::memory::SharedMapping;
use crate::wire::CapturedRun;

/// Guest RAM. It can change concurrently, so callers copy data and never borrow it.
pub trait Ram {
    /// Size in bytes.
    fn bytes(&self) -> usize;

    /// Copies `into.len()` bytes from `offset`.
    ///
    /// # Panics
    /// Panics if the range lies outside RAM, like the other methods.
    fn copy_out(&self, offset: usize, into: &mut [u8]);

    /// Like [`Ram::copy_out`], for a slow sweep over all RAM.
    fn sweep(&self, offset: usize, into: &mut [u8]) {
        self.copy_out(offset, into);
    }

    /// Copies `from` to `offset`.
    fn copy_in(&mut self, offset: usize, from: &[u8]);

    /// Like [`Ram::copy_in`], for bulk data that will not be rewritten soon.
    fn write_through(&mut self, offset: usize, from: &[u8]) {
        self.copy_in(offset, from);
    }

    /// Zeroes `bytes` bytes at `offset`.
    fn zero(&mut self, offset: usize, bytes: usize);

    /// Like [`Ram::zero`], for a large range that is probably zero already.
    fn zero_through(&mut self, offset: usize, bytes: usize) {
        self.zero(offset, bytes);
    }
}

impl Ram for SharedMapping {
    fn bytes(&self) -> usize {
        Self::bytes(self)
    }

    fn copy_out(&self, offset: usize, into: &mut [u8]) {
        Self::copy_out(self, offset, into);
    }

    fn sweep(&self, offset: usize, into: &mut [u8]) {
        Self::sweep(self, offset, into);
    }

    fn copy_in(&mut self, offset: usize, from: &[u8]) {
        Self::copy_in(self, offset, from);
    }

    fn write_through(&mut self, offset: usize, from: &[u8]) {
        Self::write_through(self, offset, from);
    }

    fn zero(&mut self, offset: usize, bytes: usize) {
        Self::zero(self, offset, bytes);
    }

    fn zero_through(&mut self, offset: usize, bytes: usize) {
        Self::zero_through(self, offset, bytes);
    }
}

/// A callback that runs periodically during a long operation. `Break` interrupts the operation.
pub type ProgressCallback<'a> = dyn FnMut(&Receive<'_>) -> ControlFlow<()> + 'a;

/// Gives access to guest RAM and finds the pages that the guest has written.
#[expect(clippy::missing_errors_doc, reason = "documented on `Vm`")]
pub trait Memory {
    /// Guest RAM.
    type Ram: Ram;

    /// Whether the scrub can compare this RAM with a replica's.
    const HAS_SCRUB: bool = true;

    /// Pages of RAM.
    fn pages(&self) -> usize;

    /// Guest RAM.
    fn ram(&self) -> &Self::Ram;

    /// Mutable access to guest RAM.
    fn ram_mut(&mut self) -> &mut Self::Ram;

    /// Starts or restarts dirty-page tracking and discards earlier dirty pages. Tracking is active once
    /// [`Self::track_more`] returns true.
    fn track(&mut self) -> Result<(), GuestError>;

    /// Continues the setup from [`Self::track`] for a few milliseconds. Returns true when all RAM is tracked.
    fn track_more(&mut self) -> Result<bool, GuestError> {
        Ok(true)
    }

    /// Whether [`Self::track`] works without an initial capture of all RAM.
    fn tracks_without_full_capture(&self) -> bool {
        true
    }

    /// Copies whole pages at `offset` for replication. Read dirty pages only with this method, and only after collecting
    /// them.
    fn capture(&mut self, offset: usize, into: &mut [u8]) {
        self.ram().copy_out(offset, into);
    }

    /// Like [`Memory::capture`], for `runs` whose places in `body` ascend.
    fn capture_runs(&mut self, runs: &[CapturedRun], body: &mut [u8]) {
        for run in runs {
            self.capture(run.ram_offset(), &mut body[run.body_range()]);
        }
    }

    /// Adds the pages written since the last call to `pages`. Calls `on_progress` periodically during a long scan.
    ///
    /// # Panics
    /// If [`Self::track`] was never called.
    fn collect_dirty(
        &mut self,
        pages: &mut PageSet,
        on_progress: &mut dyn FnMut(),
    ) -> Result<(), GuestError>;

    /// Like [`Self::collect_dirty`], for a running guest. The callback can receive guest packets and interrupt the scan.
    /// The next call finds the skipped pages. The default suits a scan that finishes immediately.
    fn scan_dirty(
        &mut self,
        pages: &mut PageSet,
        _: Purpose,
        _: &mut ProgressCallback<'_>,
    ) -> Result<ControlFlow<()>, GuestError> {
        let found = self.collect_dirty(pages, &mut || ());
        found.map(ControlFlow::Continue)
    }

    /// The number of pages whose contents a dirty-page scan compares.
    fn compared_pages(&self) -> usize {
        self.pages()
    }

    /// Returns the write faults that dirty-page tracking has caused since the last call.
    fn take_write_faults(&mut self) -> WriteFaults {
        WriteFaults::default()
    }

    /// Returns the unused memory of dirty-page tracking to the kernel.
    fn release_unused(&mut self) {}
}
