//! A separate model of the decision to merge or delete a failover journal. It has two or three nodes and a shared disk.
//!
//! The search begins when the primary, node 0, is lost. Node 1 has its replica. Any node can later have a journal.
//! `../witness/` checks the grant and the proof, and `disk_model/journal` checks the merge, so each is one transition here.
//! The online nodes read each other's current state. Apart from a forced boot, no result depends on quorum.

mod boot;
mod events;
mod failover;
mod guard;
mod properties;
mod state;

use stateright::{Model, Property};

pub use self::events::{ALL_EVENTS, Event, FAULTS, WITHOUT_STATE_LOSS};
pub use self::guard::Guard;
pub use self::properties::{
    JOURNAL_IS_KEPT, NO_BOOT, NO_OLD_MEMORY, NO_REPLICA, NO_STALE_MERGE, is_protected,
};
use self::state::{Guest, Host, NODES_MAX, Node, Presence, Promotion, State, Ticket};
use super::service::Fair;

/// Model parameters. `missing` is the disabled guard.
#[derive(Debug, Clone, Copy)]
pub struct Cluster {
    pub nodes: usize,
    pub missing: Option<Guard>,
    pub events: &'static [Event],
    pub events_max: u8,
    /// Each event occurs once, in the listed order.
    pub is_ordered: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    Fence(Node),
    Join(Node),
    Promote(Node),
    Merge(Node),
    Recover(Node),
    Receive(Node),
    EnterSolo(Node),
    GiveUp(Node),
    RemoveUnusedConstraint(Node),
    Boot(Node),
    Event(Node, Event),
}

impl Cluster {
    fn has_guard(&self, guard: Guard) -> bool {
        self.missing != Some(guard)
    }

    /// The online nodes share their CIB, and their supervisors update `state.json`.
    fn follow_cluster(&self, state: &mut State) {
        if self.has_guard(Guard::StayEndsWithMembership) {
            for host in state
                .hosts
                .iter_mut()
                .filter(|host| host.presence == Presence::Fenced)
            {
                host.stayed_since = None;
            }
        }
        let has_latest_cib = state.online().any(|host| host.has_latest_cib);
        let newest = state.online().map(|host| host.generation).max();
        for host in state.hosts.iter_mut().filter(|host| host.is_online()) {
            host.has_latest_cib = has_latest_cib;
            if Some(host.generation) < newest {
                (host.ran_last, host.is_forced) = (false, false);
            }
            if host.file.is_none() && self.has_guard(Guard::KeyEndsWithFile) {
                host.key = None;
            }
        }
    }
}

impl Fair for Cluster {
    fn steps(&self, state: &State, actions: &mut Vec<Action>) {
        for node in 0..self.nodes {
            match state.hosts[node].presence {
                Presence::Lost => actions.extend([Action::Fence(node), Action::Join(node)]),
                Presence::Fenced => actions.push(Action::Join(node)),
                Presence::Online => actions.extend([
                    Action::Promote(node),
                    Action::Merge(node),
                    Action::Recover(node),
                    Action::Receive(node),
                    Action::EnterSolo(node),
                    Action::GiveUp(node),
                    Action::RemoveUnusedConstraint(node),
                    Action::Boot(node),
                ]),
            }
        }
    }

    fn events(&self, state: &State, actions: &mut Vec<Action>) {
        let next = usize::from(state.events);
        let events = match self.is_ordered {
            _ if state.events == self.events_max => &[],
            true => &self.events[next..=next],
            false => self.events,
        };
        for &event in events {
            actions.extend((0..self.nodes).map(|node| Action::Event(node, event)));
        }
    }
}

/// Each transition checks its own precondition, and returns `None` if it is not enabled.
impl Model for Cluster {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let mut hosts = [Host::SPARE; NODES_MAX];
        (hosts[0].generation, hosts[1].generation) = (1, 1);
        (hosts[0].presence, hosts[0].guest) = (Presence::Lost, Guest::Primary);
        hosts[1].guest = Guest::Replica(1, Promotion::Idle);
        for host in &mut hosts[self.nodes..] {
            host.presence = Presence::Fenced;
        }
        vec![State {
            hosts,
            ticket: Ticket::Open,
            constraint: None,
            pending: None,
            has_merged_stale_file: false,
            has_node_forgotten: false,
            eras: 0,
            events: 0,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        self.steps(state, actions);
        Fair::events(self, state, actions);
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = *last;
        match action {
            Action::Fence(node) => {
                state.hosts[node].end_guest();
                state.hosts[node].presence = Presence::Fenced;
            }
            Action::Join(node) => state.hosts[node].presence = Presence::Online,
            Action::Promote(node) => self.promote(&mut state, node)?,
            Action::Merge(node) => self.merge(&mut state, node)?,
            Action::Recover(node) => self.recover(&mut state, node)?,
            Action::Receive(node) => self.receive(&mut state, node)?,
            Action::EnterSolo(node) => Self::enter_solo(&mut state, node)?,
            Action::GiveUp(node) => Self::give_up(&mut state, node)?,
            Action::RemoveUnusedConstraint(node) => {
                Self::remove_unused_constraint(&mut state, node)?;
            }
            Action::Boot(node) => self.boot(&mut state, node)?,
            Action::Event(node, event) => self.inject(&mut state, node, event)?,
        }
        self.follow_cluster(&mut state);
        Self::run_guests(&mut state);
        (state != *last).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        properties::properties()
    }
}

/// Ends a transition whose precondition does not hold.
fn require(condition: bool) -> Option<()> {
    condition.then_some(())
}
