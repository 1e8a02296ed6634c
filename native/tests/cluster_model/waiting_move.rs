//! A separate, coarse model of a standby during a sync that outlasts every timeout. Any of three nodes may stop meanwhile.
//!
//! The model compares four designs for keeping the guest until its replica is complete. It rests on three rules of
//! Pacemaker. No transition starts while a demote runs. A node exits without stopping its unmanaged resources. A node whose
//! shutdown has waited for `shutdown-escalation` exits without stopping anything. Pacemaker later fences such a node.
//!
//! `cycle.rs` models the steps of the chosen design in detail.

pub mod cycle;

use stateright::{Model, Property};

pub const NOTHING_IS_LEFT: &str = "a stopped node has left nothing running";
pub const GUEST_IS_KEPT: &str = "only the stop of the primary ends the guest";

/// The target has the incomplete replica. The third node takes its place if it stops.
pub const PRIMARY: usize = 0;
pub const TARGET: usize = 1;
pub const THIRD: usize = 2;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Design {
    /// Release 0.7.0: the VM and its storage are unmanaged on all nodes until the sync ends.
    Unmanaged,
    /// The same, but every node waits before its stop, and no postponement begins while a node stops.
    UnmanagedWithWaits,
    /// One demote with an unlimited timeout.
    LongDemote,
    /// `postponed-demote.ts`: the demote waits, and a short maintenance of the primary's node makes Pacemaker repeat it.
    RepeatedDemote,
    /// The same without the second check after the maintenance has begun.
    RepeatedDemoteWithoutRecheck,
}

#[derive(Debug, Clone, Copy)]
pub struct WaitingMove {
    pub design: Design,
    pub stopping_node: usize,
    /// A direct signal to `pacemakerd` bypasses `kemari await-replicas`.
    pub bypasses_wait: bool,
}

/// The progress of the node that stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Stop {
    NotRequested,
    AwaitsReplicas,
    /// The CIB does not show the shutdown yet.
    Signalled,
    ShuttingDown,
    Clean,
    LeftRunning,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Guest {
    AwaitsDemote,
    InDemote,
    /// The demote has decided to postpone itself, and has not written that to the CIB.
    Postponing,
    /// The postponement is in the CIB, and the demote has not returned.
    Rechecking,
    Postponed,
    Moved,
    Ended,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct State {
    guest: Guest,
    stop: Stop,
    is_synced: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    CompleteSync,
    AdvanceGuest,
    AdvanceStop,
}

impl WaitingMove {
    fn repeats_demote(&self) -> bool {
        matches!(
            self.design,
            Design::RepeatedDemote | Design::RepeatedDemoteWithoutRecheck
        )
    }

    fn may_postpone(&self, state: State) -> bool {
        let is_stopping = state.stop == Stop::ShuttingDown;
        let has_target = self.stopping_node != TARGET || self.repeats_demote();
        let forbids = self.stopping_node == PRIMARY
            || !has_target
            || self.design == Design::UnmanagedWithWaits;
        !(is_stopping && forbids)
    }

    fn advance_guest(&self, state: State) -> Option<Guest> {
        Some(match state.guest {
            // The probe has found the instance, and the postponement ends or expires.
            Guest::Postponed => Guest::AwaitsDemote,
            Guest::AwaitsDemote => Guest::InDemote,
            Guest::InDemote if state.is_synced => Guest::Moved,
            Guest::InDemote if self.design == Design::LongDemote => return None,
            Guest::InDemote if self.may_postpone(state) => Guest::Postponing,
            Guest::Postponing if self.design == Design::RepeatedDemote => Guest::Rechecking,
            Guest::Postponing => Guest::Postponed,
            // The pause before the second check outlasts the way of a signal to the CIB.
            Guest::Rechecking if state.stop == Stop::Signalled => return None,
            Guest::Rechecking if self.may_postpone(state) => Guest::Postponed,
            Guest::InDemote | Guest::Rechecking => Guest::Ended,
            Guest::Moved | Guest::Ended => return None,
        })
    }

    /// The wait for replicas has reached its limit, or does not apply to the node.
    fn end_wait(&self, state: &mut State) -> Option<Stop> {
        let is_postponed = matches!(state.guest, Guest::Rechecking | Guest::Postponed);
        if is_postponed && self.repeats_demote() && self.stopping_node == PRIMARY {
            return None;
        }
        if is_postponed && self.design == Design::UnmanagedWithWaits {
            state.guest = Guest::AwaitsDemote;
        }
        Some(Stop::Signalled)
    }

    fn exit(&self, state: State) -> Option<Stop> {
        let is_primary = self.stopping_node == PRIMARY;
        match state.guest {
            // Only an unlimited demote outlasts `shutdown-escalation`.
            Guest::InDemote if self.design == Design::LongDemote && !state.is_synced => {
                Some(Stop::LeftRunning)
            }
            Guest::InDemote | Guest::Postponing | Guest::Rechecking => None,
            Guest::Postponed if is_primary || !self.repeats_demote() => Some(Stop::LeftRunning),
            Guest::AwaitsDemote if is_primary => None,
            _ => Some(Stop::Clean),
        }
    }

    fn advance_stop(&self, state: &mut State) -> Option<Stop> {
        match state.stop {
            Stop::NotRequested if self.bypasses_wait => Some(Stop::Signalled),
            Stop::NotRequested => Some(Stop::AwaitsReplicas),
            Stop::AwaitsReplicas => self.end_wait(state),
            Stop::Signalled => Some(Stop::ShuttingDown),
            Stop::ShuttingDown => self.exit(*state),
            Stop::Clean | Stop::LeftRunning => None,
        }
    }
}

impl Model for WaitingMove {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State {
            guest: Guest::AwaitsDemote,
            stop: Stop::NotRequested,
            is_synced: false,
        }]
    }

    fn actions(&self, _: &State, actions: &mut Vec<Action>) {
        actions.extend([
            Action::CompleteSync,
            Action::AdvanceGuest,
            Action::AdvanceStop,
        ]);
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = *last;
        match action {
            Action::CompleteSync => state.is_synced = true,
            Action::AdvanceGuest => state.guest = self.advance_guest(state)?,
            Action::AdvanceStop => state.stop = self.advance_stop(&mut state)?,
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(NOTHING_IS_LEFT, |_, state: &State| {
                state.stop != Stop::LeftRunning
            }),
            Property::always(GUEST_IS_KEPT, |model: &Self, state: &State| {
                state.guest != Guest::Ended || model.stopping_node == PRIMARY
            }),
        ]
    }
}
