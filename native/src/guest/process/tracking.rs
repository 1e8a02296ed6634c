//! Tracks and captures the guest's dirty pages.

use std::ops::ControlFlow;

use super::Guest;
use super::network::receive;
use crate::guest::dirty::{Counts, PageTables, Purpose, Tracker, TrackerError, WriteFaults};
use crate::guest::error::GuestError;
use crate::guest::pages::PageSet;
use crate::guest::vm::ProgressCallback;

impl Guest {
    /// Starts or restarts dirty-page tracking and discards earlier dirty pages. Tracking is active once
    /// [`Guest::track_more`] returns true.
    ///
    /// # Errors
    /// A [`TrackerError`] as [`GuestError`].
    pub fn track(&mut self) -> Result<(), GuestError> {
        if let Some((userfaults, strategy)) = self.userfaults.take() {
            let tracker =
                PageTables::attach(self.child.id(), userfaults, &self.ram_file, strategy)?;
            self.tracker = Some(Tracker::PageTables(tracker));
        }
        // A failed attach has consumed the userfaultfds and cannot be retried. Its error was reported at the time.
        let tracker = self.tracker.as_mut().ok_or(TrackerError::Lost)?;
        Ok(tracker.begin()?)
    }

    /// Continues the setup from [`Guest::track`] for a few milliseconds. Returns true when all RAM is tracked.
    ///
    /// # Errors
    /// A [`TrackerError`] as [`GuestError`].
    pub fn track_more(&mut self) -> Result<bool, GuestError> {
        let tracker = self.tracker.as_mut().ok_or(TrackerError::Lost)?;
        Ok(tracker.protect_more()?)
    }

    /// Copies whole pages at `offset` to `into`, for replication.
    pub fn capture(&mut self, offset: usize, into: &mut [u8]) {
        match &mut self.tracker {
            Some(tracker) => tracker.capture(&self.ram, offset, into),
            None => self.ram.copy_out(offset, into),
        }
    }

    /// Adds the pages written since the last call to `pages`. Calls `on_progress` periodically during a long scan.
    ///
    /// # Errors
    /// A [`TrackerError`] as [`GuestError`].
    ///
    /// # Panics
    /// If [`Guest::track`] was never called.
    pub fn collect_dirty(
        &mut self,
        pages: &mut PageSet,
        on_progress: &mut dyn FnMut(),
    ) -> Result<(), GuestError> {
        let tracker = self.tracker.as_mut().expect("tracking has begun");
        Ok(tracker.collect(pages, on_progress)?)
    }

    /// Like [`Guest::collect_dirty`], for a running guest. `on_progress` can receive guest packets and interrupt the scan.
    /// The next call finds the skipped pages.
    ///
    /// # Errors
    /// A [`TrackerError`] as [`GuestError`].
    ///
    /// # Panics
    /// If [`Guest::track`] was never called.
    pub fn scan_dirty(
        &mut self,
        pages: &mut PageSet,
        purpose: Purpose,
        on_progress: &mut ProgressCallback<'_>,
    ) -> Result<ControlFlow<()>, GuestError> {
        let tracker = self.tracker.as_mut().expect("tracking has begun");
        let net = &self.net;
        let found = tracker.scan(pages, purpose, &mut || {
            on_progress(&|into| receive(net, into))
        });
        Ok(found?)
    }

    /// Returns the write faults that dirty-page tracking has caused since the last call.
    pub fn take_write_faults(&mut self) -> WriteFaults {
        (self.tracker.as_mut()).map_or_else(WriteFaults::default, Tracker::take_write_faults)
    }

    /// The work of the page-table tracker. `None` before [`Guest::track`] and with the compare tracker.
    pub fn tracker_counts(&self) -> Option<Counts> {
        self.tracker.as_ref()?.counts()
    }

    /// Whether [`Guest::track`] works without an initial capture of all RAM.
    pub fn tracks_without_full_capture(&self) -> bool {
        !matches!(self.tracker, Some(Tracker::Compare(_)))
    }
}
