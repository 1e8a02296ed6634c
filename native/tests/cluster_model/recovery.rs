//! The operator's choices between disks: `kemari force-boot`, `kemari invalidate` and `kemari restore`.

use super::Cluster;
use super::action::Action;
use super::guard::Guard;
use super::rollback::DiskState;
use super::state::{
    Constraint, ERA_GENERATIONS, Engine, ForcedBoot, Host, NODES, Node, Operation, PersistentState,
    State, Sync, era_of, other,
};

impl Cluster {
    /// Whether the host has neither a guest nor a replica, and no operation is in progress.
    fn is_at_rest(state: &State, node: Node) -> bool {
        let host = &state.hosts[node];
        Self::is_idle(state, node)
            && matches!(
                (host.engine, host.operation),
                (Engine::Empty, Operation::Unpromoted) | (Engine::None, Operation::Stopped)
            )
    }

    pub fn are_at_rest(state: &State) -> bool {
        state.are_members() && NODES.into_iter().all(|node| Self::is_at_rest(state, node))
    }

    pub fn can_force(state: &State, node: Node) -> bool {
        let is_alone = Self::is_at_rest(state, node) && !state.hosts[other(node)].powered;
        (is_alone || Self::are_at_rest(state)) && state.restoring.is_none()
    }

    /// `pcs quorum unblock` also confirms that the peer is off.
    pub fn unblock_quorum(state: &mut State, node: Node) {
        Self::join_alone(state, node);
        Self::record_fenced(state, other(node));
    }

    pub fn force_boot(&self, state: &mut State, node: Node) {
        let peer = other(node);
        let is_alone = !state.are_members();
        if is_alone {
            Self::unblock_quorum(state, node);
        }
        if self.needs_choice(state, peer) {
            // The advice has told the operator of the peer's later writes.
            state.hosts[peer].has_unique_data = false;
        }
        let own = state.hosts[node].persisted;
        let generation = if !is_alone && Self::is_first_start(state) {
            // The operator has named the peer's disks.
            let rejected = &mut state.hosts[peer];
            (rejected.persisted.sync, rejected.has_unique_data) = (Sync::None, false);
            1
        } else if self.has_guard(Guard::ForceStartsEra) {
            state.eras += 1;
            state.eras * ERA_GENERATIONS
        } else {
            own.generation + 1
        };
        let lacks_last = own.owner == node && own.sync == Sync::Outdated;
        let includes = (own.generation > 0).then(|| own.generation - u8::from(lacks_last));
        let is_stale = !state.hosts[node].current;
        let absent = &mut state.hosts[peer];
        absent.has_unique_data |= absent.current && is_stale;
        absent.current = false;
        let host = &mut state.hosts[node];
        (host.current, host.disk) = (true, DiskState::Intact);
        host.persisted.begin_generation(generation, node);
        host.forced_boot = Some(ForcedBoot {
            generation,
            includes,
        });
        if is_alone && self.has_guard(Guard::ForcedCibWins) {
            state.cib[node].admin_epoch = state.eras;
        }
        Self::claim_by_command(state, node, generation, false);
    }

    fn claim_by_command(state: &mut State, node: Node, generation: u8, is_restoring: bool) {
        let dc = state.dc_of(node);
        state.cib[dc].change();
        state.cib[dc].constraint = Some(Constraint {
            generation,
            owner: node,
            nonce_is_current: false,
            is_restoring,
        });
        if state.are_members() {
            Self::propagate(state);
        }
    }

    pub fn is_first_start(state: &State) -> bool {
        (state.hosts.iter()).all(|host| host.persisted.generation == 0)
    }

    /// Gives each node its own data before the first start.
    pub fn differ(state: &mut State) {
        for (node, host) in state.hosts.iter_mut().enumerate() {
            (host.persisted.sync, host.persisted.owner) = (Sync::Unknown, node);
            host.has_unique_data = true;
        }
    }

    /// Whether the disks of `node` may have diverged from those of a primary in `generation`.
    pub fn keeps_disks(&self, state: &State, node: Node, generation: u8) -> bool {
        let own = state.hosts[node].persisted;
        let is_invalidated = own.generation == 0 && own.owner != node;
        let record = state.hosts[other(node)].forced_boot;
        let is_included = state.are_members()
            && own.sync != Sync::Unknown
            && record.is_some_and(|record| {
                era_of(record.generation) == era_of(generation)
                    && record.includes.is_some_and(|last| {
                        era_of(last) == era_of(own.generation) && own.generation <= last
                    })
            });
        let is_of_other_era = self.has_guard(Guard::OtherEraIsRefused)
            && era_of(own.generation) != era_of(generation)
            && !is_included;
        let is_newer = self.has_guard(Guard::NewerDiskIsKept) && state.hosts[other(node)].is_behind;
        is_newer || (own.sync != Sync::None && !is_invalidated && is_of_other_era)
    }

    /// Whether a member reports a later era than this node's.
    pub fn sees_later_era(state: &State, node: Node) -> bool {
        let era = |node: Node| era_of(state.hosts[node].persisted.generation);
        state.are_members() && era(other(node)) > era(node)
    }

    /// Whether the constraint dates from before a forced boot that this node knows of.
    pub fn is_superseded(&self, state: &State, node: Node) -> bool {
        let own = state.hosts[node].persisted.generation;
        self.has_guard(Guard::SupersededIsRemoved)
            && (self.read(state, node).and_then(|cib| cib.constraint))
                .is_some_and(|constraint| era_of(constraint.generation) < era_of(own))
    }

    /// The commands that `kemari status` asks for.
    pub fn remedies(&self, state: &State, actions: &mut Vec<Action>) {
        if !state.are_members() {
            return;
        }
        if let Some((primary, _, generation)) = state.primary() {
            let node = other(primary);
            if Self::is_at_rest(state, node) && self.keeps_disks(state, node, generation) {
                actions.push(Action::Invalidate { node });
            }
        }
        actions.extend(
            NODES
                .into_iter()
                .filter_map(|node| self.rollback_remedy(state, node)),
        );
        if let Some(node) = state.restoring {
            actions.push(Action::CompleteRestore { node });
        }
    }

    pub fn invalidate(state: &mut State, node: Node) {
        Self::stop(state, node);
        state.hosts.iter_mut().for_each(Host::forget_rollback);
        let host = &mut state.hosts[node];
        (host.has_unique_data, host.current) = (false, false);
        host.disk = DiskState::Intact;
        host.persisted = PersistentState {
            generation: 0,
            owner: other(node),
            sync: Sync::None,
            outdated_through: 0,
        };
    }

    /// Stops the resource and overwrites a part of the shared disks.
    pub fn interrupt_restore(state: &mut State, node: Node) {
        for stopped in NODES {
            Self::stop(state, stopped);
            Self::record_operation(state, stopped);
        }
        let [first, second] = state.hosts.map(|host| host.persisted.generation);
        let generation = first.max(second) + 1;
        (state.hosts[node].persisted).begin_generation(generation, node);
        state.restoring = Some(node);
        Self::claim_by_command(state, node, generation, true);
    }

    pub fn complete_restore(state: &mut State, node: Node) {
        state.restoring = None;
        let generation = state.hosts[node].persisted.generation;
        Self::claim_by_command(state, node, generation, false);
    }
}
