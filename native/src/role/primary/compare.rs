//! The primary's part in compare mode. It sends the current epoch's packets to the secondary as candidates, and releases those that
//! match. Everything else waits for a checkpoint as usual. `wire/compare.rs` shows the frames.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use super::{Engine, Mode, Ports, Primary};
use crate::checkpoint::{Flush, SyncMode};
use crate::compare::{Payoff, Reason, Unmatched};
use crate::control::messages::CompareStatus;
use crate::disk::Storage;
use crate::fault::{Fault, is_injected};
use crate::guest::{Devices, Network};
use crate::limits::{
    COMPARE_BACKLOG_MAX_BYTES, COMPARE_CANDIDATES_MAX, COMPARE_EPOCH_AGE,
    MIRRORING_BACKLOG_MAX_BYTES,
};
use crate::link::LinkError;
use crate::release::{Awaited, Matched};
use crate::wire::compare::Follow;
use crate::wire::limits::PROTOCOL_COMPARE;
use crate::wire::{ControlKind, FrameKind, Header};

/// The state of compare mode.
#[derive(Debug, Default)]
pub(super) struct Comparison {
    payoff: Payoff,
    run: Option<Run>,
    /// The start of the checkpoint whose output is not released yet, and whether its epoch was compared.
    checkpoint_began: Option<(Instant, bool)>,
    /// The counters, and the detail of the last unmatched run.
    status: CompareStatus,
}

/// The comparison of the current epoch.
#[derive(Debug)]
struct Run {
    /// The checkpoint from which the follower runs.
    base: Awaited,
    /// When each unreleased candidate was sent. The candidates are the first packets of the current epoch.
    offered: VecDeque<Instant>,
    /// Only a checkpoint can release further output.
    is_over: bool,
    has_matched: bool,
    /// The secondary expects traffic at the rate of ordinary checkpoints ([`crate::spec::Spec::silence`]).
    next_heartbeat: Instant,
}

/// The checkpoint that is about to be taken, and the input that the guest has not read before it.
pub(super) struct NextRun {
    epoch: u64,
    unread_bytes: Vec<u64>,
}

impl Run {
    /// When the oldest candidate times out.
    fn timeout_at(&self, payoff: &Payoff) -> Option<Instant> {
        Some(*self.offered.front()? + payoff.timeout())
    }
}

impl Comparison {
    /// Whether the current epoch's output waits for matches.
    pub(super) fn is_active(&self) -> bool {
        self.run.as_ref().is_some_and(|run| !run.is_over)
    }

    /// Whether the comparison has ended, so that a checkpoint is due.
    pub(super) fn wants_checkpoint(&self) -> bool {
        self.run.as_ref().is_some_and(|run| run.is_over)
    }

    /// The limit on the guest's run time in an epoch, given the `usual` one. Each checkpoint costs a rollback.
    pub(super) fn max_age(&self, usual: Duration) -> Duration {
        match self.run {
            Some(_) => usual.max(COMPARE_EPOCH_AGE),
            None => usual,
        }
    }

    /// When [`Primary::advance_comparison`] has work without an event.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let run = self.run.as_ref().filter(|run| !run.is_over)?;
        let timeout_at = run.timeout_at(&self.payoff);
        Some(timeout_at.map_or(run.next_heartbeat, |it| it.min(run.next_heartbeat)))
    }

    /// The number of packets that have left without a checkpoint.
    pub(super) fn matched_packets(&self) -> u64 {
        self.status.matched_packets
    }

    /// Forgets the run. Its unreleased candidates stay in the output buffer.
    pub(super) fn lose_link(&mut self) {
        (self.run, self.checkpoint_began) = (None, None);
    }

    /// Ends an active run.
    pub(super) fn end(&mut self, unmatched: Unmatched, now: Instant) {
        if let Some(run) = self.run.as_mut().filter(|run| !run.is_over) {
            run.is_over = true;
            self.status.forced_checkpoints += u64::from(unmatched.reason.is_cured_by_rollback());
            self.record_unmatched(unmatched, now);
        }
    }

    fn record_unmatched(&mut self, Unmatched { reason, detail }: Unmatched, now: Instant) {
        let oldest = self.run.as_ref().and_then(|run| run.offered.front());
        (self.payoff).record_unmatched(reason, *oldest.unwrap_or(&now), now);
        if let Some(detail) = detail.as_ref().filter(|_| detail != self.status.detail) {
            tracing::warn!("compare mode falls back to checkpoints: {detail}");
        }
        if reason != Reason::Starting {
            self.status.detail = detail;
        }
    }

    pub(super) fn status(&self, mode: SyncMode) -> Option<CompareStatus> {
        (mode == SyncMode::Compare).then(|| {
            let fallback = self.payoff.fallback();
            let has_detail = fallback.is_some_and(|reason| !reason.is_cured_by_rollback());
            CompareStatus {
                active: self.run.is_some() && fallback.is_none(),
                fallback,
                detail: self.status.detail.clone().filter(|_| has_detail),
                ..self.status
            }
        })
    }
}

