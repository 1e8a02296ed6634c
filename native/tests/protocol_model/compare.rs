//! A model of compare mode with `flush=strict`. Transactions are atomic here, which the main model justifies.
//!
//! At each step a guest writes one disk block and sends one packet, both with the same value. The follower chooses its values
//! independently of the primary's guest.

use std::collections::VecDeque;

use stateright::{Checker, Model, Property};

use crate::search::{assert_violated, search};

const COVERED: &str = "I1: the promoted guest has produced all released output";
const OWN_DISK: &str = "I6: a running guest reads exactly its own writes";
const ISOLATED: &str = "I3: no write of the follower reaches the disk before its promotion";
const DURABLE: &str = "I6: a flush is durable before later output is released";
const FOLLOWER_PROMOTED: &str = "a follower is promoted after it has diverged";

const STEPS: usize = 3;
const EPOCHS: u8 = 3;

/// A safeguard that a test can remove.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Guard {
    /// `Flow::check`.
    SameOutput,
    /// `Primary::handle_matched`.
    MatchOfOwnEpoch,
    /// `Primary::offer_candidates`.
    FlushForcesCheckpoint,
    /// `Secondary::promote_hot`.
    PromoteFollowerIfAhead,
    /// `Secondary::prepare_follower`.
    RefuseWithoutFollower,
    /// `Following::supersede`.
    CheckpointSupersedes,
    /// `Following::goal`.
    RunAfterStore,
    /// `Overlay::add`.
    WriteToOverlay,
    /// `Overlay::discard`.
    DiscardOverlay,
    /// `Overlay::attach`.
    AttachOverlay,
}

/// The values that a guest has sent, or the blocks of a disk.
type History = [Option<bool>; STEPS];

fn length(history: History) -> usize {
    history.iter().flatten().count()
}

