//! A failover while another resource's action holds Pacemaker up.
//!
//! Pacemaker's transitions may be delayed without limit in this model, and `Action::Fence` does not say who has requested
//! the fencing. Only two things are therefore new: a promotion that no operation records, and the report that replaces the
//! record of a demote.

use super::Cluster;
use super::action::Action;
use super::guard::Guard;
use super::state::{Engine, NODES, Node, Operation, Orphan, State, Step, other};

impl Cluster {
    /// The step ignores the scheduler's plan, because safety must not depend on it.
    pub fn busy_actions(&self, state: &State, node: Node, actions: &mut Vec<Action>) {
        let host = &state.hosts[node];
        if !self.failover_while_busy || host.step != Step::Idle || !state.is_supervised(node) {
            return;
        }
        let is_waiting = matches!(host.engine, Engine::InSync { .. } | Engine::Offered { .. })
            && !state.connected
            && host.operation == Operation::Unpromoted;
        if is_waiting && self.may_be_promoted(state, node) {
            actions.push(Action::ResumeWhileBusy { node });
        }
    }

    /// A supervisor reports its dead guest at once, because a later report would only permit less.
    pub fn report_dead_guests(&self, state: &mut State) {
        for node in NODES {
            let is_reporting = state.is_supervised(node) && state.is_in_cluster(node);
            let host = &mut state.hosts[node];
            let is_dead = host.engine == Engine::None
                && (host.orphan == Orphan::None || !self.has_guard(Guard::DeadGuestIsVerified));
            if is_reporting && is_dead && host.persisted.owner == node {
                host.dead_guest = Some(host.persisted.generation);
            } else if self.has_guard(Guard::StopWithdrawsDeadGuest) || !host.joined {
                host.dead_guest = None;
            }
        }
    }

    /// Whether the peer reports the death of the guest from which this node's replica stems.
    pub fn is_guest_dead(state: &State, node: Node) -> bool {
        let reported = state.hosts[other(node)].dead_guest;
        state.are_members() && reported.is_some() && reported == state.hosts[node].engine.complete()
    }
}
