//! Pre-copy: sends dirty pages in rounds while the guest runs, until few enough remain for the first checkpoint.

mod disks;
mod test_restore;
mod throttle;

use std::time::{Duration, Instant};

use self::test_restore::TrialStage;
use self::throttle::{BRAKE_MAX_PERCENT, Brake, Convergence, Round, Verdict};
use super::epoch::Chunks;
use super::{Engine, Fatal, Ports, Primary};
use crate::checkpoint::Compression;
use crate::control::messages::SyncProgress;
use crate::disk::{Marked, Storage};
use crate::fault::{Fault, makes};
use crate::guest::pages::PageSet;
use crate::guest::{GuestError, Vm};
use crate::limits::{PAGE_BYTES, TRIALS_APART};
use crate::report;
use crate::wire::CapturedRun;

/// Pre-copy ends when the remaining pages fit in this fraction (1/N) of the staging area.
const REST_DIVISOR: usize = 4;
/// Upper limit on the fraction of pages dirtied again per round, used in the time estimate.
const REWRITTEN_MAX: f64 = 0.9;

/// An initial sync in progress.
#[derive(Debug)]
pub(super) struct Baseline {
    round: u32,
    /// First page of the next chunk.
    cursor: usize,
    sent_pages: u64,
    since: Instant,
    convergence: Convergence,
    brake: Brake,
    /// Counters at the start of the current round.
    began: Began,
    /// Throughput in pages per second, and the fraction of pages dirtied again. Known after the first round.
    rate: Option<(f64, f64)>,
    /// Dirty tracking covers all of RAM. No page may be sent before that.
    is_tracked: bool,
    /// The supervisor has persisted that the peer may hold a replica, so this node can no longer cold-start on its own.
    is_admitted: bool,
    /// Dirty bitmaps of the secondary's disks, collected until there is one for each replicated disk.
    marked: Vec<Marked>,
    /// Disk bytes still to send.
    lacking: u64,
    /// Peak number of disk bytes still to send.
    copies_bytes: u64,
    /// Disk bytes sent.
    copied: u64,
    /// Start of the current disk round.
    copies_since: Instant,
    /// Earliest time for the next disk batch under the `resync_rate` limit.
    copies_due: Instant,
    /// No disk batch was ready. The disk reader wakes the event loop when it has one.
    awaits_copies: bool,
    trial: TrialStage,
    pub(super) chunks: Chunks,
}

#[derive(Debug, Clone, Copy)]
struct Began {
    at: Instant,
    sent_pages: u64,
    /// Bytes queued on the link.
    link_bytes: u64,
    /// Disk bytes sent.
    copied: u64,
    /// Disk bytes to send in this round.
    lacking: u64,
}

impl Baseline {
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
            brake: Brake::new(now),
            began: Began {
                at: now,
                sent_pages: 0,
                link_bytes,
                copied: 0,
                lacking: 0,
            },
            rate: None,
            is_tracked: false,
            is_admitted,
            marked: Vec::new(),
            lacking: 0,
            copies_bytes: 0,
            copied: 0,
            copies_since: now,
            copies_due: now,
            awaits_copies: false,
            trial: TrialStage::Ahead,
            chunks: Chunks::new(compression),
        }
    }

    /// Allows sending. The supervisor has updated the persistent state.
    pub(super) fn admit(&mut self) {
        self.is_admitted = true;
    }

    /// Whether pages may be sent. The replica's RAM must not change during the test restore.
    pub(super) fn is_sending(&self) -> bool {
        self.is_admitted && !matches!(self.trial, TrialStage::UnderWay { .. })
    }

    /// Resumes pre-copy after a successful test restore.
    pub(super) fn pass_trial(&mut self, link_bytes: u64, now: Instant) {
        self.trial = TrialStage::Passed;
        self.convergence.interrupted();
        self.begin_round(link_bytes, now);
    }

    /// Discards the delay that was computed from the previous rate limit.
    pub(super) fn retune(&mut self, now: Instant) {
        self.copies_due = now;
    }

    /// When to try sending next.
    pub(super) fn next(&self, now: Instant) -> Option<Instant> {
        if !self.is_sending() {
            return None;
        }
        if self.awaits_copies {
            return (self.copies_due > now).then_some(self.copies_due);
        }
        Some(now)
    }

    pub(super) fn note_sent(&mut self, runs: &[CapturedRun]) {
        self.sent_pages += runs.iter().map(|run| u64::from(run.pages)).sum::<u64>();
    }

    /// Whether the throttle pauses the guest at `now`. The throttle is off during the test restore.
    pub(super) fn brakes(&mut self, now: Instant) -> bool {
        let percent = self.brake_percent();
        self.brake.stands(percent, now)
    }

    fn brake_percent(&self) -> u8 {
        if self.is_sending() {
            self.convergence.brake_percent()
        } else {
            0
        }
    }

    /// When the throttle next pauses or resumes the guest, if it is active.
    pub(super) fn brake_due(&self) -> Option<Instant> {
        (self.brake_percent() > 0).then(|| self.brake.due())
    }

    /// `lacking` is the number of disk bytes still to send.
    pub(super) fn progress(&self, owed: &PageSet, lacking: u64, now: Instant) -> SyncProgress {
        let total = owed.capacity() as u64 + self.copies_bytes / PAGE_BYTES as u64;
        let left = owed.count() as u64 + lacking / PAGE_BYTES as u64;
        let copied = self.copies_bytes.saturating_sub(lacking);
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
            brake_percent: self.brake_percent(),
        }
    }

    /// Ends a round with `left` pages remaining and decides how to continue.
    fn end_round(&mut self, left: usize, hurried: bool, link_bytes: u64, now: Instant) -> Verdict {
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
        let before = self.convergence.brake_percent();
        let round = Round {
            sent: usize::try_from(sent).unwrap_or(usize::MAX),
            pages_per_second,
            seconds,
            left,
        };
        let verdict = self.convergence.judge(round, hurried);
        let percent = self.convergence.brake_percent();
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
        self.began = Began {
            at: now,
            sent_pages: self.sent_pages,
            link_bytes,
            copied: self.copied,
            lacking: self.lacking,
        };
    }
}

