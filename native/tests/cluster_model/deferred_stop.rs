//! A restart after a timeout. The stop action succeeds but keeps the instance, so the CIB records a stopped node that has a
//! copy of the guest. A start then finds the instance, or a background process completes the stop.

use super::Cluster;
use super::action::Action;
use super::state::{Engine, Host, Node, Operation, State};

impl Host {
    /// Whether the instance has outlived its stop action.
    pub fn is_kept(&self) -> bool {
        self.operation == Operation::Stopped && self.engine != Engine::None
    }

    pub fn has_copy(&self) -> bool {
        self.engine.is_primary() || self.engine.complete().is_some()
    }
}

impl Cluster {
    /// A promoted instance is demoted first, which is a separate transition.
    pub fn defer_stop(state: &State, node: Node) -> Option<Action> {
        let host = &state.hosts[node];
        let is_deferred = host.operation == Operation::Unpromoted
            && host.has_copy()
            && Self::is_idle(state, node)
            && state.is_in_cluster(node);
        is_deferred.then_some(Action::DeferStop { node })
    }
}
