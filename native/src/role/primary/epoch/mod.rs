//! The checkpoint cycle. `pre_copy` and `capture` copy the guest's state. `send` and `encoding` transmit the copy.
//! `output_commit` buffers the guest's output, handles the ack and releases the output. `acks` connects it to the
//! rest of the primary. `overlap` allows a second checkpoint in flight on a distant link.

mod acks;
mod capture;
mod encoding;
mod in_flight;
mod output_commit;
mod overlap;
mod pause_timer;
mod pre_copy;
mod send;

use std::ops::Range;

use self::encoding::EncodingCosts;
pub(super) use self::encoding::since;
pub(super) use self::in_flight::InFlight;
pub(super) use self::output_commit::{Mode, OutputCommit};
pub(super) use self::pause_timer::PauseTimer;
pub(super) use self::send::pages_in;
use crate::checkpoint::{Compression, DeltaCache, EncodingSelector, Staging};
use crate::fault::{Fault, is_injected};
use crate::guest::{GuestError, Memory, Vm};
use crate::page_set::PageSet;
use crate::role::buffers::CaptureBuffers;

/// Tracks which pages the secondary needs, and holds the copy that is being sent.
pub(super) struct Capture {
    staging: Staging,
    /// The secondary's committed contents of frequently written pages.
    delta_cache: DeltaCache,
    costs: EncodingCosts,
    /// Pages still to send, in addition to those dirtied since the last scan (I5).
    pending: PageSet,
    /// Pages of the checkpoint that is being captured or is in flight.
    captured: PageSet,
    /// Pages of the earlier checkpoint while two are in flight.
    overlapped: PageSet,
    /// Number of pages in the last checkpoint.
    last_pages: usize,
}

impl Capture {
    pub(super) fn new(buffers: CaptureBuffers, compression: Compression) -> Self {
        Self {
            staging: buffers.staging,
            delta_cache: buffers.delta_cache,
            costs: EncodingCosts::new(compression),
            pending: buffers.pending,
            captured: buffers.captured,
            overlapped: buffers.overlapped,
            last_pages: 0,
        }
    }

    pub(super) fn staging(&self) -> &Staging {
        &self.staging
    }

    pub(super) fn pending(&self) -> &PageSet {
        &self.pending
    }

    pub(super) fn pending_mut(&mut self) -> &mut PageSet {
        &mut self.pending
    }

    pub(super) fn chooser(&self) -> &EncodingSelector {
        &self.costs.chooser
    }

    pub(super) fn set_compression(&mut self, compression: Compression) {
        self.costs.chooser.set_compression(compression);
    }

    /// Restarts the link estimate from the rate that an initial sync measured.
    pub(super) fn set_link_rate(&mut self, ns_per_byte: Option<f64>) {
        self.costs.reset_link_rate(ns_per_byte);
    }

    pub(super) fn reset_for_new_link(&mut self) {
        // It is unknown which transactions of the previous connection the secondary applied.
        if !is_injected(Fault::StaleBase) {
            self.delta_cache.forget();
        }
        self.costs.reset_link_rate(None);
        self.costs.slow_acks = 0;
    }

    pub(super) fn mark_all_pending(&mut self) {
        self.pending.fill();
    }

    /// Adds the paused guest's dirty pages to the pending set.
    pub(super) fn collect_pending(
        &mut self,
        guest: &mut impl Memory,
        alive: &mut impl FnMut(),
    ) -> Result<(), GuestError> {
        guest.collect_dirty(&mut self.pending, alive)
    }

    /// Stages up to `limit` pending pages, starting at page `from`. Returns where to continue, or `None` if there were none.
    pub(super) fn stage_pending(
        &mut self,
        guest: &mut impl Memory,
        from: usize,
        limit: usize,
    ) -> Option<usize> {
        self.staging.copy(
            |offset, into| guest.capture(offset, into),
            &self.pending,
            from,
            limit,
        )
    }

    /// Like [`Self::stage_pending`], for the pages of the transaction in flight.
    fn stage_captured(
        &mut self,
        guest: &mut impl Memory,
        from: usize,
        limit: usize,
    ) -> Option<usize> {
        self.staging.copy(
            |offset, into| guest.capture(offset, into),
            &self.captured,
            from,
            limit,
        )
    }

    /// Removes the staged pages from the pending set during an initial sync.
    pub(super) fn mark_staged_sent(&mut self) {
        for run in self.staging.runs() {
            let first =
                usize::try_from(run.first_page).expect("the page index is within guest RAM");
            self.pending.remove(first..first + run.pages as usize);
        }
    }

    /// Empties the pending set during an initial sync. If the sync fails, the next one sends all pages again.
    pub(super) fn mark_all_sent(&mut self) {
        self.pending.clear();
    }

    /// Reads the saved device state and returns its location in the staging area.
    pub(super) fn read_device_state(
        &mut self,
        guest: &mut impl Vm,
    ) -> Result<Range<usize>, GuestError> {
        self.staging.read_device_state(guest)
    }

    /// Makes the pages of a failed transaction pending again (I5).
    fn roll_back(&mut self) {
        if !is_injected(Fault::DropPendingPages) {
            self.pending.union_with(&self.captured);
        }
        if !is_injected(Fault::DropOverlappedPages) {
            self.pending.union_with(&self.overlapped);
        }
        self.captured.clear();
        self.overlapped.clear();
    }
}
