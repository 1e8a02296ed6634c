//! A separate model of who survives in clusters of two to five nodes. It checks that the witness's grant and the quorum
//! never choose different survivors. `witness/` checks the arming and the takeover, so the pair is always armed here.
//!
//! Each node has one vote. A quorum device has one vote, and uses ffsplit with `keep_active_partition_tie_breaker`. Nodes
//! differ only in their roles, so the pair has fixed indices. The initial states vary the ticket's host, the lowest node
//! id and a stopped third node. The sync link may be silent at any time, and no fencing completes.
//!
//! With diskless SBD, a node without quorum also resets itself. The holder of the grant must not be that node.
//!
//! After one fault, the property has no exception. A second fault can take the majority from the holder, which no rule
//! for the claim prevents. `Setback` lists those cases.
//!
//! The model assumes the following:
//! - Corosync reports a change on all sides at the same time. That time is arbitrary.
//! - A node connects to the device as soon as it reaches the device's host.
//! - The primary removes its heuristic, and the secondary sets its own, before the next evaluation.
//! - A partition fences only while it has quorum.
//! - No other VM sets a heuristic.
//! - A watchdog expires only after the last fault has taken its full effect. A further fault does not lengthen the vote.

mod claims;
mod faults;
mod guard;
mod quorum;
mod state;
mod watchdog;

use stateright::{Model, Property};

pub use self::faults::Fault;
pub use self::guard::Guard;
pub use self::state::DEVICE;
use self::state::{Machine, PRIMARY, SECONDARY, Set, Setback, State, each, has, only};

pub const SAME_SURVIVOR: &str =
    "no partition without the holder has quorum, unless a second fault took the holder's majority";
pub const HOLDER_STAYS_UP: &str =
    "the holder does not reset itself, unless a second fault took its majority";
pub const COPY_SURVIVES: &str =
    "one fault in a complete cluster leaves the primary or the secondary running";
pub const NODE_RESETS: &str = "a node resets itself";
pub const HOLDER_RESETS: &str = "the holder resets itself after a second fault";
pub const PRIMARY_IS_GRANTED: &str = "the primary gets the grant before Corosync reports the loss";
pub const SECONDARY_IS_GRANTED: &str = "the secondary gets the grant";
pub const VOTER_FAILS: &str = "the holder is outvoted after it lost a voter";
pub const QUORUM_IS_STALE: &str = "the secondary is outvoted after it claimed with a stale quorum";

/// Model parameters. `missing` lists the disabled guards.
#[derive(Debug, Clone, Copy)]
pub struct Topology {
    pub nodes: usize,
    pub has_device: bool,
    /// The cluster uses diskless SBD.
    pub self_fences: bool,
    pub missing: &'static [Guard],
    pub allows: fn(&Fault) -> bool,
    pub faults_max: u8,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    Fault(Fault),
    RestoreDeviceLinks(Machine),
    RestoreAllLinks,
    ReportMembership,
    TimeOutClients,
    SetHeuristic,
    ClaimAsPrimary,
    ClaimAsSecondary,
    ExpireWatchdog(Machine),
    Boot(Machine),
}

impl Topology {
    fn has_guard(&self, guard: Guard) -> bool {
        !self.missing.contains(&guard)
    }

    fn all_nodes(&self) -> Set {
        only(self.nodes) - 1
    }

    fn machines(&self) -> Set {
        self.all_nodes() | (Set::from(self.has_device) << DEVICE)
    }

    /// Whether the device may have to choose between two halves.
    fn has_ties(&self) -> bool {
        self.has_device && self.nodes.is_multiple_of(2)
    }

    /// pcs turns `auto_tie_breaker` on for diskless SBD, if the nodes can tie without a device.
    fn has_tie_breaker(&self) -> bool {
        self.self_fences && !self.has_device && self.nodes.is_multiple_of(2)
    }

    fn is_outvoted(&self, state: &State) -> bool {
        state.holder.is_some_and(|holder| {
            each(state.running()).any(|node| self.has_quorum_without(state, node, holder))
        })
    }

