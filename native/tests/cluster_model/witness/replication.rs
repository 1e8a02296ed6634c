//! The engines, the sync link and the switchover.

use super::super::state::{Node, other};
use super::state::{Role, Stage, State, Step, Sync};
use super::{Pair, require};

impl State {
    pub fn disconnect(&mut self) {
        self.is_connected = false;
    }

    pub fn end_step(&mut self, node: Node) {
        let host = &mut self.hosts[node];
        (host.step, host.is_step_obsolete) = (Step::Idle, false);
    }

    pub fn end_engine(&mut self, node: Node) {
        self.disconnect();
        self.end_step(node);
        let host = &mut self.hosts[node];
        self.has_outdate_notice &= !host.role.runs_guest();
        (host.role, host.generation, host.refuses_through) = (Role::Stopped, 0, 0);
        let peer = &mut self.hosts[other(node)];
        if let Some(record) = &mut peer.record {
            record.is_same_peer &= peer.role != Role::Primary || record.stage == Stage::Released;
        }
        for published in peer.records.values_mut().flatten() {
            published.names_reader = false;
        }
    }

    /// Discards the replica, and refuses its generation from now on.
    pub fn outdate(&mut self, node: Node, generation: u8) {
        let host = &mut self.hosts[node];
        (host.role, host.generation) = (Role::Empty, 0);
        host.refuses_through = host.refuses_through.max(generation);
        host.durable.outdated_through = host.durable.outdated_through.max(generation);
        if host.durable.generation <= generation {
            host.durable.sync = Sync::Outdated;
        }
    }

    /// The source keeps its memory as the replica of the next generation.
    pub fn switch_over(&mut self, source: Node, target_role: Role) -> Option<()> {
        let target = other(source);
        require(self.is_protected(source) && self.are_together())?;
        require(self.is_idle(source) && self.is_idle(target))?;
        require(!self.hosts.iter().any(|host| host.is_to_be_fenced))?;
        require(self.hosts[target].durable.generation == self.hosts[target].generation)?;
        let host = &mut self.hosts[source];
        (host.role, host.generation) = (Role::Replica, host.generation + 1);
        host.durable.generation = host.generation;
        self.hosts[target].role = target_role;
        Some(())
    }

    /// Whether the peer's engine would accept a connection from this primary.
    fn may_connect(&self, node: Node) -> bool {
        let (host, peer) = (&self.hosts[node], &self.hosts[other(node)]);
        !self.is_connected
            && self.links.sync
            && self.are_running()
            && host.role.runs_guest()
            && matches!(peer.role, Role::Empty | Role::Replica)
            && peer.generation <= host.generation
            && peer.refuses_through < host.generation
    }
}

impl Pair {
    /// Resumes replication, or begins an initial sync.
    pub(super) fn connect(&self, state: &mut State, node: Node) -> Option<()> {
        require(state.may_connect(node) && self.may_build_replica(state, node))?;
        state.is_connected = true;
        for host in &mut state.hosts {
            host.is_step_obsolete = host.role == Role::Primary && host.step != Step::Idle;
            if let Some(record) = &mut host.record {
                record.is_same_connection = record.stage == Stage::Released;
            }
        }
        if state.hosts[other(node)].generation < state.hosts[node].generation {
            Self::begin_initial_sync(state, other(node));
        }
        Some(())
    }

    pub(super) fn begin_initial_sync(state: &mut State, secondary: Node) {
        let host = &mut state.hosts[secondary];
        (host.role, host.generation, host.is_current) = (Role::Empty, 0, false);
        host.durable.sync = Sync::Outdated;
    }

    /// Ends an initial sync. The primary's supervisor has first given up the right to cold-start alone.
    pub(super) fn complete(state: &mut State, node: Node) -> Option<()> {
        let host = state.hosts[node];
        require(state.is_link_alive() && state.is_idle(node) && host.role.runs_guest())?;
        let peer = &mut state.hosts[other(node)];
        require(peer.role == Role::Empty)?;
        (peer.role, peer.generation) = (Role::Replica, host.generation);
        peer.is_current = host.is_current;
        state.hosts[node].role = Role::Primary;
        Some(())
    }

    pub(super) fn time_out_link(state: &mut State, node: Node) -> Option<()> {
        require(state.hosts[node].role != Role::Stopped && !state.is_link_alive())?;
        state.disconnect();
        Some(())
    }

    /// The supervisor brings `state.json` and the record into line with its engine.
    pub(super) fn follow_engine(&self, state: &mut State, node: Node) {
        if !state.is_idle(node) {
            return;
        }
        let host = &mut state.hosts[node];
        let durable = &mut host.durable;
        match host.role {
            // This rolls back a generation that never started.
            Role::Primary => {
                (durable.generation, durable.sync) = (host.generation, Sync::Protected);
            }
            Role::Solo => durable.sync = Sync::Solo,
            Role::Replica if host.generation > durable.outdated_through => {
                durable.generation = durable.generation.max(host.generation);
                durable.sync = Sync::Protected;
            }
            _ => {}
        }
        self.expire_record(state, node);
    }
}
