//! Pre-copy: sends dirty pages in rounds while the guest runs, until few enough remain for the first checkpoint.
//!
//! The secondary writes through the memory file, because its mapping would take a page fault for each page. The kernel clears a
//! page at its first use, so both sides avoid large ranges that the guest has never used. The primary reads such a range through
//! the file, and the secondary writes zeros only where it finds other data. The primary reads all other RAM through its mapping,
//! so that later checkpoints take no page faults.

mod chunks;
mod disks;
mod pace;
mod test_restore;
mod throttle;

use std::time::{Duration, Instant};

use self::chunks::ChunkCosts;
use self::pace::Pace;
use self::test_restore::TestRestoreStage;
use self::throttle::{Convergence, Round, THROTTLE_MAX_PERCENT, Throttle, Verdict};
use super::epoch::Pages;
use super::{Checkpoints, Engine, Failure, Ports};
use crate::checkpoint::Compression;
use crate::control::messages::SyncProgress;
use crate::disk::{ReplicaBitmap, Storage};
use crate::guest::dirty::Purpose;
use crate::guest::{Devices, Memory, SaveReadiness};
use crate::limits::PAGE_BYTES;
use crate::link::SendLimits;
use crate::support::fault::{Fault, is_injected};
use crate::support::page_set::PageSet;
use crate::support::report::ReasonCode;

/// Pre-copy ends when the remaining pages fit in this fraction (1/N) of the staging area.
const REST_DIVISOR: usize = 4;
/// Upper limit on the fraction of pages dirtied again per round, used in the time estimate.
const REWRITTEN_MAX: f64 = 0.9;

