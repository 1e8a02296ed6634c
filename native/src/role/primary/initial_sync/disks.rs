//! Resynchronizes the secondary's disk replicas. The initial sync sends most disk data before it sends RAM.

use std::time::{Duration, Instant};

use super::throttle::Round;
use super::{Baseline, as_f64};
use crate::disk::{Copies, Marked, Rest};
use crate::guest::Vm;
use crate::limits::{COPY_REST_BYTES, PAGE_BYTES};
use crate::link::LinkError;
use crate::report;
use crate::role::primary::{Engine, Ports, Primary};
use crate::wire::disk_copies::encode_copies;
use crate::wire::{ControlKind, FrameKind};

/// Interval between progress reports while a disk read is blocked.
const REST_TOLD_EVERY: Duration = Duration::from_secs(1);

impl Baseline {
    /// Whether the amount of disk data that was pending at the start of the round has been sent.
    pub(super) fn has_copied(&self) -> bool {
        self.lacking == 0 || self.copied - self.began.copied >= self.began.lacking
    }

    /// Ends the disk round if it is complete. Returns the round if it reduced the pending data by less than 10%.
    fn round_in_vain(&mut self, now: Instant) -> Option<Round> {
        let is_first = self.began.lacking == 0;
        if !is_first && !self.has_copied() {
            return None;
        }
        let pages = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX) / PAGE_BYTES;
        let seconds = now.saturating_duration_since(self.copies_since);
        let seconds = seconds.as_secs_f64().max(1e-6);
        let sent = pages(self.copied - self.began.copied);
        let round = Round {
            sent,
            pages_per_second: as_f64(sent as u64) / seconds,
            seconds,
            left: pages(self.lacking),
        };
        let is_in_vain = !is_first && self.lacking > self.began.lacking / 10 * 9;
        (self.began.copied, self.began.lacking) = (self.copied, self.lacking);
        self.copies_since = now;
        is_in_vain.then_some(round)
    }
}

impl<P: Ports> Primary<P> {
    /// Sends the next disk batch, if one is ready. Returns whether the caller may send RAM in this iteration.
    pub(super) fn send_copies(&mut self, engine: &mut Engine<P>) -> bool {
        let disks = self.guest.disks();
        if let Some(error) = disks.unreadable() {
            let why = format!(
                "cannot build a replica: failed to read a guest disk: {}",
                report::chain(&error)
            );
            self.give_up_baseline(engine, &why);
            return false;
        }
        let (Some(baseline), Some(link)) = (&mut self.baseline, self.peer.link_mut()) else {
            return false;
        };
        let Some(lacking) = disks.lacking() else {
            baseline.awaits_copies = true;
            return false;
        };
        let is_much = lacking > COPY_REST_BYTES;
        baseline.lacking = lacking;
        baseline.copies_bytes = baseline.copies_bytes.max(lacking);
        let in_vain = (is_much.then(|| baseline.round_in_vain(engine.now()))).flatten();
        if let Some(copies) = disks.begun() {
            let payload = encode_copies(&copies);
            link.encoder()
                .control(ControlKind::DiskBegin, self.generation, 0, &payload);
        }
        let now = engine.now();
        if baseline.copies_due <= now
            && let Some(contents) = disks.next()
        {
            baseline.awaits_copies = false;
            baseline.copied += contents.bytes();
            // The rate limit does not apply to the tail, which must catch up with the guest's writes.
            if is_much {
                baseline.copies_due = now + engine.tuning.resync_time(contents.charged() as u64);
            }
            link.encoder().disk_copy(self.generation, &contents);
            self.flush_link(engine);
            return false;
        }
        baseline.awaits_copies = is_much;
        if let Some(round) = in_vain {
            // A user who limits the resync rate gives the guest priority, so do not throttle it.
            let is_slowed = engine.tuning.resync_mib_per_s > 0;
            let is_braked = !is_slowed && baseline.convergence.brake_harder(round);
            let speed = if is_slowed {
                "the resync_rate limit"
            } else {
                "the resync throughput"
            };
            let then = if is_braked {
                "throttling the guest until the initial sync completes"
            } else {
                "the guest is unprotected until it writes less"
            };
            engine.complain(format!(
                "guest disk writes exceed {speed} to {}; {then}",
                self.peer_name(engine)
            ));
        }
        !is_much
    }

    /// Sends the remaining disk data while the guest is paused, ahead of the first checkpoint.
    pub(in crate::role::primary) fn send_rest_of_copies(
        &mut self,
        engine: &Engine<P>,
    ) -> Result<(), LinkError> {
        let mut began = Instant::now();
        loop {
            let rest = self.guest.disks().rest(REST_TOLD_EVERY);
            match rest.map_err(LinkError::Copy)? {
                Rest::Batch(contents) => {
                    if let Some(link) = self.peer.link_mut() {
                        link.encoder().disk_copy(self.generation, &contents);
                    }
                    self.flush_link_now(engine)?;
                    began = Instant::now();
                }
                // There is no replica to fail over to, so keep the guest paused until the disk responds.
                Rest::Awaited => engine.board.beat_at_disks(began.elapsed()),
                Rest::Nothing => break,
            }
        }
        engine.board.beat();
        self.guest.disks().end_sending();
        Ok(())
    }

    /// Handles the dirty bitmap of one of the secondary's disk replicas.
    pub(in crate::role::primary) fn take_marks(
        &mut self,
        marked: Option<Marked>,
    ) -> Result<(), LinkError> {
        let copies = self.guest.disks().copies();
        let baseline = self.baseline.as_mut();
        let wanted = baseline.filter(|baseline| baseline.marked.len() < copies);
        let (Some(baseline), Some(marked)) = (wanted, marked) else {
            return Err(LinkError::Turn {
                found: FrameKind::DiskMarks,
                state: "no disk resync is waiting for a bitmap",
            });
        };
        baseline.marked.push(marked);
        if baseline.marked.len() == copies {
            let marked = std::mem::take(&mut baseline.marked);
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
        let (carries, writes, hot) = (500e6, 800e6, 10e9);
        let mut now = Instant::now();
        let mut baseline = Baseline::new(true, 1000, Compression::Off, 0, now);
        let mut lacking: f64 = hot;
        for _ in 0..60 {
            #[expect(
                clippy::cast_possible_truncation,
                clippy::cast_sign_loss,
                reason = "at most 10 GB"
            )]
            let bytes = lacking as u64;
            baseline.lacking = bytes;
            if let Some(round) = baseline.round_in_vain(now) {
                baseline.convergence.brake_harder(round);
            }
            if bytes <= COPY_REST_BYTES {
                return;
            }
            let seconds = lacking / carries;
            let runs = f64::from(100 - baseline.brake_percent()) / 100.0;
            baseline.copied += bytes;
            lacking = hot * (1.0 - (-writes * runs * seconds / hot).exp());
            now += Duration::from_secs_f64(seconds);
        }
        panic!("the resync did not converge: {lacking} bytes remain");
    }
}
