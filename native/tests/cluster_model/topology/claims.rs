//! When a node sets its heuristic, and when it claims the ticket before the fencing.

use super::state::{DEVICE, Machine, PRIMARY, SECONDARY, Setback, State, has, only};
use super::{Guard, Topology, require};

fn hears_only(state: &State, node: Machine, peer: Machine) -> bool {
    state.is_heard(node) && !state.is_heard(peer)
}

impl Topology {
    fn needs_heuristic(&self) -> bool {
        self.has_ties() && self.has_guard(Guard::PrimaryPassesFirst)
    }

    pub(super) fn set_heuristic(&self, state: &mut State) -> Option<()> {
        require(self.needs_heuristic() && !has(state.heuristics, PRIMARY))?;
        // The witness's reply also names the holder.
        require(hears_only(state, PRIMARY, SECONDARY) && state.holder != Some(SECONDARY))?;
        state.heuristics |= only(PRIMARY);
        state.is_heuristic_late = !has(state.members[PRIMARY], SECONDARY);
        Some(())
    }

    pub(super) fn remove_heuristic(&self, state: &mut State) {
        let is_protected = state.holder.is_none()
            && has(state.reach(PRIMARY), SECONDARY)
            && state.is_heard(SECONDARY);
        let is_unused = state.holder != Some(PRIMARY) && !hears_only(state, PRIMARY, SECONDARY);
        if (is_protected && self.has_guard(Guard::StaleHeuristicIsRemoved))
            || (is_unused && self.has_guard(Guard::UnusedHeuristicIsRemoved))
        {
            state.heuristics &= !only(PRIMARY);
            state.is_heuristic_late = false;
        }
    }

    pub(super) fn claim_as_primary(&self, state: &mut State) -> Option<()> {
        require(state.holder.is_none() && hears_only(state, PRIMARY, SECONDARY))?;
        require(!self.needs_heuristic() || has(state.heuristics, PRIMARY))?;

        let mut counted = state.reach(PRIMARY) & !only(SECONDARY);
        if self.has_guard(Guard::OnlyMembersCount) {
            counted &= state.members[PRIMARY] | only(DEVICE);
        }
        if self.self_fences && self.has_device && self.has_guard(Guard::PrimaryHasDeviceVote) {
            require(has(state.voted, PRIMARY))?;
        }
        require(self.is_majority(counted) || !self.has_guard(Guard::PrimaryReachesMajority))?;

        if state.is_heuristic_late && self.has_guard(Guard::LateHeuristicNeedsQuorum) {
            require(self.has_quorum_without(state, PRIMARY, SECONDARY))?;
        }
        state.holder = Some(PRIMARY);
        Some(())
    }

    /// The secondary has confirmed over Corosync that only the sync link has failed.
    pub(super) fn claim_without_link(&self, state: &mut State) -> Option<()> {
        require(state.holder.is_none() && state.is_heard(PRIMARY) && state.reset == 0)?;
        require(has(
            state.members[PRIMARY] & state.reach(PRIMARY),
            SECONDARY,
        ))?;
        require(self.has_quorum(state, PRIMARY) && self.reaches_majority(state, PRIMARY))?;
        state.holder = Some(PRIMARY);
        if self.has_ties() && self.has_guard(Guard::UnprotectedPrimaryPasses) {
            state.heuristics |= only(PRIMARY);
        }
        Some(())
    }

    pub(super) fn claim_as_secondary(&self, state: &mut State) -> Option<()> {
        require(state.holder.is_none() && hears_only(state, SECONDARY, PRIMARY))?;
        let has_quorum = self.has_quorum_without(state, SECONDARY, PRIMARY);
        require(has_quorum || !self.has_guard(Guard::SecondaryNeedsQuorum))?;

        state.holder = Some(SECONDARY);
        if self.has_ties() && self.has_guard(Guard::SecondaryPassesAfterwards) {
            state.heuristics |= only(SECONDARY);
        }
        let has_second_loss = state.faults > 1 || state.reset & !only(PRIMARY) != 0;
        if has_quorum && has_second_loss && !self.has_voting_majority(state, SECONDARY) {
            state.setback = Some(Setback::QuorumWasStale);
        }
        Some(())
    }
}
