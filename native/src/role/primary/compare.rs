//! The primary's part in compare mode. It sends the current epoch's packets to the secondary as candidates, and releases those that
//! match. Everything else waits for a checkpoint as usual. `wire/compare.rs` shows the frames.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use super::{Engine, Execution, OutputCommit, Peer, Ports};
use crate::checkpoint::{Flush, SyncMode};
use crate::compare::{Payoff, Reason, Unmatched};
use crate::control::messages::CompareStatus;
use crate::disk::Storage;
use crate::guest::Network;
use crate::limits::{
    COMPARE_BACKLOG_MAX_BYTES, COMPARE_CANDIDATES_MAX, COMPARE_EPOCH_AGE,
    MIRRORING_BACKLOG_MAX_BYTES,
};
use crate::link::LinkError;
use crate::release::{Awaited, Matched};
use crate::support::fault::{Fault, is_injected};
use crate::wire::compare::Follow;
use crate::wire::{ControlKind, FrameKind, Header};

/// The state of compare mode.
#[derive(Debug, Default)]
pub struct Comparison {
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
pub struct NextRun {
    pub epoch: u64,
    unread_bytes: Vec<u64>,
}

impl Run {
    /// When the oldest candidate times out.
    fn timeout_at(&self, payoff: &Payoff) -> Option<Instant> {
        Some(*self.offered.front()? + payoff.timeout())
    }

    /// Sends the packets that are not candidates yet.
    fn offer<P: Ports>(
        &mut self,
        engine: &Engine<P>,
        guest: &Execution<P>,
        output: &OutputCommit,
        peer: &mut Peer<P>,
        staged: &[u8],
        now: Instant,
    ) -> Result<(), Reason> {
        let Some(link) = peer.sender() else {
            return Ok(());
        };
        let packets = output.buffer().open();
        if packets.len() == self.offered.len() {
            return Ok(());
        }
        if packets.len() > COMPARE_CANDIDATES_MAX {
            return Err(Reason::Overflow);
        }
        // The packets may reveal that the flush is complete, and only a checkpoint makes it durable (I6).
        if engine.tuning.flush == Flush::Strict
            && guest.disks().has_buffered_flush()
            && !is_injected(Fault::MatchAfterFlush)
        {
            return Err(Reason::Flush);
        }
        let Awaited { generation, epoch } = self.base;
        for packet in packets.iter().skip(self.offered.len()) {
            if link.outgoing.pending_bytes() > MIRRORING_BACKLOG_MAX_BYTES {
                break;
            }
            (link.encoder()).packet(ControlKind::Candidate, generation, epoch, packet);
            self.offered.push_back(now);
        }
        peer.flush(staged);
        Ok(())
    }
}

impl Comparison {
    /// Whether the current epoch's output waits for matches.
    pub fn is_active(&self) -> bool {
        self.run.as_ref().is_some_and(|run| !run.is_over)
    }

    /// Whether the comparison has ended, so that a checkpoint is due.
    pub fn wants_checkpoint(&self) -> bool {
        self.run.as_ref().is_some_and(|run| run.is_over)
    }

    /// The run time below which the age limit of an epoch must not fall. Each checkpoint costs a rollback.
    pub fn min_age(&self) -> Duration {
        (self.run.as_ref()).map_or(Duration::ZERO, |_| COMPARE_EPOCH_AGE)
    }

    /// When [`Self::advance`] has work without an event.
    pub fn deadline(&self) -> Option<Instant> {
        let run = self.run.as_ref().filter(|run| !run.is_over)?;
        let timeout_at = run.timeout_at(&self.payoff);
        Some(timeout_at.map_or(run.next_heartbeat, |it| it.min(run.next_heartbeat)))
    }

    /// The number of packets that have left without a checkpoint.
    pub fn matched_packets(&self) -> u64 {
        self.status.matched_packets
    }

    /// Forgets the run. Its unreleased candidates stay in the output buffer.
    pub fn lose_link(&mut self) {
        (self.run, self.checkpoint_began) = (None, None);
    }