/// An initial sync in progress.
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
#[derive(Debug)]
pub struct InitialSync {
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
    /// `DiskBegin` has been sent.
    has_begun_disks: bool,
    /// Disk bytes still to send.
    disk_pending: u64,
    /// Peak number of disk bytes still to send.
    disk_total_bytes: u64,
    /// Disk bytes sent.
    copied: u64,
    /// Start of the current disk round.
    disk_round_start: Instant,
    /// Earliest time for the next disk batch or chunk of RAM under `resync_rate`.
    next_send: Instant,
    /// `resync_rate` applies to RAM, because the rounds still shrink under it.
    limits_ram: bool,
    /// No disk batch was ready. The disk reader wakes the event loop when it has one.
    awaits_disk_batch: bool,
    test_restore: TestRestoreStage,
    chunks: ChunkCosts,
    /// `None` once the sync has become too urgent to yield the link.
    pace: Option<Pace>,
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
    pub fn new(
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
            has_begun_disks: false,
            disk_pending: 0,
            disk_total_bytes: 0,
            copied: 0,
            disk_round_start: now,
            next_send: now,
            limits_ram: true,
            awaits_disk_batch: false,
            test_restore: TestRestoreStage::NotStarted,
            chunks: ChunkCosts::new(compression),
            pace: Some(Pace::new(link_bytes, now)),
        }
    }

    /// Allows sending. The supervisor has updated the persistent state.
    pub fn admit(&mut self) {
        self.is_admitted = true;
    }

    /// Whether pages may be sent. The replica's RAM must not change during the test restore.
    fn is_sending(&self) -> bool {
        self.is_admitted && !self.awaits_test_restore()
    }

    /// Resumes pre-copy after a successful test restore.
    pub fn pass_test_restore(&mut self, link_bytes: u64, now: Instant) {
        self.test_restore = TestRestoreStage::Passed;
        self.convergence.interrupted();
        self.begin_round(link_bytes, now);
    }

    /// Discards the delay that was computed from the previous rate limit.
    pub fn retune(&mut self, now: Instant) {
        self.next_send = now;
    }

    /// When to try sending next.
    pub fn next(&self, now: Instant) -> Option<Instant> {
        if !self.is_sending() {
            return None;
        }
        if self.awaits_disk_batch {
            return (self.next_send > now).then_some(self.next_send);
        }
        Some(self.next_send.max(now))
    }

    /// When the link needs its next allowance.
    pub fn pace_due(&self) -> Option<Instant> {
        (self.pace.as_ref().filter(|pace| pace.is_yielding())).map(Pace::due)
    }

    /// Yields the link to the checkpoints of other guests, unless clients or a switchover wait for this replica.
    fn share_link<P: Ports>(&mut self, engine: &Engine<P>, parts: &mut Checkpoints<P>) {
        if !parts.output.is_solo() || parts.guest.lifecycle.is_demoting() {
            self.stop_yielding();
        }
        let (now, Some(link)) = (engine.now(), parts.peer.sender()) else {
            return;
        };
        match &mut self.pace {
            Some(pace) if now >= pace.due() => {
                let request = engine.ports.last_link_request();
                link.limit(pace.update(link.outgoing.bytes_written(), request, now));
            }
            Some(_) => {}
            None => link.limit(SendLimits::default()),
        }
    }

    /// Takes an equal share of the link from now on. Returns whether the sync has yielded before.
    fn stop_yielding(&mut self) -> bool {
        self.pace.take().is_some_and(|pace| pace.has_yielded())
    }

    /// Whether the throttle pauses the guest at `now`. The throttle is off during the test restore.
    pub fn throttles(&mut self, now: Instant) -> bool {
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
    pub fn throttle_due(&self) -> Option<Instant> {
        (self.throttle_percent() > 0).then(|| self.throttle.due())
    }

    /// `disk_pending` is the number of disk bytes still to send.
    pub fn progress(&self, pending: &PageSet, disk_pending: u64, now: Instant) -> SyncProgress {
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
        let is_stalled = self.convergence.is_stalled(round);
        let verdict = if is_stalled && self.stop_yielding() {
            Verdict::Continue
        } else if is_stalled && is_limited {
            // The limit exists to protect other traffic. It must neither throttle the guest nor leave it unprotected.
            tracing::info!(
                left,
                "the guest dirties memory faster than resync_rate allows; sending the rest without a limit"
            );
            self.limits_ram = false;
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

    /// Sends the next chunk if the link is idle. After the last round, returns how long the guest has been stopping. The caller
    /// must then take the first checkpoint.
    pub fn advance<P: Ports>(
        &mut self,
        engine: &mut Engine<P>,
        parts: &mut Checkpoints<P>,
    ) -> Result<Option<Duration>, Failure> {
        self.share_link(engine, parts);
        let must_wait = !parts.peer.is_idle()
            || !self.is_sending()
            // The disk writes of an earlier epoch are still being written back. The new replica would miss them.
            || parts.output.is_writing_back()
            // The first checkpoint would pause the guest until the disk recovers. A running guest can still serve clients or
            // free space.
            || parts.guest.disks().are_failing()
            // The end of a round may save the guest.
            || parts.guest.vm.delays_save();
        if must_wait {
            return Ok(None);
        }
        if !self.is_tracked && !is_injected(Fault::CaptureUntracked) {
            // Enable tracking in steps, so that the event loop keeps handling the traffic of a large guest.
            self.is_tracked = parts.guest.vm.track_more().map_err(Failure::Tracking)?;
            return Ok(None);
        }
        self.chunks.drained(parts.capture.link_rate(), engine.now());
        if !self.send_disk_batch(engine, parts)? {
            return Ok(None);
        }
        // `resync_rate` does not apply to RAM while clients or a switchover wait for the replica.
        let is_limited = engine.tuning.resync_mib_per_s > 0
            && parts.output.is_solo()
            && !parts.guest.lifecycle.is_demoting()
            && self.limits_ram;
        let (began, limit) = (engine.now(), engine.sizes.initial_sync_chunk_pages);
        if !is_limited {
            self.next_send = self.next_send.min(began);
        } else if began < self.next_send {
            return Ok(None);
        }
        let vm = &mut parts.guest.vm;
        if let Some(next) = parts.capture.stage(vm, Pages::Pending, self.cursor, limit) {
            parts.capture.mark_staged_sent();
            self.cursor = next;
            let bytes = self.send_chunk(engine, parts);
            if is_limited {
                self.next_send = began + engine.tuning.resync_time(bytes);
                if parts.peer.is_idle() {
                    // The delay must not count as transfer time.
                    self.chunks.drained(parts.capture.link_rate(), engine.now());
                }
            }
            return Ok(None);
        }
        if !self.has_copied() {
            self.awaits_disk_batch = true;
            return Ok(None);
        }
        self.finish_round(engine, parts, is_limited)
    }

    /// Scans for the pages of the next round, and decides whether there is one. If not, saves the guest: first for the test
    /// restore, then for the first checkpoint.
    fn finish_round<P: Ports>(
        &mut self,
        engine: &mut Engine<P>,
        parts: &mut Checkpoints<P>,
        is_limited: bool,
    ) -> Result<Option<Duration>, Failure> {
        if !parts.scan(engine, Purpose::Capture)? {
            // The output buffer is nearly full. The next iteration pauses the guest.
            return Ok(None);
        }
        let disk_pending = usize::try_from(self.disk_pending).unwrap_or(usize::MAX);
        let left = parts.capture.pending().count() + disk_pending / PAGE_BYTES;
        let (is_demoting, link_bytes) = (
            parts.guest.lifecycle.is_demoting(),
            parts.peer.bytes_encoded(),
        );
        match self.end_round(left, (is_demoting, is_limited), link_bytes, engine.now()) {
            Verdict::Continue => return Ok(None),
            Verdict::StopAndCopy => {}
            Verdict::Abort => {
                let why = format!(
                    "initial sync to {} does not converge with the guest throttled to {}%; use a faster link",
                    parts.peer.name(),
                    100 - THROTTLE_MAX_PERCENT
                );
                let cause = ReasonCode::SyncTooSlow.on(parts.peer.name());
                return Err(Failure::Sync(why, Some(cause)));
            }
        }
        self.stop_yielding();
        self.share_link(engine, parts);
        let readiness = parts.prepare_save(engine).map_err(Failure::Save)?;
        let SaveReadiness::Ready(stopping_for) = readiness else {
            return Ok(None);
        };
        if self.test_restore == TestRestoreStage::NotStarted {
            self.begin_test_restore(engine, parts, stopping_for)?;
            return Ok(None);
        }
        tracing::info!(
            rounds = self.round,
            left,
            sent = self.sent_pages,
            elapsed = ?engine.now().saturating_duration_since(self.since),
            "initial sync converged"
        );
        (parts.peer.delay).note_rate(parts.capture.link_rate().sync_ns_per_byte());
        Ok(Some(stopping_for))
    }
}

#[expect(clippy::cast_precision_loss, reason = "page counts are far below 2^52")]
fn as_f64(pages: u64) -> f64 {
    pages as f64
}
