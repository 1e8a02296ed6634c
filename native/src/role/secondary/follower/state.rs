//! The owner of the follower, and of the comparison of the current epoch.

use std::os::fd::BorrowedFd;
use std::time::Duration;

use super::driver::{Driver, Goal, network_error};
use crate::compare::{Comparator, InputQueue, Reason, Unmatched, Verdict};
use crate::control::messages::FollowerState;
use crate::guest::{Follower, GuestError, StartingFollower, Vm};
use crate::limits::{
    INGRESS_POLL_INTERVAL, MIRRORED_INPUTS_MAX_BYTES, PACKET_MAX_BYTES, PACKETS_PER_TURN,
};
use crate::output_buffer::PacketLog;
use crate::role::replica::Replica;
use crate::support::fault::{Fault, is_injected};
use crate::support::report;
use crate::wire::CompleteTransaction;
use crate::wire::compare::Follow;

enum Process<V> {
    Starting(Box<dyn StartingFollower<V>>),
    Started(Driver<V>),
    /// The primary has not asked for the follower since this failure.
    Failed(Unmatched),
}

/// Exists from the primary's first `Follow` until compare mode ends.
pub struct Following<V> {
    process: Process<V>,
    /// Present while the primary waits for matches.
    comparator: Option<Comparator>,
    /// A candidate has matched since the last checkpoint. Clients may have seen it, so only the follower may be promoted (I3).
    is_ahead: bool,
    matched_packets: u64,
    inputs: InputQueue,
    /// The follower's output since the last match. A promotion sends it, so that clients need not wait for a retransmission.
    unsent: PacketLog,
    packet: Box<[u8]>,
}

/// What a promotion takes over.
pub struct Promotable<V> {
    pub vm: Box<dyn Follower<V>>,
    pub inputs: InputQueue,
    pub unsent: PacketLog,
}

impl<V: Vm> Following<V> {
    pub(super) fn new(started: Result<Box<dyn StartingFollower<V>>, Unmatched>) -> Self {
        Self {
            process: started.map_or_else(Process::Failed, Process::Starting),
            comparator: None,
            is_ahead: false,
            matched_packets: 0,
            inputs: InputQueue::default(),
            unsent: PacketLog::default(),
            packet: vec![0; PACKET_MAX_BYTES].into(),
        }
    }

    pub(super) fn is_ahead(&self) -> bool {
        self.is_ahead
    }

    pub(super) fn matched_packets(&self) -> u64 {
        self.matched_packets
    }

    pub(super) fn is_comparing(&self) -> bool {
        self.comparator.is_some()
    }

    pub(super) fn failure(&self) -> Option<&Unmatched> {
        match &self.process {
            Process::Failed(failure) => Some(failure),
            Process::Starting(_) | Process::Started(_) => None,
        }
    }

    pub(super) fn shown(&self) -> FollowerState {
        match &self.process {
            Process::Failed(_) => FollowerState::Failed,
            Process::Started(_) if self.is_ahead => FollowerState::Ahead,
            Process::Started(_) if self.is_comparing() => FollowerState::Running,
            Process::Started(driver) if driver.is_filled() => FollowerState::Paused,
            Process::Starting(_) | Process::Started(_) => FollowerState::Starting,
        }
    }

    /// Starts to compare from the present replica.
    pub(super) fn begin(&mut self, request: &Follow) -> Result<(), Unmatched> {
        match &mut self.process {
            Process::Started(driver) if driver.is_filled() => {
                self.comparator = Some(Comparator::default());
                self.inputs.rewind(&request.unread_bytes);
                driver.disk_limit = request.disk_limit;
                Ok(())
            }
            Process::Starting(_) | Process::Started(_) => Err(Reason::Starting.into()),
            Process::Failed(failure) => Err(failure.clone()),
        }
    }

    /// Ends the comparison. The follower stops and keeps its state.
    pub(super) fn interrupt(&mut self) {
        self.comparator = None;
        if let Process::Started(driver) = &mut self.process {
            driver.invalidate();
        }
    }

    /// Handles a transaction that is about to be applied. It covers all output that has matched.
    pub fn supersede(&mut self, transaction: CompleteTransaction<'_>) {
        self.interrupt();
        self.is_ahead &= is_injected(Fault::StayAhead);
        if let Process::Started(driver) = &mut self.process {
            driver.note_pages(transaction);
        }
    }

