//! The steps of the postponed demote, with a change of the DC, a push, the administrator's own value of `maintenance`, a
//! second VM and the death of the supervisor. The sync never ends, and the guest's node is in standby.
//!
//! A new DC knows of no running action, and sends it again. The executor queues that action. The result of the first one
//! overwrites the pending record of the second. A push replaces the configuration, and leaves the transient attributes alone.

use stateright::{Model, Property};

pub const GUEST_RUNS: &str = "Pacemaker stops neither the guest nor its storage";
pub const VALUE_IS_KEPT: &str = "without a lease, the attribute has the administrator's value";
pub const MAINTENANCE_ENDS: &str = "no lease lasts forever";
pub const NO_STOP: &str = "Pacemaker sends no stop";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Guard {
    /// Without it, the supervisor looks for a pending demote in the CIB.
    ActionIdentifiesItself,
    /// Without it, the maintenance is a part of the configuration.
    TransientAttribute,
    StopIsPostponed,
    /// The maintenance ends only with the lease of the last VM.
    SharedLeases,
    /// The last VM restores the replaced value, and only if the attribute still has Kemari's.
    ValueIsRestored,
    LeaseExpires,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Value {
    Unset,
    Off,
    On,
    /// Kemari's spelling of true.
    Own,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    DcChanges,
    Push,
    AdministratorSets(Value),
    OtherVmPostpones,
    /// The engine is gone too, so nothing restarts the supervisor.
    SupervisorDies,
}

#[derive(Debug, Clone, Copy)]
pub struct Cycle {
    pub missing: &'static [Guard],
    pub events: &'static [Event],
    pub events_max: u8,
}

/// The role of the instance in the CIB.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Role {
    Promoted,
    Unpromoted,
    Stopped,
    Unknown,
}

/// The action in the executor, with the role that its result records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Executor {
    Idle,
    Started(Role),
    Returning(Role),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Guest {
    Runs,
    /// It has died with its supervisor.
    Died,
    Stopped,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct State {
    guest: Guest,
    role: Role,
    executor: Executor,
    queued: Option<Role>,
    has_pending_record: bool,
    dc_waits: bool,
    attribute: Value,
    administrators_value: Value,
    replaced: Option<Value>,
    /// The leases of this VM and of the other one.
    leases: [bool; 2],
    got_stop: bool,
    events: u8,
}

const OWN: usize = 0;
const OTHER: usize = 1;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    Schedule,
    Execute,
    Step,
    Expire,
    OtherVmEnds,
    Event(Event),
}

const STEPS: [Action; 5] = [
    Action::Schedule,
    Action::Execute,
    Action::Step,
    Action::Expire,
    Action::OtherVmEnds,
];

impl State {
    fn is_in_maintenance(&self) -> bool {
        matches!(self.attribute, Value::On | Value::Own)
    }

    fn hold(&mut self, vm: usize) {
        self.leases[vm] = true;
        if !self.is_in_maintenance() {
            self.replaced = Some(self.attribute);
            self.attribute = Value::Own;
        }
    }

    fn send(&mut self, result: Role) -> Option<()> {
        match (self.executor, self.queued) {
            (Executor::Idle, _) => self.executor = Executor::Started(result),
            (_, None) => self.queued = Some(result),
            (_, Some(_)) => return None,
        }
        self.has_pending_record = true;
        self.dc_waits = true;
        self.got_stop |= result == Role::Stopped;
        Some(())
    }

    fn schedule(&mut self) -> Option<()> {
        if self.dc_waits {
            return None;
        }
        match self.role {
            Role::Unknown => self.role = Role::Promoted,
            _ if self.is_in_maintenance() => return None,
            Role::Promoted => self.send(Role::Unpromoted)?,
            Role::Unpromoted => self.send(Role::Stopped)?,
            // The storage follows.
            Role::Stopped => self.guest = Guest::Stopped,
        }
        Some(())
    }
}

impl Cycle {
    fn has(&self, guard: Guard) -> bool {
        !self.missing.contains(&guard)
    }

