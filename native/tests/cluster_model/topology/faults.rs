//! The faults, and the links that return after them.

use super::state::{DEVICE, Machine, PRIMARY, SECONDARY, Set, Setback, State, each, has, only};
use super::{Action, Topology};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// These machines lose their links to all other machines.
    Partition(Set),
    /// These nodes lose their links to the other nodes. The device's host still reaches both sites.
    SplitSites(Set),
    PowerOff(Machine),
    LoseDatagrams(Machine),
    /// Only the sync link fails, and the primary continues unprotected.
    LoseSyncLink,
    /// The quorum device's daemon dies on this machine. A witness there still answers. Only with diskless SBD.
    StopDaemon(Machine),
}

/// The machines that `node` reaches, without a device that cannot vote for it.
fn voters_of(state: &State, node: Machine) -> Set {
    let is_deaf = state.deaf & (only(node) | only(DEVICE)) != 0;
    state.reach(node) & !(Set::from(is_deaf) << DEVICE)
}

impl Topology {
    pub(super) fn faults(&self, state: &State, actions: &mut Vec<Action>) {
        if state.faults == self.faults_max {
            return;
        }
        // The primary's side names a cut, so that each cut occurs once.
        let sides = |all: Set| (1..all).filter(move |&side| side & !all == 0 && has(side, PRIMARY));
        let daemons = self.machines() * Set::from(self.has_device && self.self_fences);
        let faults = (sides(self.machines()).map(Fault::Partition))
            .chain(sides(self.all_nodes()).map(Fault::SplitSites))
            .chain(each(self.machines()).map(Fault::PowerOff))
            .chain([PRIMARY, SECONDARY].map(Fault::LoseDatagrams))
            .chain([Fault::LoseSyncLink])
            .chain(each(daemons).map(Fault::StopDaemon));
        actions.extend(faults.filter(self.allows).map(Action::Fault));
    }

    pub(super) fn inject(&self, state: &mut State, fault: Fault) -> Option<()> {
        let before = *state;
        state.faults += 1;
        match fault {
            Fault::Partition(side) => state.cut(side, self.machines() & !side),
            Fault::SplitSites(side) => state.cut(side, self.all_nodes() & !side),
            Fault::PowerOff(node) => state.powered &= !only(node),
            Fault::LoseDatagrams(node) => state.muted |= only(node),
            Fault::LoseSyncLink => self.claim_without_link(state)?,
            Fault::StopDaemon(machine) => {
                // The connections close at once.
                state.deaf |= only(machine);
                let callers = state.callers();
                state.clients &= callers | !state.reach(DEVICE);
                state.voted &= if machine == DEVICE { 0 } else { !only(machine) };
            }
        }
        if let Some(holder) = state.holder
            && !has(state.reset, holder)
            && voters_of(state, holder) != voters_of(&before, holder)
        {
            state.setback = self.setback(state, holder, fault);
        }
        Some(())
    }

    fn setback(&self, state: &State, holder: Machine, fault: Fault) -> Option<Setback> {
        let is_other_node = matches!(fault, Fault::PowerOff(node) if node != holder);
        if !is_other_node && !self.reaches_majority(state, holder) {
            return Some(Setback::HolderFailed);
        }
        (!self.has_voting_majority(state, holder)).then_some(Setback::VoterFailed)
    }

    /// A node whose link has returned adds no vote until Corosync reports it as a member.
    pub(super) fn has_voting_majority(&self, state: &State, node: Machine) -> bool {
        self.is_majority(voters_of(state, node) & (state.members[node] | only(DEVICE)))
    }

    /// Unlike the primary's own count, this one never includes a stopped node.
    pub(super) fn reaches_majority(&self, state: &State, node: Machine) -> bool {
        self.is_majority(voters_of(state, node) & !state.stopped)
    }

    /// The group of `node` reaches the device's host again, but not the other nodes.
    pub(super) fn restore_device_links(&self, state: &mut State, node: Machine) {
        state.join(state.links[node], self.machines() & only(DEVICE));
    }
}
