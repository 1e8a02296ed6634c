//! A model of `kemari resize` on a replicated disk, with power cuts at every step. It follows the added range only.

use stateright::{Model, Property};

pub const SAME_SIZE: &str = "a guest resumes with the size of its checkpoint";
pub const EQUAL_COPIES: &str = "the copies of a protected guest are equal in the added range";
pub const NO_WRITE_LOST: &str = "I6: the guest reads its acknowledged write to the added range";
pub const STAYS_GROWN: &str = "a reported resize survives every failure";
const FAILOVER: &str = "a guest fails over with data in the added range";

/// A safeguard that a test can remove.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Guard {
    /// `Store::reserve`.
    ZeroAddedRange,
    /// `Bitmap::to_bytes_for`.
    MissedRangeIsDirty,
    /// `Secondary::settle_drive_change`.
    SwitchWithCheckpoint,
    /// The reply waits for the ack.
    ReplyAfterAck,
}

pub struct Resize {
    pub missing: Option<Guard>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Contents {
    /// What a block device of this node held before.
    Old(usize),
    Zeroes,
    Written,
}

/// What a node has on stable storage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct DiskCopy {
    /// The size in the bitmap header. A QEMU of this node has the same one.
    is_large: bool,
    added: Contents,
    is_dirty: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Stage {
    Idle,
    AwaitingPeer,
    Reserving,
    Applying,
    Committed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct State {
    copies: [DiskCopy; 2],
    primary: usize,
    /// Whether the guest in the replica has seen the new size. `None` if there is no replica.
    replica: Option<bool>,
    stage: Stage,
    is_reported: bool,
    is_written: bool,
    /// Whether a failover has given the guest the size of its checkpoint.
    resumed_right: Option<bool>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// Starts the command, or takes its next step.
    Advance,
    Checkpoint,
    Write,
    PrimaryFails,
    SecondaryFails,
    /// Both nodes fail, and the guest boots on this one.
    BothFail(usize),
    Rejoin,
}

impl Resize {
    fn has(&self, guard: Guard) -> bool {
        self.missing != Some(guard)
    }

    fn reserve(&self, copy: &mut DiskCopy) {
        if self.has(Guard::ZeroAddedRange) && !copy.is_large {
            copy.added = Contents::Zeroes;
        }
    }

    fn advance(&self, state: &mut State) -> Option<()> {
        let (ours, theirs) = (state.primary, 1 - state.primary);
        state.stage = match state.stage {
            Stage::Idle if state.copies[ours].is_large => return None,
            Stage::Idle if state.replica.is_some() => Stage::AwaitingPeer,
            Stage::Idle => Stage::Reserving,
            Stage::AwaitingPeer => {
                self.reserve(&mut state.copies[theirs]);
                Stage::Reserving
            }
            Stage::Reserving => {
                self.reserve(&mut state.copies[ours]);
                Stage::Applying
            }
            Stage::Applying => {
                state.copies[ours].is_large = true;
                state.copies[theirs].is_large |=
                    state.replica.is_some() && !self.has(Guard::SwitchWithCheckpoint);
                Stage::Committed
            }
            Stage::Committed if state.replica == Some(false) && self.has(Guard::ReplyAfterAck) => {
                return None;
            }
            Stage::Committed => {
                state.is_reported = true;
                Stage::Idle
            }
        };
        Some(())
    }

    fn rejoin(&self, state: &mut State) {
        let source = state.copies[state.primary];
        let target = &mut state.copies[1 - state.primary];
        let is_missed = !target.is_large && self.has(Guard::MissedRangeIsDirty);
        if source.is_large && (source.is_dirty || target.is_dirty || is_missed) {
            target.added = source.added;
        }
        (target.is_large, target.is_dirty) = (source.is_large, false);
        state.copies[state.primary].is_dirty = false;
        state.replica = Some(source.is_large);
    }
}

impl Model for Resize {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let copy = |node| DiskCopy {
            is_large: false,
            added: Contents::Old(node),
            is_dirty: false,
        };
        vec![State {
            copies: [copy(0), copy(1)],
            primary: 0,
            replica: Some(false),
            stage: Stage::Idle,
            is_reported: false,
            is_written: false,
            resumed_right: None,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        actions.extend([
            Action::Advance,
            Action::Write,
            Action::BothFail(state.primary),
        ]);
        if state.replica.is_some() {
            actions.extend([
                Action::Checkpoint,
                Action::PrimaryFails,
                Action::SecondaryFails,
            ]);
            actions.push(Action::BothFail(1 - state.primary));
        } else {
            actions.push(Action::Rejoin);
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut state = *state;
        let (ours, theirs) = (state.primary, 1 - state.primary);
        let is_large = state.copies[ours].is_large;
        // Any change of the replication state cancels a change that is not applied.
        let interrupted = match state.stage {
            Stage::Committed => Stage::Committed,
            _ => Stage::Idle,
        };
        match action {
            Action::Advance => self.advance(&mut state)?,
            Action::Checkpoint => {
                (state.copies[theirs].is_large, state.replica) = (is_large, Some(is_large));
            }
            // A protected guest's write reaches the disks only after its checkpoint.
            Action::Write if !is_large || state.replica == Some(false) => return None,
            Action::Write => {
                (state.copies[ours].added, state.is_written) = (Contents::Written, true);
                match state.replica {
                    Some(_) => state.copies[theirs].added = Contents::Written,
                    None => state.copies[ours].is_dirty = true,
                }
            }
            Action::PrimaryFails => {
                state.resumed_right = Some(state.replica == Some(state.copies[theirs].is_large));
                (state.primary, state.replica, state.stage) = (theirs, None, Stage::Idle);
            }
            Action::SecondaryFails => (state.replica, state.stage) = (None, interrupted),
            Action::BothFail(node) => {
                (state.primary, state.replica, state.stage) = (node, None, Stage::Idle);
            }
            Action::Rejoin => {
                self.rejoin(&mut state);
                state.stage = interrupted;
            }
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(SAME_SIZE, |_, state: &State| {
                state.resumed_right != Some(false)
            }),
            Property::always(EQUAL_COPIES, |_, state: &State| {
                state.replica != Some(true) || state.copies[0].added == state.copies[1].added
            }),
            Property::always(NO_WRITE_LOST, |_, state: &State| {
                let copy = state.copies[state.primary];
                !state.is_written || (copy.is_large && copy.added == Contents::Written)
            }),
            Property::always(STAYS_GROWN, |_, state: &State| {
                !state.is_reported || state.copies[state.primary].is_large
            }),
            Property::sometimes(FAILOVER, |_, state: &State| {
                state.is_written && state.resumed_right.is_some()
            }),
        ]
    }
}