    fn release(&self, state: &mut State, vm: usize) {
        state.leases[vm] = false;
        if state.leases.contains(&true) && self.has(Guard::SharedLeases) {
            return;
        }
        match state.replaced.take() {
            Some(_) if !self.has(Guard::ValueIsRestored) => state.attribute = Value::Unset,
            Some(value) if state.attribute == Value::Own => state.attribute = value,
            _ => {}
        }
    }

    fn advance_action(&self, state: &mut State) -> Option<()> {
        match state.executor {
            Executor::Idle => return None,
            Executor::Started(result) => {
                let is_known = self.has(Guard::ActionIdentifiesItself) || state.has_pending_record;
                if is_known && (result == Role::Unpromoted || self.has(Guard::StopIsPostponed)) {
                    state.hold(OWN);
                    state.executor = Executor::Returning(result);
                } else {
                    state.guest = Guest::Stopped;
                }
            }
            Executor::Returning(result) => {
                state.role = result;
                state.has_pending_record = false;
                state.executor = state
                    .queued
                    .take()
                    .map_or(Executor::Idle, Executor::Started);
                state.dc_waits &= state.executor != Executor::Idle;
            }
        }
        Some(())
    }

    /// `PostponedDemote.step`.
    fn step(&self, state: &mut State) -> Option<()> {
        if !state.leases[OWN] || state.executor != Executor::Idle {
            return None;
        }
        if !state.is_in_maintenance() {
            state.hold(OWN);
            return Some(());
        }
        match state.role {
            Role::Unknown => return None,
            Role::Promoted => self.release(state, OWN),
            Role::Unpromoted | Role::Stopped => state.role = Role::Unknown,
        }
        Some(())
    }

    fn suffer(&self, state: &mut State, event: Event) {
        state.events += 1;
        match event {
            Event::DcChanges => state.dc_waits = false,
            Event::Push
                if state.attribute == Value::Own && !self.has(Guard::TransientAttribute) =>
            {
                state.attribute = state.administrators_value;
            }
            Event::Push => {}
            Event::AdministratorSets(value) => {
                state.attribute = value;
                state.administrators_value = value;
            }
            Event::OtherVmPostpones => state.hold(OTHER),
            Event::SupervisorDies => state.guest = Guest::Died,
        }
    }
}

impl Model for Cycle {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let initial = |attribute| State {
            guest: Guest::Runs,
            role: Role::Promoted,
            executor: Executor::Idle,
            queued: None,
            has_pending_record: false,
            dc_waits: false,
            attribute,
            administrators_value: attribute,
            replaced: None,
            leases: [false; 2],
            got_stop: false,
            events: 0,
        };
        vec![initial(Value::Unset), initial(Value::Off)]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        actions.extend(STEPS);
        if state.events < self.events_max && state.guest == Guest::Runs {
            actions.extend(self.events.iter().copied().map(Action::Event));
        }
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = *last;
        let runs = state.guest == Guest::Runs;
        match action {
            Action::Schedule if runs => state.schedule()?,
            Action::Execute if runs => self.advance_action(&mut state)?,
            Action::Step if runs => self.step(&mut state)?,
            Action::Expire if !runs && state.leases[OWN] && self.has(Guard::LeaseExpires) => {
                self.release(&mut state, OWN);
            }
            Action::OtherVmEnds if state.leases[OTHER] => self.release(&mut state, OTHER),
            Action::Event(event) => self.suffer(&mut state, event),
            _ => return None,
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(GUEST_RUNS, |_, state: &State| state.guest != Guest::Stopped),
            Property::always(VALUE_IS_KEPT, |_, state: &State| {
                state.leases.contains(&true) || state.attribute == state.administrators_value
            }),
            Property::always(MAINTENANCE_ENDS, |model: &Self, state: &State| {
                let can_continue = |step: &Action| model.next_state(state, *step).is_some();
                !state.leases.contains(&true) || STEPS.iter().any(can_continue)
            }),
            Property::always(NO_STOP, |_, state: &State| !state.got_stop),
        ]
    }
}