impl<P: Ports> Primary<P> {
    fn may_compare(&self, engine: &Engine<P>) -> bool {
        engine.tuning.sync_mode == SyncMode::Compare
            && matches!(self.output.mode(), Mode::Replicated)
            && !self.lifecycle.is_halted()
            && self.lifecycle.crash().is_none()
            && self.demotion.is_none()
            && !self.drive_changes.is_active()
    }

    /// Ends the run before a checkpoint. In compare mode, returns the start of the next run.
    pub(super) fn end_comparison(&mut self, engine: &Engine<P>) -> Option<NextRun> {
        let previous = self.comparison.run.take();
        if engine.tuning.sync_mode != SyncMode::Compare {
            // A later change to compare mode starts a fresh attempt.
            self.comparison.payoff = Payoff::default();
            return None;
        }
        if let Some(run) = &previous {
            let unmatched = self.output.buffer().open().len();
            self.comparison.status.unmatched_packets += unmatched as u64;
            if !run.is_over && !run.has_matched && unmatched == 0 {
                self.comparison.payoff.record_quiet_epoch();
            }
        }
        self.comparison.checkpoint_began = Some((engine.now(), previous.is_some()));
        Some(NextRun {
            epoch: self.output.next_epoch(),
            // The guest can only read more until it pauses.
            unread_bytes: self.guest.unread_input_bytes(),
        })
    }

    /// Asks the secondary to run the follower from the checkpoint just taken.
    pub(super) fn follow(&mut self, engine: &Engine<P>, next: NextRun) {
        let (generation, epoch) = (self.generation, next.epoch);
        let now = engine.now();
        // The guest can postpone a checkpoint.
        if self.output.next_epoch() > epoch
            && self.may_compare(engine)
            && let Some(link) = self.peer.sender()
            && self.comparison.payoff.admit(now)
        {
            if link.protocol() < PROTOCOL_COMPARE {
                return (self.comparison).record_unmatched(Reason::PeerRelease.into(), now);
            }
            let request = Follow {
                disk_limit: self.guest.disks().epoch_limit(),
                unread_bytes: next.unread_bytes,
            };
            link.encoder().follow(generation, epoch, &request);
            self.comparison.run = Some(Run {
                base: Awaited { generation, epoch },
                offered: VecDeque::new(),
                is_over: false,
                has_matched: false,
                next_heartbeat: now + engine.spec.epoch_bounds().age,
            });
            self.flush_link();
        }
    }

    /// Sends new candidates, or ends the run.
    pub(super) fn advance_comparison(&mut self, engine: &Engine<P>) {
        if self.comparison.run.is_none() && self.comparison.checkpoint_began.is_none() {
            return;
        }
        let now = engine.now();
        // Matched output must not overtake the output of a checkpoint, nor the disk writes before it.
        let is_released = self.output.in_flight().is_none() && !self.output.is_writing_back();
        let finished = self.comparison.checkpoint_began.take_if(|_| is_released);
        if let Some((began, was_compared)) = finished {
            let delay = now.saturating_duration_since(began);
            (self.comparison.payoff).record_checkpoint(delay, was_compared);
        }
        let may_compare = self.may_compare(engine);
        let Some(run) = &mut self.comparison.run else {
            return;
        };
        run.is_over |= !may_compare;
        if now >= run.next_heartbeat {
            run.next_heartbeat = now + engine.spec.epoch_bounds().age;
            if let Some(link) = self.peer.sender() {
                link.send_heartbeat_now(0, 0);
            }
        }
        let timeout_at = run.timeout_at(&self.comparison.payoff);
        let outcome = if timeout_at.is_some_and(|due| now >= due) {
            Err(Reason::Slow)
        } else if !run.is_over && is_released {
            self.offer_candidates(engine, now)
        } else {
            Ok(())
        };
        if let Err(reason) = outcome {
            self.comparison.end(reason.into(), now);
        }
    }

