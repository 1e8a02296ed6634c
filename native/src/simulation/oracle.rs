//! The test oracle. It records all guest activity and checks output and replicas against the invariants.
//!
//! A timeline is one unbroken history of the guest. Each cold start or promotion begins a new one. A promoted guest's
//! timeline branches from a moment in its parent. All released output must belong to the running guest's history.

mod follower;

use std::collections::{HashMap, VecDeque};

use self::follower::Followers;
pub(super) use self::follower::Promotable;
use super::invariant::{Invariant, Violation};
use super::machine::Contents;
use super::outputs::{Outputs, TcpSegment};
use super::stamp::{Moment, Stamp};
use super::tally::Tally;
use super::world::NODES;
use crate::limits::PAGE_BYTES;

/// Captures that are kept for comparison; a replica is never further behind.
const CAPTURES_KEPT: usize = 24;

/// The guest's state at a checkpoint.
pub(super) struct Capture {
    pub(super) at: Moment,
    pub(super) chain: u64,
    pub(super) ram: Vec<u8>,
    /// The expected disk contents.
    pub(super) expected_disks: Contents,
    /// The medium in the CD-ROM drive.
    pub(super) medium: String,
    /// Logical time of the last packet in the epoch.
    pub(super) taken: u64,
    /// The packets that the checkpoint may omit, unless it is never resumed.
    pub(super) omissible: Vec<Moment>,
    /// The guest had powered itself off.
    pub(super) ended: bool,
}

#[derive(Default)]
struct Timeline {
    parent: Option<Moment>,
    /// Logical time of the latest packet released by any host.
    seen: u64,
    /// The latest replicated time in the current generation, or `None` while the guest is solo.
    held: Option<u64>,
    /// The value of `held` before a pending `EnterSolo` command.
    before_solo: Option<u64>,
    /// Logical time of the latest packet released by the host that runs this timeline.
    left: u64,
    ended: bool,
    /// The cluster has sent `EndGuest`.
    may_be_ended: bool,
    /// The parent's output up to this moment must be released before the guest resumes.
    must_release: Option<Moment>,
    /// The exceptions, which the guest retransmits.
    omissible: Vec<Moment>,
}

/// A complete replica at its last check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Held {
    capture: u64,
    at: Moment,
}

/// `(generation, epoch)`
type Place = (u64, u64);

/// The replica that a secondary reports.
pub(super) struct ReplicaReport<'a> {
    pub(super) generation: u64,
    pub(super) epoch: u64,
    pub(super) device_state: &'a [u8],
    pub(super) ram: &'a [u8],
    /// RAM may have changed since the last check.
    pub(super) written_to: bool,
}

pub(super) struct Oracle {
    timelines: Vec<Timeline>,
    captures: VecDeque<(u64, Capture)>,
    captured: u64,
    outputs: Outputs,
    replicas: [Option<Held>; NODES],
    followers: Followers,
    /// The generation and epoch that each replica reports.
    places: [Place; NODES],
    /// Maps each epoch to its capture, per host, for the lifetime of the replica.
    epochs: [HashMap<Place, u64>; NODES],
    /// The timeline of the most recently resumed guest.
    living: Option<u64>,
    violation: Option<Violation>,
    traced: bool,
    pub(super) tally: Tally,
    /// The pages that a scenario may corrupt. The guest does not write them, so they stay wrong.
    pub(super) planted: Vec<usize>,
}

impl Oracle {
    pub(super) fn new(traced: bool) -> Self {
        Self {
            timelines: Vec::new(),
            captures: VecDeque::new(),
            captured: 0,
            outputs: Outputs::default(),
            replicas: [None; NODES],
            followers: Followers::default(),
            places: [(0, 0); NODES],
            epochs: Default::default(),
            living: None,
            violation: None,
            traced,
            tally: Tally::default(),
            planted: Vec::new(),
        }
    }

    pub(super) fn violated(&mut self, invariant: Invariant, message: String) {
        if self.traced {
            println!("VIOLATED {invariant:?}: {message}");
        }
        self.violation
            .get_or_insert(Violation { invariant, message });
    }

    pub(super) fn violation(&self) -> Option<Violation> {
        self.violation.clone()
    }

    fn timeline(&mut self, timeline: u64) -> &mut Timeline {
        &mut self.timelines[usize::try_from(timeline).expect("the value fits the integer type")]
    }

    /// Begins a timeline for a new machine.
    pub(super) fn boot(&mut self) -> Moment {
        self.begin(None)
    }