fn overlaid(disk: History, overlay: History) -> History {
    std::array::from_fn(|block| overlay[block].or(disk[block]))
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Frame {
    /// A transaction and `Follow`.
    Checkpoint(u8, History),
    Candidate(usize, bool),
    /// The ack and `DiskStored`.
    Stored,
    Matched(u8),
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
struct Primary {
    history: History,
    released: usize,
    /// The number of packets that are released or offered.
    offered: usize,
    /// The number of steps before the latest flush.
    flushed: usize,
    epoch: u8,
    /// The number of steps in the last checkpoint.
    sealed: usize,
    is_in_flight: bool,
    is_comparing: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
enum Stage {
    #[default]
    Stopped,
    MustRollBack,
    Running,
    Dead,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
struct Secondary {
    epoch: u8,
    replica: History,
    disk: History,
    is_storing: bool,
    stage: Stage,
    follower: History,
    overlay: History,
    candidates: VecDeque<(usize, bool)>,
    is_ahead: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
struct State {
    primary: Primary,
    secondary: Secondary,
    down: VecDeque<Frame>,
    up: VecDeque<Frame>,
    /// The history and the disk of the promoted guest.
    promoted: Option<(History, History)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Action {
    GuestStep,
    GuestFlush,
    Checkpoint,
    Offer,
    PrimaryReads,
    SecondaryReads,
    Store,
    RollBack,
    FollowerStep(bool),
    Match,
    FollowerDies,
    Reconnect,
    Failover,
}

struct Compare {
    missing: Option<Guard>,
}

impl Compare {
    fn has(&self, guard: Guard) -> bool {
        self.missing != Some(guard)
    }

    fn act_on_primary(&self, state: &mut State, action: Action) -> Option<()> {
        let primary = &mut state.primary;
        let steps = length(primary.history);
        match action {
            Action::GuestStep => *primary.history.get_mut(steps)? = Some(false),
            Action::GuestFlush => primary.flushed = steps,
            Action::Checkpoint if !primary.is_in_flight && primary.epoch < EPOCHS => {
                (primary.epoch, primary.sealed, primary.offered) =
                    (primary.epoch + 1, steps, steps);
                (primary.is_in_flight, primary.is_comparing) = (true, true);
                (state.down).push_back(Frame::Checkpoint(primary.epoch, primary.history));
            }
            Action::Offer if primary.is_comparing && !primary.is_in_flight => {
                let value = (*primary.history.get(primary.offered)?)?;
                if primary.flushed > primary.sealed && self.has(Guard::FlushForcesCheckpoint) {
                    return None;
                }
                (state.down).push_back(Frame::Candidate(primary.offered, value));
                primary.offered += 1;
            }
            Action::PrimaryReads => match state.up.pop_front()? {
                Frame::Matched(epoch) if epoch == primary.epoch => primary.released += 1,
                Frame::Matched(_) if !self.has(Guard::MatchOfOwnEpoch) => {
                    // The oldest packet of the current epoch, as in the output buffer.
                    primary.released = steps.min(primary.sealed + 1);
                }
                Frame::Stored => {
                    primary.released = primary.released.max(primary.sealed);
                    primary.is_in_flight = false;
                }
                _ => {}
            },
            _ => return None,
        }
        Some(())
    }

    fn act_on_secondary(&self, state: &mut State, action: Action) -> Option<()> {
        let secondary = &mut state.secondary;
        match (action, secondary.stage) {
            (Action::SecondaryReads, before) => match state.down.pop_front()? {
                Frame::Checkpoint(epoch, history) => {
                    (secondary.epoch, secondary.replica) = (epoch, history);
                    (secondary.is_storing, secondary.stage) = (true, Stage::MustRollBack);
                    secondary.is_ahead &=
                        !self.has(Guard::CheckpointSupersedes) && before != Stage::Dead;
                    secondary.candidates.clear();
                }
                Frame::Candidate(step, value) => secondary.candidates.push_back((step, value)),
                _ => {}
            },
            (Action::Store, _) if secondary.is_storing => {
                (secondary.disk, secondary.is_storing) = (secondary.replica, false);
                state.up.push_back(Frame::Stored);
            }
            (Action::RollBack, Stage::MustRollBack)
                if !secondary.is_storing || !self.has(Guard::RunAfterStore) =>
            {
                (secondary.follower, secondary.stage) = (secondary.replica, Stage::Running);
                if self.has(Guard::DiscardOverlay) {
                    secondary.overlay = History::default();
                }
            }
            (Action::FollowerStep(value), Stage::Running) => {
                let step = length(secondary.follower);
                *secondary.follower.get_mut(step)? = Some(value);
                if self.has(Guard::WriteToOverlay) {
                    secondary.overlay[step] = Some(value);
                } else {
                    secondary.disk[step] = Some(value);
                }
            }
            (Action::Match, Stage::Running) => {
                let (step, value) = secondary.candidates.pop_front()?;
                if secondary.follower[step]? != value && self.has(Guard::SameOutput) {
                    secondary.stage = Stage::Stopped;
                } else {
                    secondary.is_ahead = true;
                    state.up.push_back(Frame::Matched(secondary.epoch));
                }
            }
            (Action::FollowerDies, _) => secondary.stage = Stage::Dead,
            _ => return None,
        }
        Some(())
    }

    /// The history and the disk that a promotion resumes, unless it is refused.
    fn promote(&self, secondary: &Secondary) -> Option<(History, History)> {
        // The takeover completes the writes of the last epoch.
        let disk = overlaid(secondary.disk, secondary.replica);
        let replica = (secondary.replica, disk);
        if !secondary.is_ahead || !self.has(Guard::PromoteFollowerIfAhead) {
            Some(replica)
        } else if secondary.stage == Stage::Dead {
            (!self.has(Guard::RefuseWithoutFollower)).then_some(replica)
        } else if self.has(Guard::AttachOverlay) {
            Some((secondary.follower, overlaid(disk, secondary.overlay)))
        } else {
            Some((secondary.follower, disk))
        }
    }
}

impl Model for Compare {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        if state.promoted.is_none() {
            actions.extend([Action::GuestStep, Action::GuestFlush, Action::Checkpoint]);
            actions.extend([Action::Offer, Action::PrimaryReads, Action::SecondaryReads]);
            actions.extend([Action::Store, Action::RollBack, Action::Match]);
            actions.extend([false, true].map(Action::FollowerStep));
            actions.extend([Action::FollowerDies, Action::Reconnect, Action::Failover]);
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut next = state.clone();
        match action {
            Action::Failover => next.promoted = Some(self.promote(&state.secondary)?),
            // The new link continues when the secondary has stored its last epoch.
            Action::Reconnect if !state.secondary.is_storing => {
                (next.down, next.up) = Default::default();
                (next.primary.is_in_flight, next.primary.is_comparing) = (false, false);
                if state.secondary.stage != Stage::Dead {
                    next.secondary.stage = Stage::Stopped;
                }
            }
            _ => (self.act_on_primary(&mut next, action))
                .or_else(|| self.act_on_secondary(&mut next, action))?,
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(COVERED, |_, state: &State| {
                let released = ..state.primary.released;
                (state.promoted)
                    .is_none_or(|(history, _)| history[released] == state.primary.history[released])
            }),
            Property::always(OWN_DISK, |_, state: &State| {
                let Secondary { disk, overlay, .. } = state.secondary;
                let is_running = state.secondary.stage == Stage::Running;
                (!is_running || overlaid(disk, overlay) == state.secondary.follower)
                    && state.promoted.is_none_or(|(history, disk)| history == disk)
            }),
            Property::always(ISOLATED, |_, state: &State| {
                let Secondary { disk, replica, .. } = state.secondary;
                overlaid(replica, disk) == replica
            }),
            Property::always(DURABLE, |_, state: &State| {
                let Primary {
                    released, flushed, ..
                } = state.primary;
                released <= flushed || length(state.secondary.disk) >= flushed
            }),
            Property::sometimes(FOLLOWER_PROMOTED, |_, state: &State| {
                (state.promoted).is_some_and(|(history, _)| history.contains(&Some(true)))
            }),
        ]
    }
}

#[test]
fn compare_mode_keeps_its_invariants_in_every_order_of_events() {
    search(Compare { missing: None }, None).assert_properties();
}

#[test]
fn every_guard_of_compare_mode_is_needed() {
    for (guard, property) in [
        (Guard::SameOutput, COVERED),
        (Guard::MatchOfOwnEpoch, COVERED),
        (Guard::FlushForcesCheckpoint, DURABLE),
        (Guard::PromoteFollowerIfAhead, COVERED),
        (Guard::RefuseWithoutFollower, COVERED),
        (Guard::CheckpointSupersedes, COVERED),
        (Guard::RunAfterStore, OWN_DISK),
        (Guard::WriteToOverlay, ISOLATED),
        (Guard::DiscardOverlay, OWN_DISK),
        (Guard::AttachOverlay, OWN_DISK),
    ] {
        let missing = Some(guard);
        assert_violated(guard, Compare { missing }, property);
    }
}
