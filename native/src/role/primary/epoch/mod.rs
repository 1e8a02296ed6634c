//! The checkpoint cycle. `scan` measures the running epoch. `pre_copy` and `capture` copy the guest's state. `send`, `batches` and
//! `encoding` transmit the copy, and `acks` handles the answer. `overlap` allows a second checkpoint in flight on a distant link.
//! `references`, `disk_reads` and `disk_writes` keep the guest's disk data from crossing the link twice.

mod acks;
mod batches;
mod capture;
mod disk_reads;
mod disk_writes;
mod encoding;
mod overlap;
mod pre_copy;
mod references;
mod scan;
mod send;
mod spare_memory;

use std::ops::Range;
use std::time::Duration;

use self::disk_reads::DiskReads;
use self::disk_writes::EarlyWrites;
use self::encoding::EncodingCosts;
pub use self::encoding::since;
pub use self::scan::EpochBound;
use self::spare_memory::SpareMemory;
use super::{
    Comparison, Engine, Execution, IdleDetector, Ingress, OutputCommit, Peer, Ports, Scrub,
};
use crate::checkpoint::{
    Compression, EncodingSelector, LinkRate, PageEncoder, Staging, StagingSize,
};
use crate::guest::{GuestError, Memory, Vm};
use crate::role::buffers::CaptureBuffers;
use crate::role::growth::Growth;
use crate::support::fault::{Fault, is_injected};
use crate::support::page_set::PageSet;

/// Takes checkpoints, with the parts that it borrows for that.
pub struct Checkpoints<'a, P: Ports> {
    pub guest: &'a mut Execution<P>,
    pub output: &'a mut OutputCommit,
    pub peer: &'a mut Peer<P>,
    pub capture: &'a mut Capture,
    pub ingress: &'a mut Ingress,
    pub idle: &'a mut IdleDetector,
    pub scrub: &'a mut Scrub,
    pub comparison: &'a mut Comparison,
}

/// One of the page sets of [`Capture`].
#[derive(Debug, Clone, Copy)]
pub enum Pages {
    Pending,
    Captured,
}

/// Tracks which pages the secondary needs, and holds the copy that is being sent.
pub struct Capture {
    staging: Staging,
    encoder: PageEncoder,
    disk_reads: DiskReads,
    early_writes: EarlyWrites,
    staging_size: StagingSize,
    digest_memory: SpareMemory,
    queue_growth: Growth,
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
    pub fn new<P: Ports>(engine: &Engine<P>, buffers: CaptureBuffers) -> Self {
        let (pages, workers) = (buffers.pending.capacity(), engine.ports.encoding_workers());
        Self {
            staging: buffers.staging,
            encoder: PageEncoder::new(engine.sizes, pages, buffers.delta_cache, workers),
            disk_reads: DiskReads::default(),
            early_writes: EarlyWrites::default(),
            staging_size: StagingSize::new(engine.sizes, engine.now()),
            digest_memory: SpareMemory::default(),
            queue_growth: Growth::new(engine.sizes.growth_step_bytes),
            costs: EncodingCosts::new(engine.tuning.compression),
            pending: buffers.pending,
            captured: buffers.captured,
            overlapped: buffers.overlapped,
            last_pages: 0,
        }
    }

    pub fn staging(&self) -> &Staging {
        &self.staging
    }

    pub fn pending(&self) -> &PageSet {
        &self.pending
    }

    /// Whether `page` is pending or in flight.
    pub fn is_owed(&self, page: usize) -> bool {
        [&self.pending, &self.captured, &self.overlapped]
            .iter()
            .any(|set| set.contains(page))
    }

    /// The memory to which queued frames refer.
    pub fn staged(&self) -> &[u8] {
        self.staging.body()
    }

    pub fn staged_pages(&self) -> usize {
        (self.staging.runs().iter().map(|run| run.pages as usize)).sum()
    }

    pub fn chooser(&self) -> &EncodingSelector {
        &self.costs.chooser
    }

    pub fn set_compression(&mut self, compression: Compression) {
        self.costs.chooser.set_compression(compression);
    }

    /// The estimate that initial syncs and checkpoints share.
    pub fn link_rate(&mut self) -> &mut LinkRate {
        &mut self.costs.link
    }

    /// The time on the link for the disk writes of the last acknowledged checkpoint.
    pub fn disk_transfer(&self) -> Duration {
        self.costs.disk_transfer
    }

    pub fn reset_for_new_link(&mut self) {
        // It is unknown which transactions of the previous connection the secondary applied.
        if !is_injected(Fault::StaleBase) {
            self.encoder.forget();
        }
        self.costs.link = LinkRate::with_prior(self.costs.link.ns_per_byte());
        self.costs.slow_acks = 0;
    }

    pub fn mark_all_pending(&mut self) {
        self.pending.fill();
    }

    /// Stages up to `limit` of `pages`, starting at page `from`. Returns where to continue, or `None` if there were none.
    pub fn stage(
        &mut self,
        vm: &mut impl Memory,
        pages: Pages,
        from: usize,
        limit: usize,
    ) -> Option<usize> {
        let set = match pages {
            Pages::Pending => &self.pending,
            Pages::Captured => &self.captured,
        };
        (self.staging).copy(|runs, body| vm.capture_runs(runs, body), set, from, limit)
    }

    /// The likely size of the next checkpoint, in pages.
    fn expected_pages(&self) -> usize {
        self.last_pages.max(self.pending.count())
    }

    /// How many of `pages` do not fit in the staging area.
    fn excess(&self, pages: Pages) -> usize {
        let count = match pages {
            Pages::Pending => self.pending.count(),
            Pages::Captured => self.captured.count(),
        };
        count.saturating_sub(self.staging.pages())
    }

    /// Removes the staged pages from the pending set during an initial sync.
    pub fn mark_staged_sent(&mut self) {
        for run in self.staging.runs() {
            let first =
                usize::try_from(run.first_page).expect("the page index is within guest RAM");
            self.pending.remove(first..first + run.pages as usize);
        }
    }

    /// Empties the pending set during an initial sync. If the sync fails, the next one sends all pages again.
    pub fn mark_all_sent(&mut self) {
        self.pending.clear();
    }

    /// Reads the saved device state and returns its location in the staging area. Call this even after an error, because QEMU
    /// and the guest block until the state is read.
    pub fn finish_save(&mut self, vm: &mut impl Vm) -> Result<Range<usize>, GuestError> {
        let state = self.staging.read_device_state(vm)?;
        vm.confirm_state()?;
        Ok(state)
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
