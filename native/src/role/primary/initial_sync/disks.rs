//! Resynchronizes the secondary's disk replicas. The initial sync sends most disk data before it sends RAM.

use std::time::Instant;

use super::throttle::Round;
use super::{InitialSync, as_f64};
use crate::control::messages::Subsystem;
use crate::disk::{DiskReplicas, ReplicaBitmap};
use crate::limits::{COPY_REST_BYTES, PAGE_BYTES};
use crate::role::primary::{Checkpoints, Engine, Failure, Ports};
use crate::support::report::{self, ReasonCode};
use crate::wire::ControlKind;
use crate::wire::disk_copies::encode_copies;

impl InitialSync {
    /// Whether `DiskBegin` has been sent.
    pub fn has_begun_disks(&self) -> bool {
        self.has_begun_disks
    }

    /// Whether the amount of disk data that was pending at the start of the round has been sent.
    pub(super) fn has_copied(&self) -> bool {
        self.disk_pending == 0 || self.copied - self.began.copied >= self.began.disk_pending
    }

    /// Ends the disk round if it is complete. Returns the round if it reduced the pending data by less than 10%.
    fn stalled_disk_round(&mut self, now: Instant) -> Option<Round> {
        let is_first = self.began.disk_pending == 0;
        if !is_first && !self.has_copied() {
            return None;
        }
        let pages = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX) / PAGE_BYTES;
        let seconds = now.saturating_duration_since(self.disk_round_start);
        let seconds = seconds.as_secs_f64().max(1e-6);
        let sent = pages(self.copied - self.began.copied);
        let round = Round {
            sent,
            pages_per_second: as_f64(sent as u64) / seconds,
            seconds,
            left: pages(self.disk_pending),
        };
        // A resync that barely keeps up first takes back its share of the link.
        let was_yielding =
            !is_first && self.disk_pending > self.began.disk_pending / 2 && self.stop_yielding();
        let is_stalled =
            !is_first && !was_yielding && self.disk_pending > self.began.disk_pending / 10 * 9;
        (self.began.copied, self.began.disk_pending) = (self.copied, self.disk_pending);
        self.disk_round_start = now;
        is_stalled.then_some(round)
    }

    /// Sends the next disk batch, if one is ready. Returns whether the caller may send RAM in this iteration.
    pub(super) fn send_disk_batch<P: Ports>(
        &mut self,
        engine: &Engine<P>,
        parts: &mut Checkpoints<P>,
    ) -> Result<bool, Failure> {
        let (disks, generation) = (parts.guest.disks(), parts.guest.generation());
        if let Some(error) = disks.unreadable() {
            let why = format!(
                "cannot build a replica: failed to read a guest disk: {}",
                report::chain(&error)
            );
            let cause = ReasonCode::DiskFailing.on(&engine.spec.node);
            return Err(Failure::Sync(why, Some(cause)));
        }
        let Some(disk_pending) = disks.unsent_bytes() else {
            self.awaits_disk_batch = true;
            return Ok(false);
        };
        // The first checkpoint's output waits for the secondary to store everything before it, including long holes.
        let has_bulk = disk_pending > COPY_REST_BYTES;
        let is_bulk_phase = has_bulk || disks.unconfirmed_bytes() > COPY_REST_BYTES;
        self.disk_pending = disk_pending;
        self.disk_total_bytes = self.disk_total_bytes.max(disk_pending);
        let stalled_round = (has_bulk.then(|| self.stalled_disk_round(engine.now()))).flatten();
        if let Some(round) = stalled_round {
            // A user who limits the resync rate gives the guest priority, so do not throttle it.
            let is_slowed = engine.tuning.resync_mib_per_s > 0;
            let is_throttled = !is_slowed && self.convergence.increase_throttle(round);
            let (speed, code) = if is_slowed {
                ("the resync_rate limit", ReasonCode::ResyncLimited)
            } else {
                ("the resync throughput", ReasonCode::SyncTooSlow)
            };
            let then = if is_throttled {
                "throttling the guest until the initial sync completes"
            } else {
                "the guest is unprotected until it writes less"
            };
            let node = parts.peer.name();
            let message = format!("guest disk writes exceed {speed} to {node}; {then}");
            engine.report(Subsystem::Replication, message, Some(code.on(node)));
        }
        if let Some(copies) = disks.begun() {
            self.has_begun_disks = true;
            let payload = encode_copies(&copies);
            parts
                .peer
                .queue(ControlKind::DiskBegin, generation, 0, &payload);
        }
        let now = engine.now();
        if self.next_send <= now
            && let Some(contents) = disks.next()
        {
            self.awaits_disk_batch = false;
            self.copied += contents.bytes();
            // The rate limit does not apply to the tail, which must catch up with the guest's writes.
            if is_bulk_phase {
                self.next_send = now + engine.tuning.resync_time(contents.charged() as u64);
            }
            if let Some(link) = parts.peer.sender() {
                link.encoder().disk_copy(generation, &contents);
            }
            parts.flush();
            return Ok(false);
        }
        self.awaits_disk_batch = is_bulk_phase;
        Ok(!is_bulk_phase)
    }

    /// Handles the dirty bitmap of one of the secondary's disk replicas. Returns false if no bitmap is expected.
    pub fn add_dirty_bitmap(&mut self, disks: &impl DiskReplicas, marked: ReplicaBitmap) -> bool {
        if self.marked.len() >= disks.copies() {
            return false;
        }
        self.marked.push(marked);
        if self.marked.len() == disks.copies() {
            disks.send(std::mem::take(&mut self.marked));
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::checkpoint::Compression;

    #[test]
    fn throttling_makes_the_disk_resync_converge() {
        // Copy rate and write rate in bytes per second, and the size of the randomly written region.
        let (throughput, writes, hot) = (500e6, 800e6, 10e9);
        let mut now = Instant::now();
        let mut initial_sync = InitialSync::new(true, 1000, Compression::Off, 0, now);
        let mut disk_pending: f64 = hot;
        for _ in 0..60 {
            #[expect(
                clippy::cast_possible_truncation,
                clippy::cast_sign_loss,
                reason = "at most 10 GB"
            )]
            let bytes = disk_pending as u64;
            initial_sync.disk_pending = bytes;
            if let Some(round) = initial_sync.stalled_disk_round(now) {
                initial_sync.convergence.increase_throttle(round);
            }
            if bytes <= COPY_REST_BYTES {
                return;
            }
            let seconds = disk_pending / throughput;
            let runs = f64::from(100 - initial_sync.throttle_percent()) / 100.0;
            initial_sync.copied += bytes;
            disk_pending = hot * (1.0 - (-writes * runs * seconds / hot).exp());
            now += Duration::from_secs_f64(seconds);
        }
        panic!("the resync did not converge: {disk_pending} bytes remain");
    }
}
