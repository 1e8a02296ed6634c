//! A host that returns from a snapshot, with its disks and its records.
//!
//! `disk_model/rollback.rs` checks the sync points. This model only assumes their result: a host knows that it is behind its
//! peer if the two have replicated since the snapshot.

use super::Cluster;
use super::action::Action;
use super::guard::Guard;
use super::state::{Cib, Engine, Host, Node, State, era_of, other};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Snapshot {
    node: Node,
    host: Host,
    cib: Cib,
}

impl Cluster {
    pub fn take_snapshot(state: &mut State, node: Node) {
        state.snapshot = Some(Snapshot {
            node,
            host: state.hosts[node],
            cib: state.cib[node],
        });
    }

    /// A running guest writes at once, which is the worst case.
    pub fn age_snapshot(state: &mut State) {
        let is_replicating = state.connected
            && (state.hosts.iter()).any(|host| matches!(host.engine, Engine::InSync { .. }));
        let has_written = state.hosts.iter().any(|host| host.engine.releases());
        if let Some(Snapshot { host, .. }) = &mut state.snapshot {
            host.is_behind |= is_replicating;
            host.current &= !has_written;
        }
    }

    /// The peer must have a current copy. No protocol keeps the writes if the operator destroys the only one.
    pub fn rollback_of(state: &State, node: Node) -> Option<Action> {
        let is_possible = state.snapshot.is_some_and(|snapshot| snapshot.node == node)
            && !state.hosts[node].powered
            && state.hosts[other(node)].current;
        is_possible.then_some(Action::RollBack { node })
    }

    pub fn roll_back(state: &mut State, node: Node) -> Option<()> {
        let Snapshot { host: old, cib, .. } = state.snapshot.take()?;
        state.hosts[node] = Host {
            persisted: old.persisted,
            forced_boot: old.forced_boot,
            current: old.current,
            is_behind: old.is_behind,
            ..state.hosts[node]
        };
        state.cib[node].epoch = 0;
        state.cib[node].constraint = cib.constraint.map(|mut constraint| {
            constraint.nonce_is_current = false;
            constraint
        });
        Some(())
    }

    /// Whether `node` sees that its peer has later writes.
    pub fn sees_rollback(&self, state: &State, node: Node) -> bool {
        let era = |node: Node| era_of(state.hosts[node].persisted.generation);
        self.has_guard(Guard::BehindDoesNotBoot)
            && state.are_members()
            && state.hosts[node].is_behind
            && era(node) == era(other(node))
    }

    /// The operator chooses the newer copy if its node cannot boot by itself.
    pub fn rollback_remedy(&self, state: &State, node: Node) -> Option<Action> {
        let is_due = Self::are_at_rest(state)
            && self.sees_rollback(state, other(node))
            && !self.may_start_cold(state, node);
        is_due.then_some(Action::ForceBoot { node })
    }
}
