//! Replication, reduced to three steps. `protocol_model.rs` models it in full.

use super::Cluster;
use super::guard::Guard;
use super::rollback::DiskState;
use super::state::{Engine, Host, Mode, NODES, Node, Operation, State, Step, Sync, other};

impl State {
    /// The node whose guest runs; there is never more than one (I3).
    pub fn primary(&self) -> Option<(Node, Mode, u8)> {
        NODES
            .into_iter()
            .find_map(|node| match self.hosts[node].engine {
                Engine::Primary { mode, generation } => Some((node, mode, generation)),
                _ => None,
            })
    }

    pub fn lose_connection(&mut self) {
        if !std::mem::take(&mut self.connected) {
            return;
        }
        for host in &mut self.hosts {
            match &mut host.engine {
                Engine::Receiving { .. } => host.engine = Engine::Empty,
                Engine::Primary { mode, .. } => match mode {
                    Mode::Syncing => *mode = Mode::Solo,
                    Mode::Protected => *mode = Mode::Frozen,
                    Mode::Solo | Mode::Frozen => {}
                },
                _ => {}
            }
        }
    }

    /// An unprotected guest releases output immediately, which makes the peer's copy stale.
    pub fn release_alone(&mut self, node: Node, generation: u8) {
        self.hosts[node].engine = Engine::Primary {
            mode: Mode::Solo,
            generation,
        };
        self.hosts[other(node)].current = false;
    }

    /// Stops the engine. Every attribute or constraint with its nonce becomes stale.
    pub fn end_engine(&mut self, node: Node) {
        self.lose_connection();
        self.outdate_notice &= !self.hosts[node].engine.is_primary();
        let host = &mut self.hosts[node];
        (host.engine, host.engine_outdated, host.step) = (Engine::None, 0, Step::Idle);
        host.outdate_request
            .iter_mut()
            .for_each(|outdate_request| outdate_request.nonce_is_current = false);
        let peer = &mut self.hosts[other(node)];
        peer.outdate_ack
            .iter_mut()
            .for_each(|outdate_ack| outdate_ack.nonce_is_current = false);
        for constraint in self
            .cib
            .iter_mut()
            .filter_map(|cib| cib.constraint.as_mut())
        {
            constraint.nonce_is_current &= constraint.owner != node;
        }
    }
}

/// How replication proceeds on an accepted connection.
enum Admission {
    Resume,
    InitialSync,
}

impl Cluster {
    fn admission(&self, state: &State) -> Option<Admission> {
        if state.connected || !state.sync_link {
            return None;
        }
        let (node, mode, generation) = state.primary()?;
        let secondary = &state.hosts[other(node)];
        let is_outdated =
            secondary.engine_outdated >= generation && self.has_guard(Guard::OutdatedIsNotAcked);
        if is_outdated
            || secondary.engine.is_primary()
            || self.keeps_disks(state, other(node), generation)
        {
            return None;
        }
        match (mode, secondary.engine.complete()) {
            (Mode::Frozen, Some(own)) if own == generation => Some(Admission::Resume),
            (_, Some(own)) if own >= generation => None,
            _ if secondary.engine == Engine::None => None,
            _ => Some(Admission::InitialSync),
        }
    }

    pub fn can_connect(&self, state: &State) -> bool {
        self.admission(state).is_some()
    }

    pub fn connect(&self, state: &mut State) -> Option<()> {
        let admission = self.admission(state)?;
        let (node, mode, generation) = state.primary()?;
        (state.connected, state.outdate_notice) = (true, false);
        if self.has_guard(Guard::ProofOfAllConnections) {
            for host in &mut state.hosts {
                if let Step::SoloWritten { is_proven, .. } = &mut host.step {
                    *is_proven = false;
                }
            }
        }
        if matches!(admission, Admission::Resume) {
            state.hosts[other(node)].engine = Engine::InSync { generation };
        } else {
            state.hosts[other(node)].engine = Engine::Receiving { generation };
            if mode == Mode::Solo {
                let mode = Mode::Syncing;
                state.hosts[node].engine = Engine::Primary { mode, generation };
            }
        }
        Some(())
    }

    pub fn can_complete(&self, state: &State) -> bool {
        let Some((node, _, generation)) = state.primary().filter(|_| state.connected) else {
            return false;
        };
        let persisted = state.hosts[node].persisted;
        let is_durable = persisted.sync == Sync::Protected && persisted.generation >= generation;
        let is_promoted = state.hosts[node].operation != Operation::Unpromoted;
        state.hosts[other(node)].engine == Engine::Receiving { generation }
            && (is_durable || !self.has_guard(Guard::PersistBeforeReplica))
            && (is_promoted || !self.has_guard(Guard::PromotedBeforeReplica))
    }

    /// The first transaction is applied; its ack is on the way, and the primary holds its outputs.
    pub fn complete(state: &mut State) -> Option<()> {
        let (node, _, generation) = state.primary()?;
        let mode = Mode::Frozen;
        state.hosts[node].engine = Engine::Primary { mode, generation };
        let current = state.hosts[node].current;
        state.hosts[node].has_unique_data = false;
        state.hosts.iter_mut().for_each(Host::forget_rollback);
        let secondary = &mut state.hosts[other(node)];
        secondary.disk = DiskState::Intact;
        (secondary.engine, secondary.current) = (Engine::InSync { generation }, current);
        Some(())
    }

    pub fn can_take_ack(state: &State) -> bool {
        state.connected
            && state.primary().is_some_and(|(node, mode, generation)| {
                mode == Mode::Frozen
                    && state.hosts[other(node)].engine == Engine::InSync { generation }
            })
    }

    pub fn take_ack(state: &mut State) -> Option<()> {
        let (node, _, generation) = state.primary()?;
        let mode = Mode::Protected;
        state.hosts[node].engine = Engine::Primary { mode, generation };
        Some(())
    }
}
