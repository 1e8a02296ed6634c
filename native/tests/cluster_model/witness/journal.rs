//! The failover journal of a shared disk. `../journal/` checks `state.json`, the operator's commands and a third node.

use super::super::state::{Node, other};
use super::guard::Guard;
use super::state::State;
use super::{Pair, require};

impl State {
    /// `mayHaveCopy`.
    fn peer_may_have_copy(&self, node: Node) -> bool {
        let peer = &self.hosts[other(node)];
        if self.has_vote(node) {
            return !peer.is_fenced;
        }
        !self.are_together() || peer.role.has_copy()
    }
}

impl Pair {
    /// Writes the journal of a running guest to the shared disk, and deletes it.
    pub(super) fn merge(&self, state: &mut State, node: Node) -> Option<()> {
        let host = &state.hosts[node];
        require(host.has_journal && host.role.runs_guest() && state.is_idle(node))?;
        require(!state.peer_may_have_copy(node) || !self.has_guard(Guard::MergeNeedsProof))?;
        state.hosts[node].has_journal = false;
        Some(())
    }

    pub(super) fn may_build_replica(&self, state: &State, node: Node) -> bool {
        !state.hosts[node].has_journal || !self.has_guard(Guard::ReplicaWaitsForMerge)
    }

    /// A node with a journal boots only after it has read its peer's state.
    pub(super) fn merge_at_cold_start(state: &mut State, node: Node) -> Option<()> {
        require(!state.hosts[node].has_journal || state.are_together())?;
        state.hosts[node].has_journal = false;
        Some(())
    }
}
