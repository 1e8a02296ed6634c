//! A minimal Pacemaker: it starts and recovers resources, fences lost nodes and records operations.

use super::Cluster;
use super::action::Action;
use super::guard::Guard;
use super::state::{Engine, NODES, Node, Operation, Orphan, State, Step, Sync, other};

impl Cluster {
    pub fn scheduler_actions(&self, state: &State, node: Node, actions: &mut Vec<Action>) {
        let host = &state.hosts[node];
        if host.is_kept() && host.step == Step::Idle {
            actions.push(Action::Stop { node });
        }
        if !state.is_in_cluster(node) {
            return;
        }
        let cib = &state.cib[state.dc_of(node)];
        match host.operation {
            Operation::Stopped
                if cib.operations[node] == Operation::Stopped && state.restoring != Some(node) =>
            {
                actions.push(Action::Start { node });
            }
            Operation::Stopped => {}
            // Any pending operation has failed with the engine.
            _ if host.engine == Engine::None && self.can_stop(state, node) => {
                actions.push(Action::Stop { node });
            }
            _ => {}
        }
        if host.operation != Operation::Pending && host.operation != cib.operations[node] {
            actions.push(Action::RecordOperation { node });
        }
        if self.is_barred(state, cib, node) && Self::can_demote(state, node) {
            actions.push(Action::Demote { node });
        }
        let target = other(node);
        if !state.are_members() && !cib.fenced[target] {
            if state.fencing_works && !cib.forgotten[target] {
                actions.push(Action::Fence { target });
            } else if !state.hosts[target].powered {
                actions.push(Action::ConfirmFencing { target });
            }
        }
    }

    /// The DC records an operation as pending before it starts.
    pub fn begin_operation(&self, state: &mut State, node: Node) {
        state.hosts[node].operation = Operation::Pending;
        if state.is_in_cluster(node) && self.has_guard(Guard::PendingIsRecorded) {
            let dc = state.dc_of(node);
            state.cib[dc].operations[node] = Operation::Pending;
        }
    }

    pub fn start(&self, state: &mut State, node: Node) {
        let is_kept = state.hosts[node].is_kept();
        self.begin_operation(state, node);
        let host = &mut state.hosts[node];
        if !is_kept {
            host.engine = Engine::Empty;
            host.engine_outdated = host.persisted.outdated_through;
        }
        host.operation = Operation::Unpromoted;
        self.compare_sample(host);
    }

    /// Persists the final state and stops the engine. A connected secondary sends an outdate notice.
    pub fn stop(state: &mut State, node: Node) {
        let host = &mut state.hosts[node];
        let is_replica = match host.engine {
            Engine::InSync { .. } | Engine::Offered { .. } | Engine::HandedOver { .. } => true,
            Engine::Receiving { .. } => !matches!(host.persisted.sync, Sync::None | Sync::Unknown),
            Engine::None => host.persisted.owner != node && host.persisted.sync == Sync::Protected,
            _ => false,
        };
        if is_replica {
            host.persisted.sync = Sync::Outdated;
        }
        let is_leaving = state.connected && matches!(host.engine, Engine::InSync { .. });
        (host.operation, host.outdate_request) = (Operation::Stopped, None);
        state.end_engine(node);
        state.outdate_notice |= is_leaving && state.primary().is_some();
    }

    pub fn record_operation(state: &mut State, node: Node) {
        let dc = state.dc_of(node);
        state.cib[dc].operations[node] = state.hosts[node].operation;
    }

    pub fn fence(state: &mut State, target: Node) {
        if state.hosts[target].powered {
            Self::crash_node(state, target);
        }
        Self::record_fenced(state, target);
    }

    pub fn record_fenced(state: &mut State, target: Node) {
        let cib = &mut state.cib[other(target)];
        cib.fenced[target] = true;
        cib.operations[target] = Operation::Stopped;
        state.hosts[target].outdate_request = None;
    }

    pub fn is_propagated(state: &State) -> bool {
        !state.are_members() || state.cib[0] == state.cib[1]
    }

    pub fn propagate(state: &mut State) {
        state.cib[state.dc].epoch = 0;
        state.cib = [state.cib[state.dc]; 2];
    }

    /// Merges two partitions. The newer configuration wins, and both nodes are probed again.
    pub fn merge(state: &mut State, winner: Node) {
        state.dc = winner;
        let cib = &mut state.cib[winner];
        (cib.fenced, cib.forgotten, cib.epoch) = ([false; 2], [false; 2], 0);
        for node in NODES {
            cib.operations[node] = state.hosts[node].operation;
        }
        state.cib = [*cib; 2];
    }

    pub fn may_win(state: &State, winner: Node) -> bool {
        let version = |node: Node| (state.cib[node].admin_epoch, state.cib[node].epoch);
        version(winner) >= version(other(winner))
    }

    pub fn crash_node(state: &mut State, node: Node) {
        let seen = state.hosts[node]
            .outdate_request
            .filter(|_| state.are_members());
        state.end_engine(node);
        let host = &mut state.hosts[node];
        (host.powered, host.operation, host.step) = (false, Operation::Stopped, Step::Idle);
        host.orphan = Orphan::None;
        Self::leave(state, node);
        state.hosts[node].outdate_request = seen;
    }

    /// A node that leaves the cluster loses its attributes and its status section.
    pub fn leave(state: &mut State, node: Node) {
        let host = &mut state.hosts[node];
        (host.joined, host.outdate_request, host.outdate_ack) = (false, None, None);
        let cib = &mut state.cib[node];
        (cib.fenced, cib.forgotten) = ([false; 2], [false; 2]);
        cib.operations = [Operation::Pending; 2];
    }
}