    pub(super) fn begin(&mut self, parent: Option<Moment>) -> Moment {
        let number = parent.map_or(0, |parent| parent.number);
        self.timelines.push(Timeline {
            parent,
            ..Timeline::default()
        });
        Moment {
            timeline: self.timelines.len() as u64 - 1,
            number,
        }
    }

    /// Records a packet that the guest has sent.
    pub(super) fn sent(&mut self, stamp: Stamp, segment: Option<TcpSegment>) {
        self.outputs.sent(stamp, segment);
    }

    /// Records a checkpoint.
    pub(super) fn capture(&mut self, capture: Capture) -> Stamp {
        self.captured += 1;
        self.tally.captures += 1;
        let stamp = Stamp {
            at: capture.at,
            chain: capture.chain,
            capture: self.captured,
        };
        self.captures.push_back((self.captured, capture));
        if self.captures.len() > CAPTURES_KEPT {
            self.captures.pop_front();
        }
        stamp
    }

    /// Completes the capture. Packets up to `taken` belong to its epoch.
    pub(super) fn sealed(&mut self, taken: u64) {
        let (_, capture) = self.captures.back_mut().expect("a guest was captured");
        capture.taken = taken;
        capture.omissible = self.outputs.omissible(Moment {
            number: taken,
            ..capture.at
        });
    }

    /// Records that the guest resumes at `at`.
    pub(super) fn resumed(&mut self, at: Moment) {
        self.living = Some(at.timeline);
        let must_release = self.timeline(at.timeline).must_release.take();
        let omissible = std::mem::take(&mut self.timeline(at.timeline).omissible);
        let waiting = |except| must_release.and_then(|latest| self.outputs.waiting(latest, except));
        self.tally.retransmissions += u64::from(waiting(&[]).is_some());
        if let Some(lost) = waiting(&omissible) {
            let message =
                format!("packet {lost:?} was not released before the promoted guest resumed");
            self.violated(Invariant::NoOutputLost, message);
        }
        if self.timeline(at.timeline).ended {
            let message = format!("the guest had powered itself off before {at:?}");
            self.violated(Invariant::NoSplitBrain, message);
        }
    }

    /// Records that the engine has reported the guest's power-off.
    pub(super) fn ended(&mut self, timeline: u64) {
        self.timeline(timeline).ended = true;
    }

    /// Records an `EndGuest` command, which the engine may not have executed yet.
    pub(super) fn offer_end(&mut self, timeline: u64) {
        self.timeline(timeline).may_be_ended = true;
    }

    /// Checks a promotion after which `node` reports the guest as powered off.
    pub(super) fn promoted_powered_off(&mut self, node: usize) {
        self.tally.powered_off_promotions += 1;
        let Some(held) = self.replicas[node] else {
            let message = format!("host {node} reported a power-off without having a replica");
            return self.violated(Invariant::AtomicCheckpoint, message);
        };
        let capture = self.captures.iter().find(|(id, _)| *id == held.capture);
        let (taken, ended) = capture.map_or((0, false), |(_, c)| (c.taken, c.ended));
        let timeline = self.timeline(held.at.timeline);
        if !ended && !timeline.may_be_ended {
            let message = format!(
                "the guest at {:?} was wrongly reported as powered off",
                held.at
            );
            return self.violated(Invariant::NoSplitBrain, message);
        }
        timeline.ended = true;
        let latest = Moment {
            number: taken,
            ..held.at
        };
        if let Some(lost) = self.outputs.waiting(latest, &[]) {
            let message = format!("packet {lost:?} of a powered-off guest was not released");
            self.violated(Invariant::NoOutputLost, message);
        }
    }

    /// Permits unacknowledged output while an `EnterSolo` command is pending.
    pub(super) fn offer_solo(&mut self, timeline: u64) {
        let timeline = self.timeline(timeline);
        timeline.before_solo = timeline.held.take();
    }

    /// Checks that an engine that rejected `EnterSolo` has released no unacknowledged output.
    pub(super) fn refused_solo(&mut self, timeline: u64) {
        let place = self.timeline(timeline);
        place.held = place.held.max(place.before_solo.take());
        let (held, left) = (place.held, place.left);
        if held.is_some_and(|held| left > held) {
            let message =
                format!("timeline {timeline} released output up to {left} but rejected EnterSolo");
            self.violated(Invariant::OutputCommit, message);
        }
    }

    /// Whether `moment` belongs to `timeline` or to the history that it inherited.
    fn is_of(&self, moment: Moment, timeline: u64) -> bool {
        let (mut timeline, mut latest) = (timeline, u64::MAX);
        loop {
            if moment.timeline == timeline {
                return moment.number <= latest;
            }
            match self.timelines
                [usize::try_from(timeline).expect("the value fits the integer type")]
            .parent
            {
                Some(parent) => (timeline, latest) = (parent.timeline, parent.number.min(latest)),
                None => return false,
            }
        }
    }