    /// Ends an active run.
    fn end(&mut self, unmatched: Unmatched, now: Instant) {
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

    pub fn status(&self, mode: SyncMode) -> Option<CompareStatus> {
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

    /// Ends the run before a checkpoint. In compare mode, returns the start of the next run.
    pub fn end_run<P: Ports>(
        &mut self,
        engine: &Engine<P>,
        guest: &Execution<P>,
        output: &OutputCommit,
    ) -> Option<NextRun> {
        let previous = self.run.take();
        if engine.tuning.sync_mode != SyncMode::Compare {
            // A later change to compare mode starts a fresh attempt.
            self.payoff = Payoff::default();
            return None;
        }
        if let Some(run) = &previous {
            let unmatched = output.buffer().open().len();
            self.status.unmatched_packets += unmatched as u64;
            if !run.is_over && !run.has_matched && unmatched == 0 {
                self.payoff.record_quiet_epoch();
            }
        }
        self.checkpoint_began = Some((engine.now(), previous.is_some()));
        Some(NextRun {
            epoch: output.next_epoch(),
            // The guest can only read more until it pauses.
            unread_bytes: guest.vm.unread_input_bytes(),
        })
    }

    /// Asks the secondary to run the follower from the checkpoint just taken.
    pub fn follow<P: Ports>(
        &mut self,
        engine: &Engine<P>,
        guest: &Execution<P>,
        peer: &mut Peer<P>,
        staged: &[u8],
        next: NextRun,
    ) {
        let (generation, epoch, now) = (guest.generation(), next.epoch, engine.now());
        let Some(link) = peer.sender().filter(|_| self.payoff.admit(now)) else {
            return;
        };
        let request = Follow {
            disk_limit: guest.disks().epoch_limit(),
            unread_bytes: next.unread_bytes,
        };
        link.encoder().follow(generation, epoch, &request);
        self.run = Some(Run {
            base: Awaited { generation, epoch },
            offered: VecDeque::new(),
            is_over: false,
            has_matched: false,
            next_heartbeat: now + engine.spec.epoch_bounds().age,
        });
        peer.flush(staged);
    }

    /// Sends new candidates, or ends the run.
    pub fn advance<P: Ports>(
        &mut self,
        engine: &Engine<P>,
        guest: &Execution<P>,
        output: &OutputCommit,
        peer: &mut Peer<P>,
        staged: &[u8],
        may_compare: bool,
    ) {
        if self.run.is_none() && self.checkpoint_began.is_none() {
            return;
        }
        let now = engine.now();
        // Matched output must not overtake the output of a checkpoint, nor the disk writes before it.
        let is_released = output.in_flight().is_none() && !output.is_writing_back();
        let finished = self.checkpoint_began.take_if(|_| is_released);
        if let Some((began, was_compared)) = finished {
            let delay = now.saturating_duration_since(began);
            self.payoff.record_checkpoint(delay, was_compared);
        }
        let Some(run) = &mut self.run else {
            return;
        };
        run.is_over |= !may_compare;
        if now >= run.next_heartbeat {
            run.next_heartbeat = now + engine.spec.epoch_bounds().age;
            if let Some(link) = peer.sender() {
                link.send_heartbeat_now(0, 0);
            }
        }
        let timeout_at = run.timeout_at(&self.payoff);
        let outcome = if timeout_at.is_some_and(|due| now >= due) {
            Err(Reason::Slow)
        } else if !run.is_over && is_released {
            run.offer(engine, guest, output, peer, staged, now)
        } else {
            Ok(())
        };
        if let Err(reason) = outcome {
            self.end(reason.into(), now);
        }
    }

    /// Sends an inbound packet to the follower. Returns false if no follower runs.
    pub fn forward<P: Ports>(
        &mut self,
        engine: &Engine<P>,
        peer: &mut Peer<P>,
        packet: &[u8],
    ) -> bool {
        let run = self.run.as_ref().filter(|run| !run.is_over);
        let (Some(run), Some(link)) = (run, peer.sender()) else {
            return false;
        };
        if link.outgoing.pending_bytes() > COMPARE_BACKLOG_MAX_BYTES {
            self.end(Reason::Overflow.into(), engine.now());
            return false;
        }
        let Awaited { generation, epoch } = run.base;
        (link.encoder()).packet(ControlKind::Input, generation, epoch, packet);
        true
    }

    /// Releases `count` further candidates. A frame of an earlier run is ignored, because a checkpoint has sealed its candidates.
    pub fn handle_matched<P: Ports>(
        &mut self,
        engine: &mut Engine<P>,
        guest: &mut Execution<P>,
        output: &mut OutputCommit,
        header: &Header,
        count: Option<usize>,
    ) -> Result<(), LinkError> {
        let is_of = |run: &&mut Run| run.base.epoch == header.epoch;
        let Some(run) = self.run.as_mut().filter(is_of) else {
            return Ok(());
        };
        let permit = count
            .and_then(|count| Matched::from_frame(header, count, run.base, run.offered.len()))
            .ok_or(LinkError::unexpected(
                FrameKind::Matched,
                "it names packets that were not offered",
            ))?;
        guest.disks().reveal(output.next_epoch());
        output.release_matched(engine, &permit);
        let now = engine.now();
        for offered_at in run.offered.drain(..permit.packets()) {
            self.payoff.record_match(offered_at, now);
        }
        self.status.matched_packets += permit.packets() as u64;
        run.has_matched = true;
        run.is_over |= self.payoff.fallback().is_some();
        guest.policy.withdraw_output(permit.packets());
        Ok(())
    }

    pub fn handle_unmatched(
        &mut self,
        now: Instant,
        header: &Header,
        unmatched: Option<Unmatched>,
    ) -> Result<(), LinkError> {
        let unmatched = unmatched.ok_or(LinkError::unexpected(
            FrameKind::Unmatched,
            "its payload is invalid",
        ))?;
        if (self.run.as_ref()).is_some_and(|run| run.base.epoch == header.epoch) {
            self.end(unmatched, now);
        }
        Ok(())
    }
}
