//! Diskless SBD: a node without quorum resets itself, and boots again.

use super::state::{Machine, State, each, has, only};
use super::{Guard, Topology, require};

impl Topology {
    pub(super) fn expire_watchdog(&self, state: &mut State, node: Machine) -> Option<()> {
        // sbd lets a node run that has not had quorum since its boot. Such a node has no guest, so it never resets here.
        require(self.self_fences && !has(state.reset, node) && !self.has_quorum(state, node))?;
        require(is_settled(state) || !self.has_guard(Guard::WatchdogOutlastsVote))?;
        state.powered &= !only(node);
        state.reset |= only(node);
        Some(())
    }

    /// The links stay as they are, so the node may ask the device for its vote from the other side of a split.
    pub(super) fn boot(state: &mut State, node: Machine) -> Option<()> {
        // A boot takes longer than the other machines need to notice the reset.
        require(!has(state.powered, node) && is_settled(state))?;
        state.powered |= only(node);
        state.members[node] = only(node);
        state.heuristics &= !only(node);
        state.active &= !only(node);
        Some(())
    }
}

/// Corosync has reported every change, and the device has dropped the clients that it does not reach.
fn is_settled(state: &State) -> bool {
    let running = state.running();
    state.clients & !state.callers() == 0
        && each(running).all(|node| state.members[node] == state.reach(node) & running)
}