    /// Queues an inbound packet. Returns false if the comparison cannot continue.
    pub fn push_input(&mut self, packet: &[u8]) -> bool {
        let is_queued = self.inputs.push(packet);
        if !self.is_comparing() && !self.is_ahead {
            self.inputs.mark_delivered();
        }
        is_queued || !self.is_comparing()
    }

    pub fn offer(&mut self, candidate: &[u8]) {
        if let Some(comparator) = &mut self.comparator {
            comparator.offer(candidate);
        }
    }

    fn goal(&self, are_disks_stored: bool) -> Goal {
        match &self.comparator {
            Some(_) if are_disks_stored || is_injected(Fault::FollowBeforeStored) => Goal::Run,
            Some(_) => Goal::Load,
            None if self.is_ahead && !is_injected(Fault::RestoreWhileAhead) => Goal::Keep,
            None if is_injected(Fault::RestoreWhileAhead) => Goal::Load,
            None => Goal::Wait,
        }
    }

    /// The event source of the follower, and the time after which [`Self::advance`] is due without an event.
    pub(super) fn interest(&self) -> (Option<BorrowedFd<'_>>, Option<Duration>) {
        let Process::Started(driver) = &self.process else {
            return (None, None);
        };
        // The opening of the disks is not an event.
        let must_poll = self.is_comparing() && !driver.is_following();
        let timeout = if driver.is_busy(self.goal(true)) {
            Some(Duration::ZERO)
        } else {
            must_poll.then_some(INGRESS_POLL_INTERVAL)
        };
        (driver.vm.descriptor(), timeout)
    }

    /// Runs the follower for one step. Returns the number of further matches, and the end of the comparison.
    pub(super) fn advance(
        &mut self,
        guest: &V,
        replica: &Replica,
        are_disks_stored: bool,
    ) -> (usize, Option<Unmatched>) {
        if let Process::Starting(starting) = &mut self.process
            && let Some(outcome) = starting.outcome()
        {
            let started = |vm| Process::Started(Driver::new(vm, guest.pages()));
            self.process = outcome.map_or_else(Process::Failed, started);
        }
        if let Err(error) = self.exchange(guest, replica, are_disks_stored) {
            return (0, Some(self.fail(&error)));
        }
        let Some(comparator) = &mut self.comparator else {
            return (0, None);
        };
        let Verdict { matched, unmatched } = comparator.advance();
        if matched > 0 {
            self.is_ahead = !is_injected(Fault::PromoteCheckpointWhileAhead);
            self.unsent.clear();
            self.matched_packets += matched as u64;
        }
        (matched, unmatched.map(Unmatched::from))
    }

    fn exchange(
        &mut self,
        guest: &V,
        replica: &Replica,
        are_disks_stored: bool,
    ) -> Result<(), GuestError> {
        let goal = self.goal(are_disks_stored);
        let Process::Started(driver) = &mut self.process else {
            return Ok(());
        };
        driver.advance(goal, (guest, replica), &mut self.packet)?;
        if driver.is_following() {
            for packet in self.inputs.waiting() {
                // A full socket drops the packet, so that an interface that the guest does not read blocks no other.
                driver.vm.deliver(packet).map_err(network_error)?;
            }
            self.inputs.mark_delivered();
        }
        let counts = driver.is_following() || is_injected(Fault::KeepFollowerOutput);
        for _ in 0..PACKETS_PER_TURN {
            let received = driver.vm.receive(&mut self.packet);
            let Some(length) = received.map_err(network_error)? else {
                break;
            };
            let packet = &self.packet[..length];
            if let Some(comparator) = self.comparator.as_mut().filter(|_| counts) {
                comparator.record(packet);
            }
            if self.unsent.charged() + length <= MIRRORED_INPUTS_MAX_BYTES {
                self.unsent.push(packet);
            }
        }
        Ok(())
    }

    fn fail(&mut self, error: &GuestError) -> Unmatched {
        let detail = format!("the follower has failed: {}", report::chain(error));
        tracing::warn!("{detail}");
        let failure = Unmatched::because(Reason::Failed, detail);
        self.process = Process::Failed(failure.clone());
        failure
    }

    /// Stops the follower for a promotion, and waits for that.
    pub(super) fn stop(&mut self) {
        self.interrupt();
        if let Process::Started(driver) = &mut self.process
            && let Err(error) = driver.stop()
        {
            self.fail(&error);
        }
    }

    pub(super) fn into_promotable(self) -> Option<Promotable<V>> {
        let Process::Started(driver) = self.process else {
            return None;
        };
        Some(Promotable {
            vm: driver.vm,
            inputs: self.inputs,
            unsent: self.unsent,
        })
    }
}