    /// Checks a packet released by `node`, whose guest is at `at`.
    pub(super) fn left(&mut self, node: usize, at: Option<Moment>, packet: &[u8]) {
        self.tally.packets_seen += 1;
        let Some(stamp) = Stamp::of_packet(packet) else {
            let message = format!("host {node} released a corrupt packet");
            return self.violated(Invariant::AtomicCheckpoint, message);
        };
        let moment = stamp.at;
        if !self.outputs.left(stamp) {
            let message = format!("host {node} released a packet that no guest sent at {moment:?}");
            return self.violated(Invariant::AtomicCheckpoint, message);
        }
        let own = at.map(|at| at.timeline);
        for timeline in own.into_iter().chain(self.living) {
            if !self.is_of(moment, timeline) {
                let message = format!(
                    "host {node} released packet {moment:?}, which is not in the history of timeline {timeline}"
                );
                self.violated(Invariant::NoSplitBrain, message);
            }
        }
        for (holder, replica) in self.replicas.into_iter().enumerate() {
            let lacks_packet = |replica: &Held| {
                replica.at.timeline == moment.timeline && replica.at.number < moment.number
            };
            let Some(replica) = replica.filter(lacks_packet) else {
                continue;
            };
            if moment.number <= self.covered(holder, replica) {
                self.check_matched(moment, replica);
            } else {
                let message = format!(
                    "host {node} released packet {moment:?} while the replica is at {:?}",
                    replica.at
                );
                self.violated(Invariant::OutputCommit, message);
            }
        }
        let is_own = own == Some(moment.timeline);
        let timeline = self.timeline(moment.timeline);
        if is_own {
            let (held, left) = (timeline.held, timeline.left);
            timeline.left = timeline.left.max(moment.number);
            if held.is_some_and(|held| moment.number > held) {
                let message = format!(
                    "host {node} released packet {moment:?}, but replication only reached {held:?}"
                );
                self.violated(Invariant::OutputCommit, message);
            } else if left >= moment.number {
                let message = format!("host {node} released packet {moment:?} after packet {left}");
                self.violated(Invariant::OutputCommit, message);
            }
        }
        let timeline = self.timeline(moment.timeline);
        timeline.seen = timeline.seen.max(moment.number);
    }

    /// Whether every packet of this timeline has been released.
    pub(super) fn is_all_released(&self, at: Moment) -> bool {
        let latest = Moment {
            number: u64::MAX,
            ..at
        };
        self.outputs.waiting(latest, &[]).is_none()
    }

    /// Checks that a permanently stopped guest has no unreleased output.
    pub(super) fn stopped(&mut self, at: Moment) {
        if !self.is_all_released(at) {
            let message = format!("the guest stopped permanently at {at:?} with unreleased output");
            self.violated(Invariant::NoOutputLost, message);
        }
    }

    /// Host `node` has no complete replica.
    pub(super) fn clear_replica(&mut self, node: usize) {
        self.replicas[node] = None;
        self.epochs[node].clear();
    }

    /// Checks that the complete replica on `node` matches a capture and covers all released output.
    pub(super) fn check_replica(&mut self, node: usize, report: &ReplicaReport<'_>) {
        let Some(stamp) = Stamp::decode(report.device_state) else {
            let message = format!("the device state on host {node} is corrupt");
            return self.violated(Invariant::AtomicCheckpoint, message);
        };
        let held = Held {
            capture: stamp.capture,
            at: stamp.at,
        };
        let before = self.replicas[node];
        let place = (report.generation, report.epoch);
        let was = std::mem::replace(&mut self.places[node], place);
        if before == Some(held) && was != place {
            let message = format!(
                "the replica on host {node} is the same capture at {was:?} and at {place:?}"
            );
            self.violated(Invariant::AtomicCheckpoint, message);
        }
        if before == Some(held) && !report.written_to {
            return;
        }
        if before.is_some_and(|before| before.capture > held.capture) {
            let message =
                format!("the replica on host {node} went back from {before:?} to {held:?}");
            self.violated(Invariant::AtomicCheckpoint, message);
        }
        if before != Some(held) {
            self.tally.epochs_held += 1;
            let known = self.epochs[node].insert(place, held.capture);
            if known.is_some_and(|known| known != held.capture) {
                let message = format!(
                    "epoch {} of generation {} is two different captures",
                    report.epoch, report.generation
                );
                self.violated(Invariant::AtomicCheckpoint, message);
            }
        }
        self.replicas[node] = Some(held);
        self.compare(node, held, report.ram);
        let timeline = self.timeline(held.at.timeline);
        // A pending `EnterSolo` must not make the oracle forget how far a follower has come.
        let known = timeline.held.or(timeline.before_solo);
        timeline.held = Some(known.unwrap_or(0).max(held.at.number));
        let seen = timeline.seen;
        if seen > held.at.number {
            let message = format!(
                "packet {seen} of timeline {} was released, but the replica on host {node} is at {}",
                held.at.timeline, held.at.number
            );
            self.violated(Invariant::OutputCommit, message);
        }
    }