    fn offer_candidates(&mut self, engine: &Engine<P>, now: Instant) -> Result<(), Reason> {
        let (Some(run), Some(link)) = (&mut self.comparison.run, self.peer.sender()) else {
            return Ok(());
        };
        let packets = self.output.buffer().open();
        if packets.len() == run.offered.len() {
            return Ok(());
        }
        if packets.len() > COMPARE_CANDIDATES_MAX {
            return Err(Reason::Overflow);
        }
        // The packets may reveal that the flush is complete, and only a checkpoint makes it durable (I6).
        if engine.tuning.flush == Flush::Strict
            && self.guest.disks().has_buffered_flush()
            && !is_injected(Fault::MatchAfterFlush)
        {
            return Err(Reason::Flush);
        }
        let Awaited { generation, epoch } = run.base;
        for packet in packets.iter().skip(run.offered.len()) {
            if link.outgoing.pending_bytes() > MIRRORING_BACKLOG_MAX_BYTES {
                break;
            }
            (link.encoder()).packet(ControlKind::Candidate, generation, epoch, packet);
            run.offered.push_back(now);
        }
        self.flush_link();
        Ok(())
    }

    /// Sends the inbound packet just received to the follower. Returns false if no follower runs.
    pub(super) fn forward_to_follower(&mut self, engine: &Engine<P>, length: usize) -> bool {
        let run = self.comparison.run.as_ref().filter(|run| !run.is_over);
        let (Some(run), Some(link)) = (run, self.peer.sender()) else {
            return false;
        };
        if link.outgoing.pending_bytes() > COMPARE_BACKLOG_MAX_BYTES {
            self.comparison.end(Reason::Overflow.into(), engine.now());
            return false;
        }
        let Awaited { generation, epoch } = run.base;
        (link.encoder()).packet(
            ControlKind::Input,
            generation,
            epoch,
            &self.packet[..length],
        );
        true
    }

    /// Releases `count` further candidates. A frame of an earlier run is ignored, because a checkpoint has sealed its candidates.
    pub(super) fn handle_matched(
        &mut self,
        engine: &mut Engine<P>,
        header: &Header,
        count: Option<usize>,
    ) -> Result<(), LinkError> {
        let Comparison {
            payoff,
            run,
            status,
            ..
        } = &mut self.comparison;
        let is_of = |run: &&mut Run| run.base.epoch == header.epoch;
        let Some(run) = run.as_mut().filter(is_of) else {
            return Ok(());
        };
        let permit = count
            .and_then(|count| Matched::from_frame(header, count, run.base, run.offered.len()))
            .ok_or(LinkError::UnexpectedFrame {
                found: FrameKind::Matched,
                state: "it names packets that were not offered",
            })?;
        self.guest.disks().reveal(self.output.next_epoch());
        self.output.release_matched(engine, &permit);
        let now = engine.now();
        for offered_at in run.offered.drain(..permit.packets()) {
            payoff.record_match(offered_at, now);
        }
        status.matched_packets += permit.packets() as u64;
        run.has_matched = true;
        run.is_over |= payoff.fallback().is_some();
        self.policy.withdraw_output(permit.packets());
        Ok(())
    }

    pub(super) fn handle_unmatched(
        &mut self,
        engine: &Engine<P>,
        header: &Header,
        unmatched: Option<Unmatched>,
    ) -> Result<(), LinkError> {
        let unmatched = unmatched.ok_or(LinkError::UnexpectedFrame {
            found: FrameKind::Unmatched,
            state: "its payload is invalid",
        })?;
        if (self.comparison.run.as_ref()).is_some_and(|run| run.base.epoch == header.epoch) {
            self.comparison.end(unmatched, engine.now());
        }
        Ok(())
    }
}
