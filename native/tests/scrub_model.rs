//! Exhaustive model check of the scrub, for one page of one bit. Removing any guard must produce a counterexample.
//!
//! The tracker is the weakest that its contract allows: it reports the page only if it differs from its last capture. The model
//! assumes atomic transactions (see `protocol_model`). Two checkpoints can be in flight.

#[path = "common/search.rs"]
mod search;

use std::collections::VecDeque;

use stateright::{Checker, Model, Property};

const NO_FALSE_ALARM: &str = "only a corrupted page is reported";
const REPAIRED: &str = "a pass leaves no wrong page";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Guard {
    SkipOwedPage,
    ConfirmInPause,
    DropCapturedSuspect,
    SendWrongPage,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Frame {
    Checkpoint(Option<bool>),
    Ack,
    Request,
    Digest(bool),
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
enum Pass {
    #[default]
    Due,
    Requested,
    Suspect(bool),
    Ended,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each copy of the page is one bit"
)]
struct State {
    guest: bool,
    captured: bool,
    replica: bool,
    is_pending: bool,
    /// Whether each unacknowledged checkpoint has the page.
    in_flight: VecDeque<bool>,
    down: VecDeque<Frame>,
    up: VecDeque<Frame>,
    pass: Pass,
    is_corrupted: bool,
    is_reported: bool,
}

impl State {
    fn is_owed(&self) -> bool {
        self.is_pending || self.in_flight.contains(&true)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Action {
    Write,
    Corrupt,
    Checkpoint,
    Request,
    Secondary,
    Primary,
    Reconnect,
}

#[derive(Debug, Clone, Copy)]
struct Scrub(Option<Guard>);

impl Scrub {
    fn has(self, guard: Guard) -> bool {
        self.0 != Some(guard)
    }

    fn checkpoint(self, state: &mut State) {
        let mut has_page = std::mem::take(&mut state.is_pending) || state.guest != state.captured;
        if let Pass::Suspect(theirs) = state.pass {
            let is_dropped = has_page && self.has(Guard::DropCapturedSuspect);
            if !is_dropped && (state.guest != theirs || !self.has(Guard::ConfirmInPause)) {
                state.is_reported = true;
                has_page |= self.has(Guard::SendWrongPage);
            }
            state.pass = Pass::Ended;
        }
        state.captured = state.guest;
        state.in_flight.push_back(has_page);
        state
            .down
            .push_back(Frame::Checkpoint(has_page.then_some(state.guest)));
    }
}

impl Model for Scrub {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        actions.extend([Action::Secondary, Action::Primary, Action::Reconnect]);
        // A corrupted page stays wrong. With one bit, any write would make the guest equal to it.
        actions.extend((!state.is_corrupted).then_some(Action::Write));
        actions.extend((state.in_flight.len() < 2).then_some(Action::Checkpoint));
        if state.pass == Pass::Due {
            actions.extend([Action::Request, Action::Corrupt]);
        }
    }

    fn next_state(&self, before: &State, action: Action) -> Option<State> {
        let mut state = before.clone();
        match action {
            Action::Write => state.guest ^= true,
            Action::Corrupt => (state.replica, state.is_corrupted) = (!state.replica, true),
            Action::Checkpoint => self.checkpoint(&mut state),
            Action::Request => {
                state.pass = Pass::Requested;
                state.down.push_back(Frame::Request);
            }
            Action::Secondary => match state.down.pop_front()? {
                Frame::Checkpoint(page) => {
                    state.replica = page.unwrap_or(state.replica);
                    state.up.push_back(Frame::Ack);
                }
                _ => state.up.push_back(Frame::Digest(state.replica)),
            },
            Action::Primary => match state.up.pop_front()? {
                Frame::Digest(_) if state.is_owed() && self.has(Guard::SkipOwedPage) => {
                    state.pass = Pass::Ended;
                }
                Frame::Digest(theirs) if theirs == state.guest => state.pass = Pass::Ended,
                Frame::Digest(theirs) => state.pass = Pass::Suspect(theirs),
                _ => _ = state.in_flight.pop_front(),
            },
            Action::Reconnect => {
                state.is_pending = state.is_owed();
                (state.in_flight, state.down, state.up) = Default::default();
                state.pass = Pass::Due;
            }
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::<Self>::always(NO_FALSE_ALARM, |_, state| {
                state.is_corrupted || !state.is_reported
            }),
            Property::<Self>::always(REPAIRED, |_, state| {
                let is_settled = !state.is_owed() && state.guest == state.captured;
                state.pass != Pass::Ended || !is_settled || state.replica == state.guest
            }),
            Property::<Self>::sometimes("a page is reported", |_, state| state.is_reported),
        ]
    }
}

#[test]
fn the_scrub_repairs_a_wrong_page_and_reports_no_other() {
    search::search(Scrub(None), None).assert_properties();
}

#[test]
fn each_guard_is_needed() {
    for (guard, property) in [
        (Guard::SkipOwedPage, NO_FALSE_ALARM),
        (Guard::ConfirmInPause, NO_FALSE_ALARM),
        (Guard::DropCapturedSuspect, NO_FALSE_ALARM),
        (Guard::SendWrongPage, REPAIRED),
    ] {
        search::assert_violated(guard, Scrub(Some(guard)), property);
    }
}