    fn protected(&self, ticket_host: Machine, lowest: Machine, stopped: Set) -> State {
        let mut state = State {
            ticket_host,
            lowest,
            stopped,
            powered: self.machines(),
            ..State::default()
        };
        if !self.has_guard(Guard::StaleHeuristicIsRemoved) {
            state.heuristics = only(SECONDARY);
        }
        state.join(self.machines(), self.machines());
        Self::report_membership(&mut state);
        self.vote(&mut state);
        state
    }
}

impl Model for Topology {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let others = self.machines() & !only(PRIMARY) & !only(SECONDARY);
        let is_device_only = self.has_device && self.has_guard(Guard::DeviceHostIssuesTickets);
        let hosts = if is_device_only { only(DEVICE) } else { others };
        // Node ids matter only in a tie.
        let lowest_ids = if self.has_ties() || self.has_tie_breaker() {
            self.nodes
        } else {
            1
        };
        let mut states = Vec::new();
        for host in each(hosts) {
            for lowest in 0..lowest_ids {
                // The third nodes are interchangeable, so only the last one is ever stopped.
                states.push(self.protected(host, lowest, 0));
                if self.nodes > 2 {
                    states.push(self.protected(host, lowest, only(self.nodes - 1)));
                }
            }
        }
        states
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        self.faults(state, actions);
        actions.extend(each(state.running()).map(Action::RestoreDeviceLinks));
        actions.extend(each(state.running()).map(Action::ExpireWatchdog));
        actions.extend(each(state.reset).map(Action::Boot));
        actions.extend([
            Action::RestoreAllLinks,
            Action::ReportMembership,
            Action::TimeOutClients,
            Action::SetHeuristic,
            Action::ClaimAsPrimary,
            Action::ClaimAsSecondary,
        ]);
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = *last;
        match action {
            Action::Fault(fault) => self.inject(&mut state, fault)?,
            Action::RestoreDeviceLinks(node) => self.restore_device_links(&mut state, node),
            Action::RestoreAllLinks => state.join(self.machines(), self.machines()),
            Action::ReportMembership => Self::report_membership(&mut state),
            Action::TimeOutClients => Self::time_out_clients(&mut state),
            Action::SetHeuristic => self.set_heuristic(&mut state)?,
            Action::ClaimAsPrimary => self.claim_as_primary(&mut state)?,
            Action::ClaimAsSecondary => self.claim_as_secondary(&mut state)?,
            Action::ExpireWatchdog(node) => self.expire_watchdog(&mut state, node)?,
            Action::Boot(node) => Self::boot(&mut state, node)?,
        }
        self.remove_heuristic(&mut state);
        self.vote(&mut state);
        (state != *last).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(SAME_SURVIVOR, |model: &Self, state: &State| {
                state.setback.is_some() || !model.is_outvoted(state)
            }),
            Property::always(HOLDER_STAYS_UP, |_, state: &State| {
                state.setback.is_some() || !has_holder_reset(state)
            }),
            Property::always(COPY_SURVIVES, |_, state: &State| {
                let copies = state.powered & !state.reset & (only(PRIMARY) | only(SECONDARY));
                state.faults > 1 || state.stopped != 0 || copies != 0
            }),
            Property::sometimes(NODE_RESETS, |_, state: &State| state.reset != 0),
            Property::sometimes(HOLDER_RESETS, |_, state: &State| has_holder_reset(state)),
            Property::sometimes(PRIMARY_IS_GRANTED, |_, state: &State| {
                state.holder == Some(PRIMARY)
                    && state.reach(PRIMARY) & only(SECONDARY) == 0
                    && state.members[PRIMARY] & only(SECONDARY) != 0
            }),
            Property::sometimes(SECONDARY_IS_GRANTED, |_, state: &State| {
                state.holder == Some(SECONDARY)
            }),
            Property::sometimes(VOTER_FAILS, |model: &Self, state: &State| {
                state.setback == Some(Setback::VoterFailed) && model.is_outvoted(state)
            }),
            Property::sometimes(QUORUM_IS_STALE, |model: &Self, state: &State| {
                state.setback == Some(Setback::QuorumWasStale) && model.is_outvoted(state)
            }),
        ]
    }
}

fn has_holder_reset(state: &State) -> bool {
    state.holder.is_some_and(|holder| has(state.reset, holder))
}

/// Ends a transition whose precondition does not hold.
fn require(condition: bool) -> Option<()> {
    condition.then_some(())
}
