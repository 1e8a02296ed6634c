//! Resynchronizes the secondary's disk replicas. The initial sync sends most disk data before it sends RAM.

use std::time::{Duration, Instant};

use super::throttle::Round;
use super::{InitialSync, as_f64};
use crate::disk::{DiskReplicas, ReplicaBitmap, Rest};
use crate::guest::Devices;
use crate::limits::{COPY_REST_BYTES, PAGE_BYTES};
use crate::link::LinkError;
use crate::report;
use crate::role::primary::{Engine, Failure, Ports, Primary};
use crate::wire::disk_copies::encode_copies;
use crate::wire::{ControlKind, FrameKind};

/// Interval between progress reports while a disk read is blocked.
const DISK_WAIT_REPORT_INTERVAL: Duration = Duration::from_secs(1);

impl InitialSync {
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
        let is_stalled = !is_first && self.disk_pending > self.began.disk_pending / 10 * 9;
        (self.began.copied, self.began.disk_pending) = (self.copied, self.disk_pending);
        self.disk_round_start = now;
        is_stalled.then_some(round)
    }
}

impl<P: Ports> Primary<P> {
    /// Sends the next disk batch, if one is ready. Returns whether the caller may send RAM in this iteration.
    pub(super) fn send_disk_batch(&mut self, engine: &Engine<P>) -> Result<bool, Failure> {
        let disks = self.guest.disks();
        if let Some(error) = disks.unreadable() {
            let why = format!(
                "cannot build a replica: failed to read a guest disk: {}",
                report::chain(&error)
            );
            return Err(Failure::Sync(why));
        }
        let (Some(initial_sync), Some(link)) = (&mut self.initial_sync, self.peer.sender()) else {
            return Ok(false);
        };
        let Some(disk_pending) = disks.unsent_bytes() else {
            initial_sync.awaits_disk_batch = true;
            return Ok(false);
        };
        // The first checkpoint's output waits for the secondary to store everything before it, including long holes.
        let has_bulk = disk_pending > COPY_REST_BYTES;
        let is_bulk_phase = has_bulk || disks.unconfirmed_bytes() > COPY_REST_BYTES;
        initial_sync.disk_pending = disk_pending;
        initial_sync.disk_total_bytes = initial_sync.disk_total_bytes.max(disk_pending);
        let stalled_round =
            (has_bulk.then(|| initial_sync.stalled_disk_round(engine.now()))).flatten();
        if let Some(copies) = disks.begun() {
            let payload = encode_copies(&copies);
            link.encoder()
                .control(ControlKind::DiskBegin, self.generation, 0, &payload);
        }
        let now = engine.now();
        if initial_sync.limit.due <= now
            && let Some(contents) = disks.next()
        {
            initial_sync.awaits_disk_batch = false;
            initial_sync.copied += contents.bytes();
            // The rate limit does not apply to the tail, which must catch up with the guest's writes.
            if is_bulk_phase {
                initial_sync.limit.due = now + engine.tuning.resync_time(contents.charged() as u64);
            }
            link.encoder().disk_copy(self.generation, &contents);
            self.flush_link();
            return Ok(false);
        }
        initial_sync.awaits_disk_batch = is_bulk_phase;
        if let Some(round) = stalled_round {
            // A user who limits the resync rate gives the guest priority, so do not throttle it.
            let is_slowed = engine.tuning.resync_mib_per_s > 0;
            let is_throttled = !is_slowed && initial_sync.convergence.increase_throttle(round);
            let speed = if is_slowed {
                "the resync_rate limit"
            } else {
                "the resync throughput"
            };
            let then = if is_throttled {
                "throttling the guest until the initial sync completes"
            } else {
                "the guest is unprotected until it writes less"
            };
            engine.report_error(format!(
                "guest disk writes exceed {speed} to {}; {then}",
                self.peer_name()
            ));
        }
        Ok(!is_bulk_phase)
    }

    /// Sends the remaining disk data while the guest is paused, ahead of the first checkpoint.
    pub(in crate::role::primary) fn send_remaining_disk_data(
        &mut self,
        engine: &Engine<P>,
    ) -> Result<(), LinkError> {
        let mut began = Instant::now();
        loop {
            let rest = self.guest.disks().rest(DISK_WAIT_REPORT_INTERVAL);
            match rest.map_err(LinkError::Copy)? {
                Rest::Batch(contents) => {
                    if let Some(link) = self.peer.sender() {
                        link.encoder().disk_copy(self.generation, &contents);
                    }
                    self.flush_link_now(engine)?;
                    began = Instant::now();
                }
                // There is no replica to fail over to, so keep the guest paused until the disk responds.
                Rest::Awaited => engine.shared_status.beat_at_disks(began.elapsed()),
                Rest::Nothing => break,
            }
        }
        engine.shared_status.beat();
        self.guest.disks().end_sending();
        Ok(())
    }

    /// Handles the dirty bitmap of one of the secondary's disk replicas.
    pub(in crate::role::primary) fn handle_dirty_bitmap(
        &mut self,
        marked: Option<ReplicaBitmap>,
    ) -> Result<(), LinkError> {
        let copies = self.guest.disks().copies();
        let initial_sync = self.initial_sync.as_mut();
        let wanted = initial_sync.filter(|initial_sync| initial_sync.marked.len() < copies);
        let (Some(initial_sync), Some(marked)) = (wanted, marked) else {
            return Err(LinkError::UnexpectedFrame {
                found: FrameKind::DiskMarks,
                state: "no disk resync is waiting for a bitmap",
            });
        };
        initial_sync.marked.push(marked);
        if initial_sync.marked.len() == copies {
            let marked = std::mem::take(&mut initial_sync.marked);
            self.guest.disks().send(marked);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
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
