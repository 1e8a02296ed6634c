//! A separate model of the witness protocol. It has a pair of nodes, and a third machine with the witness and the third vote.
//!
//! Pacemaker promotes and cold-starts without waiting for the fencing (`requires=quorum`). Fencing can take any time, or fail.
//! The two-node model checks how a node obtains its proof, so each proof is one transition here. The claim, the write of
//! `state.json` and the engine command are separate transitions. A spare node needs no model, because a primary with a
//! replica dials only the node that holds it. The model has no fencing constraint, so no result depends on one.
//!
//! The model assumes the following:
//! - A node never reads an older value of an attribute after a newer one.
//! - A node that had contact with the witness before a revert detects the revert at its next contact.
//! - The links that a fault has cut return at the same time, except after `Fault::IsolateUnevenly`.
//! - The quorum device decides a tie for the grant's holder. `../topology/` checks the rules that ensure this.

mod action;
mod arming;
mod attributes;
mod faults;
mod guard;
mod journal;
mod pacemaker;
mod properties;
mod replication;
mod state;
mod takeover;

use stateright::{Model, Property};

use self::action::{Action, Repair, Task};
pub use self::faults::{ALL_FAULTS, Fault, WITNESS_FAULTS};
pub use self::guard::Guard;
pub use self::properties::{
    GUEST_SURVIVES, JOURNAL_IS_ALONE, NO_ROLLBACK, NO_SPLIT_BRAIN, ONE_WRITER, PEER_IS_BOUND,
    SAFETY, has_service, is_recovered, is_settled,
};
pub use self::state::State;
use super::service::Fair;
use super::state::NODES;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Disk {
    Replicated,
    /// A writable shared disk, with `boot_elsewhere`.
    Shared,
    /// A writable shared disk with a failover journal, and without `boot_elsewhere`.
    Journaled,
}

/// Model parameters. `missing` lists the disabled guards.
#[derive(Debug, Clone, Copy)]
pub struct Pair {
    pub missing: &'static [Guard],
    pub faults: &'static [Fault],
    pub faults_max: u8,
    /// Each fault occurs once, in the listed order.
    pub is_ordered: bool,
    pub disk: Disk,
    pub has_witness: bool,
    /// The liveness check may rely on repairs.
    pub awaits_repairs: bool,
}

impl Pair {
    fn has_guard(&self, guard: Guard) -> bool {
        !self.missing.contains(&guard)
    }

    fn run_task(&self, state: &mut State, node: usize, task: Task) -> Option<()> {
        match task {
            Task::Offer => Self::offer(state, node),
            Task::Bind => self.bind(state, node),
            Task::Arm => self.arm(state, node),
            Task::Retire => self.retire(state, node),
            Task::Release(consent) => self.release(state, node, consent),
            Task::ReadLatest => Self::read_latest(state, node),
            Task::Clear(basis) => self.clear(state, node, basis),
            Task::Write => self.write(state, node),
            Task::Run => self.run(state, node),
            Task::Merge => self.merge(state, node),
            Task::Announce => self.announce(state, node),
            Task::AcknowledgeOutdate => Self::acknowledge_outdate(state, node),
            Task::DropStaleCopy => self.drop_stale_copy(state, node),
            Task::Connect => self.connect(state, node),
            Task::Complete => Self::complete(state, node),
            Task::TimeOutLink => Self::time_out_link(state, node),
            Task::TimeOutPromotion => Self::time_out_promotion(state, node),
            Task::DetectLoss => Self::detect_loss(state),
            Task::Join => Self::join(state),
            Task::TakeVote => self.take_vote(state, node),
            Task::Start => Self::start(state, node),
            Task::ColdStart => self.cold_start(state, node),
            Task::RestartSupervisor => Self::restart_supervisor(state, node),
        }
    }
}

impl Fair for Pair {
    fn steps(&self, state: &State, actions: &mut Vec<Action>) {
        for node in NODES {
            if state.is_running(node) {
                actions.extend(Task::ALL.map(|task| Action::Task(node, task)));
            }
            actions.push(Action::Fence(node));
        }
        if self.awaits_repairs {
            actions.extend(Repair::ALL.map(Action::Repair));
        }
    }

    fn events(&self, state: &State, actions: &mut Vec<Action>) {
        if !self.awaits_repairs {
            actions.extend(Repair::ALL.map(Action::Repair));
        }
        if self.faults.contains(&Fault::IsolateUnevenly) {
            actions.push(Action::Repair(Repair::ThirdMachineLinks));
        }
        self.faults(state, actions);
    }
}

/// Each transition checks its own precondition, and returns `None` if it is not enabled.
impl Model for Pair {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let mut state = State::protected(self.has_witness);
        self.publish(&mut state);
        vec![state]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        self.steps(state, actions);
        // A missed attribute value only disables later steps, so it matters to the liveness check alone.
        actions.retain(|action| !matches!(action, Action::Task(_, Task::ReadLatest)));
        self.events(state, actions);
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = *last;
        match action {
            Action::Task(node, task) => self.run_task(&mut state, node, task)?,
            Action::Fence(target) => Self::fence(&mut state, target)?,
            Action::Repair(repair) => Self::repair(&mut state, repair)?,
            Action::Fault(node, fault) => self.inject(&mut state, node, fault)?,
        }
        self.follow_membership(&mut state);
        for node in NODES {
            self.follow_engine(&mut state, node);
        }
        self.publish(&mut state);
        state.forget_unused_tickets();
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