#[expect(clippy::cast_precision_loss, reason = "page counts are far below 2^52")]
fn as_f64(pages: u64) -> f64 {
    pages as f64
}

impl<P: Ports> Primary<P> {
    /// Sends the next chunk if the link is idle. After the last round, takes the first checkpoint.
    pub(super) fn advance_baseline(&mut self, engine: &mut Engine<P>) -> Result<(), Fatal> {
        let (Some(baseline), Some(link)) = (&mut self.baseline, self.peer.link_mut()) else {
            return Ok(());
        };
        if !link.outgoing.is_empty() || !baseline.is_sending() {
            return Ok(());
        }
        if self.output.is_writing_back() {
            // The disk writes of an earlier epoch are still being written back. The new replica would miss them.
            return Ok(());
        }
        if self.guest.disks().refuse() {
            // The first checkpoint would pause the guest until the disk recovers. A running guest can still serve
            // clients or free space.
            return Ok(());
        }
        if !baseline.is_tracked && !makes(Fault::CaptureUntracked) {
            // Enable tracking in steps, so that the event loop keeps handling the traffic of a large guest.
            match self.guest.track_more() {
                Ok(is_all) => baseline.is_tracked = is_all,
                Err(error) => self.give_up_tracking(engine, &error),
            }
            return Ok(());
        }
        baseline.chunks.drained(engine.now());
        if !self.send_copies(engine) {
            return Ok(());
        }
        let Some(baseline) = &mut self.baseline else {
            return Ok(());
        };
        if let Some(next) = self.capture.stage_pending(
            &mut self.guest,
            baseline.cursor,
            engine.sizes.baseline_chunk_pages,
        ) {
            self.capture.mark_staged_sent();
            baseline.note_sent(self.capture.staging().runs());
            baseline.cursor = next;
            self.send_chunk(engine);
            return Ok(());
        }
        if !baseline.has_copied() {
            baseline.awaits_copies = true;
            return Ok(());
        }
        match self.look(engine)? {
            Ok(true) => {}
            // The output buffer is nearly full. The next iteration pauses the guest.
            Ok(false) => return Ok(()),
            Err(error) => {
                self.give_up_tracking(engine, &error);
                return Ok(());
            }
        }
        let (Some(baseline), Some(link)) = (&mut self.baseline, self.peer.link_mut()) else {
            return Ok(());
        };
        let lacking = usize::try_from(baseline.lacking).unwrap_or(usize::MAX);
        let left = self.capture.owed().count() + lacking / PAGE_BYTES;
        let hurried = self.demotion.is_some();
        let now = engine.now();
        match baseline.end_round(left, hurried, link.outgoing.bytes_encoded(), now) {
            Verdict::Another => Ok(()),
            Verdict::Enough if baseline.trial == TrialStage::Ahead => self.begin_trial(engine),
            Verdict::Enough => {
                tracing::info!(
                    rounds = baseline.round,
                    left,
                    sent = baseline.sent_pages,
                    elapsed = ?now.saturating_duration_since(baseline.since),
                    "initial sync converged"
                );
                self.capture.set_link_rate(baseline.chunks.ns_per_byte());
                self.baseline = None;
                self.first_checkpoint(engine)
            }
            Verdict::Hopeless => {
                let why = format!(
                    "initial sync to {} does not converge with the guest throttled to {}%; use a faster link",
                    self.peer_name(engine),
                    100 - BRAKE_MAX_PERCENT
                );
                self.give_up_baseline(engine, &why);
                Ok(())
            }
        }
    }

    /// Aborts the initial sync after a dirty-tracking failure. The guest keeps running, because it may be the only
    /// copy.
    pub(super) fn give_up_tracking(&mut self, engine: &mut Engine<P>, error: &GuestError) {
        // The set of pending pages is unknown, so the replica cannot be reused.
        self.peer.forget_replica();
        let why = format!(
            "cannot build a replica: dirty-page tracking failed: {}",
            report::chain(error)
        );
        self.give_up_baseline(engine, &why);
    }

    /// Aborts the initial sync and backs off before reconnecting. The guest keeps running.
    fn give_up_baseline(&mut self, engine: &mut Engine<P>, why: &str) {
        let message = format!("{why} (retrying in {} s)", TRIALS_APART.as_secs());
        self.drop_link(engine);
        engine.complain(message);
        let is_solo = self.may_call_others();
        self.peer.back_off(engine.now() + TRIALS_APART, is_solo);
        self.show(engine);
    }
}
