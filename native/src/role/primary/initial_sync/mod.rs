//! Pre-copy: sends dirty pages in rounds while the guest runs, until few enough remain for the first checkpoint.

mod chunks;
mod disks;
mod rate_limit;
mod test_restore;
mod throttle;

use std::time::{Duration, Instant};

use self::chunks::ChunkCosts;
use self::rate_limit::RateLimit;
use self::test_restore::TestRestoreStage;
use self::throttle::{Convergence, Round, THROTTLE_MAX_PERCENT, Throttle, Verdict};
use super::{Engine, Failure, Ports, Primary};
use crate::checkpoint::Compression;
use crate::control::messages::SyncProgress;
use crate::disk::{ReplicaBitmap, Storage};
use crate::fault::{Fault, is_injected};
use crate::guest::dirty::Purpose;
use crate::guest::{Devices, Memory, SaveReadiness};
use crate::limits::PAGE_BYTES;
use crate::page_set::PageSet;
use crate::wire::CapturedRun;

/// Pre-copy ends when the remaining pages fit in this fraction (1/N) of the staging area.
const REST_DIVISOR: usize = 4;
/// Upper limit on the fraction of pages dirtied again per round, used in the time estimate.
const REWRITTEN_MAX: f64 = 0.9;

/// An initial sync in progress.
#[derive(Debug)]
pub(super) struct InitialSync {
    round: u32,
    /// First page of the next chunk.
    cursor: usize,
    sent_pages: u64,
    since: Instant,
    convergence: Convergence,
    throttle: Throttle,
    /// Counters at the start of the current round.
    began: RoundStart,
    /// Throughput in pages per second, and the fraction of pages dirtied again. Known after the first round.
    rate: Option<(f64, f64)>,
    /// Dirty tracking covers all of RAM. No page may be sent before that.
    is_tracked: bool,
    /// The supervisor has persisted that the peer may hold a replica, so this node can no longer cold-start on its own.
    is_admitted: bool,
    /// Dirty bitmaps of the secondary's disks, collected until there is one for each replicated disk.
    marked: Vec<ReplicaBitmap>,
    /// Disk bytes still to send.
    disk_pending: u64,
    /// Peak number of disk bytes still to send.
    disk_total_bytes: u64,
    /// Disk bytes sent.
    copied: u64,
    /// Start of the current disk round.
    disk_round_start: Instant,
    limit: RateLimit,
    /// No disk batch was ready. The disk reader wakes the event loop when it has one.
    awaits_disk_batch: bool,
    test_restore: TestRestoreStage,
    chunks: ChunkCosts,
}

#[derive(Debug, Clone, Copy)]
struct RoundStart {
    at: Instant,
    sent_pages: u64,
    /// Bytes queued on the link.
    link_bytes: u64,
    /// Disk bytes sent.
    copied: u64,
    /// Disk bytes to send in this round.
    disk_pending: u64,
}

impl InitialSync {
    /// `link_bytes` is the link's current byte count. Nothing is sent until the sync is admitted.
    pub(super) fn new(
        is_admitted: bool,
        staging_pages: usize,
        compression: Compression,
        link_bytes: u64,
        now: Instant,
    ) -> Self {
        Self {
            round: 1,
            cursor: 0,
            sent_pages: 0,
            since: now,
            convergence: Convergence::new(staging_pages / REST_DIVISOR),
            throttle: Throttle::new(now),
            began: RoundStart {
                at: now,
                sent_pages: 0,
                link_bytes,
                copied: 0,
                disk_pending: 0,
            },
            rate: None,
            is_tracked: false,
            is_admitted,
            marked: Vec::new(),
            disk_pending: 0,
            disk_total_bytes: 0,
            copied: 0,
            disk_round_start: now,
            limit: RateLimit::new(now),
            awaits_disk_batch: false,
            test_restore: TestRestoreStage::NotStarted,
            chunks: ChunkCosts::new(compression),
        }
    }

    /// Allows sending. The supervisor has updated the persistent state.
    pub(super) fn admit(&mut self) {
        self.is_admitted = true;
    }

    /// Whether pages may be sent. The replica's RAM must not change during the test restore.
    pub(super) fn is_sending(&self) -> bool {
        self.is_admitted && !matches!(self.test_restore, TestRestoreStage::Running { .. })
    }

    /// Resumes pre-copy after a successful test restore.
    pub(super) fn pass_test_restore(&mut self, link_bytes: u64, now: Instant) {
        self.test_restore = TestRestoreStage::Passed;
        self.convergence.interrupted();
        self.begin_round(link_bytes, now);
    }

    /// Discards the delay that was computed from the previous rate limit.
    pub(super) fn retune(&mut self, now: Instant) {
        self.limit.due = now;
    }

    /// When to try sending next.
    pub(super) fn next(&self, now: Instant) -> Option<Instant> {
        if !self.is_sending() {
            return None;
        }
        if self.awaits_disk_batch {
            return (self.limit.due > now).then_some(self.limit.due);
        }
        Some(self.limit.due.max(now))
    }

