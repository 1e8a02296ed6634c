//! Tracks and captures the guest's dirty pages.

use std::ops::ControlFlow;

use super::Guest;
use crate::guest::dirty::{Counts, Purpose, Tracker, TrackerError, WriteFaults};
use crate::guest::error::GuestError;
use crate::guest::qemu::net_sockets::receive;
use crate::guest::{Memory, ProgressCallback};
use crate::limits::PAGE_BYTES;
use crate::support::page_set::PageSet;
use crate::sys::memory::SharedMapping;
use crate::wire::CapturedRun;

impl Memory for Guest {
    type Ram = SharedMapping;

    fn pages(&self) -> usize {
        self.ram_file.bytes() / PAGE_BYTES
    }

    fn ram(&self) -> &SharedMapping {
        &self.ram
    }

    fn ram_mut(&mut self) -> &mut SharedMapping {
        &mut self.ram
    }

    fn track(&mut self) -> Result<(), GuestError> {
        if let Some(handles) = self.tracker_handles.take() {
            self.tracker = Some(handles.attach(self.child.id(), &self.ram_file)?);
        }
        // A failed attach has consumed the handles and cannot be retried. Its error was reported at the time.
        let tracker = self.tracker.as_mut().ok_or(TrackerError::Lost)?;
        Ok(tracker.begin()?)
    }

    fn track_more(&mut self) -> Result<bool, GuestError> {
        let tracker = self.tracker.as_mut().ok_or(TrackerError::Lost)?;
        Ok(tracker.protect_more()?)
    }

    fn tracks_without_full_capture(&self) -> bool {
        !matches!(self.tracker, Some(Tracker::Compare(_)))
    }

    fn capture_runs(&mut self, runs: &[CapturedRun], body: &mut [u8]) {
        if let Some(tracker) = &mut self.tracker {
            return tracker.capture_runs(&self.ram, runs, body);
        }
        for run in runs {
            self.capture(run.ram_offset(), &mut body[run.body_range()]);
        }
    }

    fn capture(&mut self, offset: usize, into: &mut [u8]) {
        match &mut self.tracker {
            Some(tracker) => tracker.capture(&self.ram, offset, into),
            None => self.ram.copy_out(offset, into),
        }
    }

    fn collect_dirty(
        &mut self,
        pages: &mut PageSet,
        on_progress: &mut dyn FnMut(),
    ) -> Result<(), GuestError> {
        let tracker = self.tracker.as_mut().expect("tracking has begun");
        Ok(tracker.collect(pages, on_progress)?)
    }

    fn scan_dirty(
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

    fn take_write_faults(&mut self) -> WriteFaults {
        (self.tracker.as_mut()).map_or_else(WriteFaults::default, Tracker::take_write_faults)
    }

    fn release_unused(&mut self) {
        if let Some(tracker) = &mut self.tracker {
            tracker.release_unused();
        }
    }

    fn compared_pages(&self) -> usize {
        (self.tracker_counts()).map_or_else(|| self.pages(), Counts::cost_in_comparisons)
    }
}

impl Guest {
    /// The tracker's work. `None` before [`Memory::track`] and with the compare tracker.
    pub fn tracker_counts(&self) -> Option<Counts> {
        self.tracker.as_ref()?.counts()
    }
}
