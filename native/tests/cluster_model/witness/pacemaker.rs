//! Membership, quorum, fencing, and the operations that Pacemaker starts.

use super::super::state::{NODES, Node, other};
use super::guard::Guard;
use super::state::{Power, Role, State, Step, Sync, Ticket};
use super::{Disk, Pair, require};

impl State {
    fn may_be_members(&self) -> bool {
        self.links.cluster && self.are_running()
    }

    /// Whether the nodes exchange cluster messages.
    pub fn are_together(&self) -> bool {
        self.are_members && self.may_be_members()
    }

    /// Whether the node has quorum without its peer.
    pub fn has_vote(&self, node: Node) -> bool {
        self.vote.map(usize::from) == Some(node)
    }

    pub fn give_vote(&mut self, node: Node) {
        self.vote = Some(u8::from(node == 1));
        self.hosts[node].is_fenced = false;
    }

    /// The peer's connection stays open until it times out.
    pub fn power_off(&mut self, node: Node) {
        self.end_engine(node);
        let host = &mut self.hosts[node];
        (host.power, host.record, host.has_supervisor) = (Power::Off, None, true);
    }
}

impl Pair {
    pub(super) fn detect_loss(state: &mut State) -> Option<()> {
        require(!state.may_be_members())?;
        state.are_members = false;
        Some(())
    }

    /// A pending fence action still runs after its target has rejoined.
    pub(super) fn join(state: &mut State) -> Option<()> {
        require(!state.are_members && state.may_be_members())?;
        (state.are_members, state.vote) = (true, None);
        for host in &mut state.hosts {
            host.is_fenced = false;
        }
        Some(())
    }

    pub(super) fn may_have_vote(&self, state: &State, node: Node) -> bool {
        state.is_running(node)
            && (state.links.vote[node] || !self.has_guard(Guard::WitnessHoldsVote))
    }

    pub(super) fn take_vote(&self, state: &mut State, node: Node) -> Option<()> {
        require(!state.are_members && !state.may_be_members() && state.vote.is_none())?;
        require(self.may_have_vote(state, node))?;
        let peer = other(node);
        let peer_wins =
            state.tickets.contains(&Ticket::granted_to(peer)) && self.may_have_vote(state, peer);
        require(!peer_wins || !self.has_guard(Guard::GrantHolderWinsTie))?;
        state.give_vote(node);
        Some(())
    }

    /// The partition with quorum requests the fencing of the lost node.
    pub(super) fn follow_membership(&self, state: &mut State) {
        state.are_members &= state.hosts.iter().any(|host| host.power != Power::Off);
        for node in NODES {
            if !state.has_vote(node) {
                continue;
            }
            if self.may_have_vote(state, node) {
                let peer = &mut state.hosts[other(node)];
                peer.is_to_be_fenced = state.fencing_works && !peer.is_fenced;
            } else {
                state.vote = None;
            }
        }
    }

    pub(super) fn fence(state: &mut State, target: Node) -> Option<()> {
        require(state.hosts[target].is_to_be_fenced)?;
        state.power_off(target);
        let host = &mut state.hosts[target];
        (host.is_fenced, host.is_to_be_fenced) = (true, false);
        state.are_members = false;
        Some(())
    }

    /// The preceding stop removes the record.
    pub(super) fn start(state: &mut State, node: Node) -> Option<()> {
        require(state.are_together() || state.has_vote(node))?;
        let host = &mut state.hosts[node];
        require(host.role == Role::Stopped)?;
        (host.role, host.record, host.has_supervisor) = (Role::Empty, None, true);
        host.refuses_through = host.durable.outdated_through;
        Some(())
    }

    pub(super) fn restart_supervisor(state: &mut State, node: Node) -> Option<()> {
        let host = &mut state.hosts[node];
        require(!host.has_supervisor)?;
        host.has_supervisor = true;
        Some(())
    }

    /// Pacemaker stops a switchover target that cannot get the grant. It can then promote the source.
    pub(super) fn time_out_promotion(state: &mut State, node: Node) -> Option<()> {
        let host = &state.hosts[node];
        require(host.role == Role::Offered && host.binding().is_some() && state.is_idle(node))?;
        require(state.are_together() && !state.may_get_grant(node))?;
        state.end_engine(node);
        Some(())
    }

    pub(super) fn cold_start(&self, state: &mut State, node: Node) -> Option<()> {
        let (host, peer) = (state.hosts[node], state.hosts[other(node)]);
        require(host.role == Role::Empty && state.is_idle(node))?;
        let is_shared = self.disk == Disk::Shared;
        let mut known = host.durable.generation;
        if state.are_together() {
            let is_newest = host.durable.sync != Sync::Outdated
                && (peer.durable.sync == Sync::Outdated || peer.durable.generation <= known);
            require(!peer.role.has_copy() && peer.step == Step::Idle && (is_shared || is_newest))?;
            known = known.max(peer.durable.generation);
        } else {
            require(state.has_vote(node) && (is_shared || host.durable.sync == Sync::Solo))?;
            require(peer.is_fenced || !self.has_guard(Guard::ColdStartWaitsForFencing))?;
        }
        Self::merge_at_cold_start(state, node)?;
        let host = &mut state.hosts[node];
        (host.durable.generation, host.durable.sync) = (known + 1, Sync::Solo);
        host.is_current |= is_shared;
        state.run_solo(node);
        Some(())
    }
}
