//! A coarse model of the cold start with more than two nodes. Each operation that the two-node model checks in steps is one
//! transition here. A majority of the nodes stays online, so the fencing constraint is never lost.

use stateright::{Model, Property};

use super::properties::OUTPUT_COMMIT;

const GENERATIONS_MAX: u8 = 4;

const BOOTS_WITHOUT_A_NODE: &str = "the guest boots while a node is offline";

#[derive(Debug, Clone, Copy)]
pub struct SpareNodes {
    pub nodes: usize,
    /// The last owner gives up its right to boot alone when another node boots. A stopped owner bars that boot instead.
    pub revokes_right: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Host {
    is_offline: bool,
    generation: u8,
    /// `state.json` names this node as the owner, and says `solo` or `clean`.
    was_last: bool,
    /// The disks lack some released output.
    is_stale: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct State {
    hosts: Vec<Host>,
    primary: Option<usize>,
    secondary: Option<usize>,
    constraint_owner: Option<usize>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    Boot(usize),
    Replicate(usize),
    /// The secondary sends an outdate notice, so the primary needs no constraint.
    StopSecondary,
    ShutDown,
    Crash(usize),
    Rejoin(usize),
    /// The node is reinstalled with blank disks.
    Forget(usize),
}

impl State {
    fn offline(&self) -> usize {
        self.hosts.iter().filter(|host| host.is_offline).count()
    }

    fn run_unprotected(&mut self, node: usize) {
        (self.primary, self.secondary) = (Some(node), None);
        for (index, host) in self.hosts.iter_mut().enumerate() {
            if index == node {
                (host.generation, host.was_last) = (host.generation + 1, true);
            } else {
                host.is_stale = true;
            }
        }
    }
}

fn may_boot(state: &State, node: usize) -> bool {
    let own = state.hosts[node];
    let absent_max = usize::from(own.was_last);
    let is_newer = |host: &Host| !host.is_offline && host.generation > own.generation;
    state.offline() <= absent_max
        && state.constraint_owner.is_none_or(|owner| owner == node)
        && !state.hosts.iter().any(is_newer)
}

impl Model for SpareNodes {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State {
            hosts: vec![Host::default(); self.nodes],
            primary: None,
            secondary: None,
            constraint_owner: None,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        for (node, host) in state.hosts.iter().enumerate() {
            if host.is_offline {
                actions.push(Action::Rejoin(node));
                continue;
            }
            let is_current = |other: usize| other != node && !state.hosts[other].is_stale;
            let is_idle = ![state.primary, state.secondary].contains(&Some(node));
            if is_idle && (0..self.nodes).any(is_current) {
                actions.push(Action::Forget(node));
            }
            if 2 * (state.offline() + 1) < self.nodes {
                actions.push(Action::Crash(node));
            }
            match (state.primary, state.secondary) {
                (None, _) if may_boot(state, node) => actions.push(Action::Boot(node)),
                (Some(primary), None) if primary != node => actions.push(Action::Replicate(node)),
                _ => {}
            }
        }
        actions.extend(state.primary.map(|_| Action::ShutDown));
        actions.extend(state.secondary.map(|_| Action::StopSecondary));
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = last.clone();
        match action {
            Action::Boot(node) => {
                for host in state.hosts.iter_mut().filter(|host| !host.is_offline) {
                    host.was_last &= !self.revokes_right;
                }
                state.constraint_owner = Some(node);
                state.run_unprotected(node);
            }
            Action::Replicate(node) => {
                let primary = state.primary?;
                state.hosts[primary].was_last = false;
                state.hosts[node] = state.hosts[primary];
                (state.secondary, state.constraint_owner) = (Some(node), None);
            }
            Action::StopSecondary => state.run_unprotected(state.primary?),
            Action::ShutDown => {
                state.hosts[state.primary?].was_last = true;
                (state.primary, state.secondary) = (None, None);
            }
            Action::Crash(node) => {
                state.hosts[node].is_offline = true;
                match (state.primary, state.secondary) {
                    (Some(primary), Some(secondary)) if primary == node => {
                        state.run_unprotected(secondary);
                    }
                    (Some(primary), Some(secondary)) if secondary == node => {
                        state.constraint_owner = Some(primary);
                        state.run_unprotected(primary);
                    }
                    (Some(primary), None) if primary == node => state.primary = None,
                    _ => {}
                }
            }
            Action::Rejoin(node) => state.hosts[node].is_offline = false,
            Action::Forget(node) => {
                state.hosts[node] = Host {
                    is_stale: state.hosts.iter().any(|host| host.generation > 0),
                    ..Host::default()
                };
                state.constraint_owner.take_if(|owner| *owner == node);
            }
        }
        Some(state)
    }

    fn within_boundary(&self, state: &State) -> bool {
        (state.hosts.iter()).all(|host| host.generation <= GENERATIONS_MAX)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(OUTPUT_COMMIT, |_, state: &State| {
                (state.primary).is_none_or(|node| !state.hosts[node].is_stale)
            }),
            Property::sometimes(BOOTS_WITHOUT_A_NODE, |model: &Self, state: &State| {
                let is_ready = |node: usize| !state.hosts[node].is_offline && may_boot(state, node);
                state.primary.is_none() && state.offline() > 0 && (0..model.nodes).any(is_ready)
            }),
        ]
    }
}