    pub(super) fn note_sent(&mut self, runs: &[CapturedRun]) {
        self.sent_pages += runs.iter().map(|run| u64::from(run.pages)).sum::<u64>();
    }

    /// Whether the throttle pauses the guest at `now`. The throttle is off during the test restore.
    pub(super) fn throttles(&mut self, now: Instant) -> bool {
        let percent = self.throttle_percent();
        self.throttle.is_paused(percent, now)
    }

    fn throttle_percent(&self) -> u8 {
        if self.is_sending() {
            self.convergence.throttle_percent()
        } else {
            0
        }
    }

    /// When the throttle next pauses or resumes the guest, if it is active.
    pub(super) fn throttle_due(&self) -> Option<Instant> {
        (self.throttle_percent() > 0).then(|| self.throttle.due())
    }

    /// `disk_pending` is the number of disk bytes still to send.
    pub(super) fn progress(
        &self,
        pending: &PageSet,
        disk_pending: u64,
        now: Instant,
    ) -> SyncProgress {
        let total = pending.capacity() as u64 + self.disk_total_bytes / PAGE_BYTES as u64;
        let left = pending.count() as u64 + disk_pending / PAGE_BYTES as u64;
        let copied = self.disk_total_bytes.saturating_sub(disk_pending);
        let bytes = self.sent_pages * PAGE_BYTES as u64 + copied;
        let elapsed = now.saturating_duration_since(self.since);
        let elapsed_us = u64::try_from(elapsed.as_micros())
            .unwrap_or(u64::MAX)
            .max(1);
        let remaining_seconds = self.rate.or_else(|| {
            let rate = as_f64(bytes / PAGE_BYTES as u64) / elapsed.as_secs_f64();
            (rate >= 1.0).then_some((rate, 0.0))
        });
        let remaining_seconds = remaining_seconds.map(|(rate, rewritten)| {
            let seconds = as_f64(left) / rate.max(1.0) / (1.0 - rewritten.min(REWRITTEN_MAX));
            Duration::try_from_secs_f64(seconds.ceil()).map_or(u64::MAX, |left| left.as_secs())
        });
        SyncProgress {
            percent: u8::try_from(total.saturating_sub(left) * 100 / total.max(1))
                .unwrap_or(100)
                .min(99),
            round: self.round,
            bytes,
            bytes_per_second: bytes.saturating_mul(1_000_000) / elapsed_us,
            remaining_bytes: left * PAGE_BYTES as u64,
            remaining_seconds,
            brake_percent: self.throttle_percent(),
        }
    }

    /// Ends a round with `left` pages remaining and decides how to continue.
    fn end_round(
        &mut self,
        left: usize,
        (is_demoting, is_limited): (bool, bool),
        link_bytes: u64,
        now: Instant,
    ) -> Verdict {
        let began = self.began;
        let sent =
            self.sent_pages - began.sent_pages + (self.copied - began.copied) / PAGE_BYTES as u64;
        let seconds = (now.saturating_duration_since(began.at).as_secs_f64()).max(1e-6);
        // The first round may consist mostly of zero pages, which use no bandwidth. Later rounds are representative.
        let carried = if began.sent_pages == 0 {
            (link_bytes - began.link_bytes) / PAGE_BYTES as u64
        } else {
            sent
        };
        let pages_per_second = as_f64(carried) / seconds;
        if sent > 0 {
            let rewritten = as_f64(left as u64) / as_f64(sent);
            self.rate = Some((pages_per_second, rewritten));
        }
        let before = self.convergence.throttle_percent();
        let round = Round {
            sent: usize::try_from(sent).unwrap_or(usize::MAX),
            pages_per_second,
            seconds,
            left,
        };
        let verdict = if is_limited && self.convergence.is_stalled(round) {
            // The limit exists to protect other traffic. It must neither throttle the guest nor leave it unprotected.
            tracing::info!(
                left,
                "the guest dirties memory faster than resync_rate allows; sending the rest without a limit"
            );
            self.limit.covers_ram = false;
            Verdict::Continue
        } else {
            self.convergence.evaluate(round, is_demoting)
        };
        let percent = self.convergence.throttle_percent();
        if percent != before {
            tracing::warn!(
                round = self.round,
                left,
                percent,
                "the guest dirties memory faster than the link can transfer it; throttling the guest until the initial sync completes"
            );
        }
        self.begin_round(link_bytes, now);
        verdict
    }

    fn begin_round(&mut self, link_bytes: u64, now: Instant) {
        self.round += 1;
        self.cursor = 0;
        self.began = RoundStart {
            at: now,
            sent_pages: self.sent_pages,
            link_bytes,
            copied: self.copied,
            disk_pending: self.disk_pending,
        };
    }
}

