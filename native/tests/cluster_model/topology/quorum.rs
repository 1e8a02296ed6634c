//! Corosync's membership and quorum, and the vote of a quorum device with the ffsplit algorithm.

use super::Topology;
use super::state::{DEVICE, Machine, Set, State, each, has, only};

impl Topology {
    pub(super) fn is_majority(&self, voters: Set) -> bool {
        2 * voters.count_ones() > self.machines().count_ones()
    }

    pub(super) fn has_quorum(&self, state: &State, node: Machine) -> bool {
        let voters = state.members[node] | (Set::from(has(state.voted, node)) << DEVICE);
        let is_half = 2 * voters.count_ones() == self.machines().count_ones();
        self.is_majority(voters) || (self.has_tie_breaker() && is_half && has(voters, state.lowest))
    }

    pub(super) fn has_quorum_without(&self, state: &State, node: Machine, lost: Machine) -> bool {
        !has(state.members[node], lost) && self.has_quorum(state, node)
    }

    /// A node whose membership changes evaluates its heuristic and needs a new vote.
    pub(super) fn report_membership(state: &mut State) {
        for node in each(state.running()) {
            let members = state.reach(node) & state.running();
            if members != state.members[node] {
                state.members[node] = members;
                state.voted &= !only(node);
                evaluate_heuristics(state, only(node));
            }
        }
    }

    pub(super) fn time_out_clients(state: &mut State) {
        state.clients &= state.callers();
        state.voted &= state.clients;
    }

    /// Connects the nodes that reach the device. The device votes unless it waits for a client that it does not reach.
    pub(super) fn vote(&self, state: &mut State) {
        let reached = state.callers();
        evaluate_heuristics(state, reached & !state.clients);
        state.clients |= reached;
        if state.clients == reached {
            state.active = self.best_partition(state);
            state.voted = state.active & state.clients;
        }
    }

    /// A partition needs at least half of the nodes. Kemari's heuristic never fails, so no node lowers a score.
    fn best_partition(&self, state: &State) -> Set {
        let nodes = self.all_nodes().count_ones();
        let rank = |&partition: &Set| {
            let clients = (partition & state.clients).count_ones();
            let score = clients + (partition & state.clients & state.passed).count_ones();
            let was_active = partition & state.clients & state.active != 0;
            (score, clients, was_active, has(partition, state.lowest))
        };
        each(state.clients)
            .map(|client| state.members[client])
            .filter(|partition| 2 * partition.count_ones() >= nodes)
            .max_by_key(rank)
            .unwrap_or(0)
    }
}

fn evaluate_heuristics(state: &mut State, nodes: Set) {
    state.passed = (state.passed & !nodes) | (state.heuristics & nodes);
}
