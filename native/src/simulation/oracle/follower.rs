//! The oracle's rules for compare mode. Whatever a secondary would promote must cover all released output.

use super::{Held, Oracle};
use crate::simulation::invariant::Invariant;
use crate::simulation::machine::Contents;
use crate::simulation::stamp::{Moment, Stamp};
use crate::simulation::world::NODES;

/// What a promotion of a secondary would resume.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(in crate::simulation) enum Promotable {
    #[default]
    Replica,
    Follower,
    /// The engine would refuse.
    Nothing,
}

/// The oracle's knowledge of the followers.
#[derive(Default)]
pub(super) struct Followers {
    promotable: [Promotable; NODES],
    /// The logical time up to which each follower has repeated the primary's packets.
    faithful: [u64; NODES],
    /// Every packet of every guest, in order.
    packets: Vec<(Stamp, Vec<u8>)>,
    /// The flushes that must be durable before later output is released.
    strict_flushes: Vec<Moment>,
}

impl Oracle {
    /// Records a packet for the followers to repeat.
    pub(in crate::simulation) fn log_packet(&mut self, stamp: Stamp, packet: &[u8]) {
        self.followers.packets.push((stamp, packet.to_vec()));
    }

    pub(in crate::simulation) fn log_strict_flush(&mut self, at: Moment) {
        self.followers.strict_flushes.push(at);
    }

    /// The next packet of the timeline after `at`.
    pub(in crate::simulation) fn packet_after(&self, at: Moment) -> Option<(Stamp, Vec<u8>)> {
        let later = (self.followers.packets.iter().rev())
            .filter(|(stamp, _)| stamp.at.timeline == at.timeline)
            .take_while(|(stamp, _)| stamp.at.number > at.number);
        later.last().cloned()
    }

    /// Records that the follower on `node` has repeated the packets up to `at`.
    pub(in crate::simulation) fn followed(&mut self, node: usize, at: Moment) {
        self.followers.faithful[node] = at.number;
        let timeline = self.timeline(at.timeline);
        for held in timeline.held.iter_mut().chain(&mut timeline.before_solo) {
            *held = at.number.max(*held);
        }
    }

    /// Checks a rollback. Returns the follower's position and the expected disk contents.
    pub(in crate::simulation) fn roll_back(
        &mut self,
        node: usize,
        device_state: &[u8],
        ram: &[u8],
    ) -> Option<(Moment, Contents)> {
        self.tally.rollbacks += 1;
        self.check_test_restore(device_state, ram);
        let stamp = Stamp::decode(device_state)?;
        self.followers.faithful[node] = stamp.at.number;
        let (_, capture) = self.captures.iter().find(|(id, _)| *id == stamp.capture)?;
        Some((stamp.at, capture.expected_disks))
    }

    /// The logical time up to which a promotion on `node` would keep the history of `replica`.
    pub(super) fn covered(&self, node: usize, replica: Held) -> u64 {
        match self.followers.promotable[node] {
            Promotable::Replica => replica.at.number,
            Promotable::Follower => self.followers.faithful[node],
            Promotable::Nothing => u64::MAX,
        }
    }

    /// Records what the secondary on `node` would promote now, and checks it against the released output.
    pub(in crate::simulation) fn check_promotable(&mut self, node: usize, promotable: Promotable) {
        self.followers.promotable[node] = promotable;
        let Some(replica) = self.replicas[node] else {
            return;
        };
        let (covered, timeline) = (self.covered(node, replica), replica.at.timeline);
        let seen = self.timeline(timeline).seen;
        if seen > covered {
            let message = format!(
                "packet {seen} of timeline {timeline} was released, but the {promotable:?} on host {node} is at {covered}"
            );
            self.violated(Invariant::OutputCommit, message);
        }
    }

    /// Checks the release of the packet at `moment`, which the checkpoint of `replica` lacks.
    pub(super) fn check_matched(&mut self, moment: Moment, replica: Held) {
        self.tally.packets_matched += 1;
        let is_lost = |flush: &&Moment| {
            flush.timeline == moment.timeline
                && (replica.at.number + 1..moment.number).contains(&flush.number)
        };
        if let Some(flush) = self.followers.strict_flushes.iter().find(is_lost) {
            let message =
                format!("packet {moment:?} left before the flush at {flush:?} was stored");
            self.violated(Invariant::Disk, message);
        }
    }

    /// Checks the promotion of a follower that ran from `device_state` to `at`. Returns its new position.
    pub(in crate::simulation) fn promote_follower(
        &mut self,
        node: usize,
        device_state: &[u8],
        at: Moment,
    ) -> Moment {
        self.tally.follower_promotions += 1;
        self.check_promotable(node, Promotable::Follower);
        self.clear_replica(node);
        let stamp = Stamp::decode(device_state).expect("checked at the rollback");
        if self.timeline(stamp.at.timeline).ended {
            let message = "the follower was promoted after the guest powered off".to_owned();
            self.violated(Invariant::NoSplitBrain, message);
        }
        let capture = self.captures.iter().find(|(id, _)| *id == stamp.capture);
        let taken = capture.map(|(_, capture)| capture.taken);
        let promoted = self.begin(Some(at));
        self.timeline(promoted.timeline).must_release =
            taken.map(|number| Moment { number, ..stamp.at });
        promoted
    }
}