#[expect(clippy::cast_precision_loss, reason = "page counts are far below 2^52")]
fn as_f64(pages: u64) -> f64 {
    pages as f64
}

impl<P: Ports> Primary<P> {
    /// Sends the next chunk if the link is idle. After the last round, takes the first checkpoint.
    pub(super) fn advance_initial_sync(&mut self, engine: &mut Engine<P>) -> Result<(), Failure> {
        let (Some(initial_sync), Some(link)) = (&mut self.initial_sync, self.peer.sender()) else {
            return Ok(());
        };
        if !link.outgoing.is_empty() || !initial_sync.is_sending() {
            return Ok(());
        }
        if self.output.is_writing_back() {
            // The disk writes of an earlier epoch are still being written back. The new replica would miss them.
            return Ok(());
        }
        if self.guest.disks().are_failing() {
            // The first checkpoint would pause the guest until the disk recovers. A running guest can still serve
            // clients or free space.
            return Ok(());
        }
        if self.guest.delays_save() {
            // The end of a round may save the guest.
            return Ok(());
        }
        if !initial_sync.is_tracked && !is_injected(Fault::CaptureUntracked) {
            // Enable tracking in steps, so that the event loop keeps handling the traffic of a large guest.
            initial_sync.is_tracked = self.guest.track_more().map_err(Failure::Tracking)?;
            return Ok(());
        }
        initial_sync.chunks.drained(engine.now());
        if !self.send_disk_batch(engine)? {
            return Ok(());
        }
        let is_limited = self.limits_ram_rate(engine);
        let Some(initial_sync) = &mut self.initial_sync else {
            return Ok(());
        };
        let began = engine.now();
        if !is_limited {
            initial_sync.limit.due = initial_sync.limit.due.min(began);
        } else if began < initial_sync.limit.due {
            return Ok(());
        }
        if let Some(next) = self.capture.stage_pending(
            &mut self.guest,
            initial_sync.cursor,
            engine.sizes.initial_sync_chunk_pages,
        ) {
            self.capture.mark_staged_sent();
            initial_sync.note_sent(self.capture.staging().runs());
            initial_sync.cursor = next;
            let before = self.encoded_bytes();
            self.send_chunk(engine);
            if is_limited {
                self.delay_next_chunk(engine, began, before);
            }
            return Ok(());
        }
        if !initial_sync.has_copied() {
            initial_sync.awaits_disk_batch = true;
            return Ok(());
        }
        self.finish_round(engine, is_limited)
    }

    /// Scans for the pages of the next round, and decides whether there is one.
    fn finish_round(&mut self, engine: &mut Engine<P>, is_limited: bool) -> Result<(), Failure> {
        if !self.scan_dirty_pages(engine, Purpose::Capture)? {
            // The output buffer is nearly full. The next iteration pauses the guest.
            return Ok(());
        }
        let (Some(initial_sync), Some(link)) = (&mut self.initial_sync, self.peer.sender()) else {
            return Ok(());
        };
        let disk_pending = usize::try_from(initial_sync.disk_pending).unwrap_or(usize::MAX);
        let left = self.capture.pending().count() + disk_pending / PAGE_BYTES;
        let is_demoting = self.demotion.is_some();
        let now = engine.now();
        match initial_sync.end_round(
            left,
            (is_demoting, is_limited),
            link.outgoing.bytes_encoded(),
            now,
        ) {
            Verdict::Continue => Ok(()),
            Verdict::StopAndCopy => match self.prepare_save(engine) {
                Ok(SaveReadiness::Ready(stopping_for)) => {
                    self.stop_and_copy(engine, left, stopping_for)
                }
                Ok(SaveReadiness::Postponed) => Ok(()),
                Err(error) => Err(Failure::Save(error)),
            },
            Verdict::Abort => {
                let why = format!(
                    "initial sync to {} does not converge with the guest throttled to {}%; use a faster link",
                    self.peer_name(),
                    100 - THROTTLE_MAX_PERCENT
                );
                Err(Failure::Sync(why))
            }
        }
    }

    /// Saves the guest with `left` pages remaining: first for the test restore, then for the first checkpoint.
    fn stop_and_copy(
        &mut self,
        engine: &mut Engine<P>,
        left: usize,
        stopping_for: Duration,
    ) -> Result<(), Failure> {
        let is_tested = |sync: &mut InitialSync| sync.test_restore != TestRestoreStage::NotStarted;
        let Some(initial_sync) = self.initial_sync.take_if(is_tested) else {
            return self.begin_test_restore(engine, stopping_for);
        };
        tracing::info!(
            rounds = initial_sync.round,
            left,
            sent = initial_sync.sent_pages,
            elapsed = ?engine.now().saturating_duration_since(initial_sync.since),
            "initial sync converged"
        );
        self.capture
            .set_link_rate(initial_sync.chunks.ns_per_byte());
        self.first_checkpoint(engine, stopping_for)
    }
}