    fn compare(&mut self, node: usize, held: Held, ram: &[u8]) {
        let (pages, _) = ram.as_chunks::<PAGE_BYTES>();
        let Some(index) = self.captures.iter().position(|(id, _)| *id == held.capture) else {
            let message =
                format!("the replica on host {node} predates all retained captures: {held:?}");
            return self.violated(Invariant::AtomicCheckpoint, message);
        };
        let (expected, _) = self.captures[index].1.ram.as_chunks::<PAGE_BYTES>();
        let is_wrong =
            |page: &usize| pages[*page] != expected[*page] && !self.planted.contains(page);
        let Some(page) = (0..pages.len()).find(is_wrong) else {
            return;
        };
        // Contents from an earlier capture indicate a missed dirty page. Any other contents indicate corruption.
        let is_old = self.captures.range(..index).any(|(_, capture)| {
            let (earlier, _) = capture.ram.as_chunks::<PAGE_BYTES>();
            capture.at.timeline == held.at.timeline && earlier[page] == pages[page]
        });
        let invariant = if is_old {
            Invariant::NoPageLost
        } else {
            Invariant::AtomicCheckpoint
        };
        let message =
            format!("page {page} of the replica on host {node} differs from capture {held:?}");
        self.violated(invariant, message);
    }

    /// Checks the state used for a test restore during the initial sync.
    pub(super) fn check_test_restore(&mut self, device_state: &[u8], ram: &[u8]) {
        match Stamp::decode(device_state) {
            Some(Stamp { at, capture, .. }) => self.compare(NODES, Held { capture, at }, ram),
            None => self.violated(
                Invariant::AtomicCheckpoint,
                "the test restore loaded a corrupt device state".to_owned(),
            ),
        }
    }

    /// Checks a promoted replica. Returns its new position and the expected disk contents.
    pub(super) fn load(&mut self, device_state: &[u8], ram: &[u8]) -> Option<(Stamp, Contents)> {
        self.tally.hot_promotions += 1;
        let Some(stamp) = Stamp::decode(device_state) else {
            self.violated(
                Invariant::AtomicCheckpoint,
                "the promotion loaded a corrupt device state".to_owned(),
            );
            return None;
        };
        let held = Held {
            capture: stamp.capture,
            at: stamp.at,
        };
        self.compare(NODES, held, ram);
        let capture = self.captures.iter().find(|(id, _)| *id == held.capture);
        // `compare` has already reported a missing capture.
        let (_, capture) = capture?;
        let (taken, had_ended, expected_disks) =
            (capture.taken, capture.ended, capture.expected_disks);
        let omissible = capture.omissible.clone();
        let timeline = self.timeline(stamp.at.timeline);
        let (seen, ended) = (timeline.seen, timeline.ended || had_ended);
        if seen > stamp.at.number {
            let message = format!(
                "packet {seen} of timeline {} was released, but the promoted guest is at {}",
                stamp.at.timeline, stamp.at.number
            );
            self.violated(Invariant::OutputCommit, message);
        }
        if ended {
            let message = format!(
                "replica {:?} was loaded after the guest powered off",
                stamp.at
            );
            self.violated(Invariant::NoSplitBrain, message);
        }
        let at = self.begin(Some(stamp.at));
        self.timeline(at.timeline).omissible = omissible;
        self.timeline(at.timeline).must_release = Some(Moment {
            number: taken,
            ..stamp.at
        });
        Some((Stamp { at, ..stamp }, expected_disks))
    }

    /// Checks that a machine with `medium` may load `device_state`.
    pub(super) fn check_medium(&mut self, device_state: &[u8], medium: &str) {
        let id = Stamp::decode(device_state).map(|stamp| stamp.capture);
        let capture = self.captures.iter().find(|(known, _)| Some(*known) == id);
        if let Some((_, capture)) = capture.filter(|(_, capture)| capture.medium != medium) {
            let message = format!(
                "a guest with {:?} was loaded with {medium:?}",
                capture.medium
            );
            self.violated(Invariant::AtomicCheckpoint, message);
        }
    }
}
