//! Derives `state.json` from the engine's state.

use super::Cluster;
use super::guard::Guard;
use super::state::{Engine, Mode, Node, PersistentState, State, Sync, other};

impl PersistentState {
    /// Persists a new generation before the engine starts it.
    pub fn begin_generation(&mut self, generation: u8, node: Node) {
        (self.generation, self.owner, self.sync) = (generation, node, Sync::Solo);
    }

    /// Persists a new generation after role reversal. The peer has a replica, so this node may not cold-start alone.
    pub fn begin_swapped(&mut self, generation: u8, node: Node) {
        (self.generation, self.owner, self.sync) = (generation, node, Sync::Protected);
    }
}

impl Cluster {
    pub fn durable_after(&self, state: &State, node: Node) -> PersistentState {
        let host = &state.hosts[node];
        let persisted = host.persisted;
        let at_least = |generation: u8| persisted.generation.max(generation);
        match host.engine {
            Engine::Primary {
                mode: Mode::Solo,
                generation,
            } => {
                if generation < persisted.generation {
                    return persisted;
                }
                PersistentState {
                    generation,
                    owner: node,
                    sync: Sync::Solo,
                    ..persisted
                }
            }
            Engine::Primary { generation, .. } => {
                let generation = if self.has_guard(Guard::UnstartedRollsBack) {
                    generation
                } else {
                    at_least(generation)
                };
                PersistentState {
                    generation,
                    owner: node,
                    sync: Sync::Protected,
                    ..persisted
                }
            }
            Engine::Parked { .. } => PersistentState {
                sync: Sync::Solo,
                ..persisted
            },
            Engine::InSync { generation }
            | Engine::Offered { generation, .. }
            | Engine::HandedOver { generation, .. } => {
                // The replica is already outdated, but the engine does not know yet.
                if generation <= persisted.outdated_through {
                    return persisted;
                }
                let generation = at_least(generation);
                PersistentState {
                    generation,
                    owner: other(node),
                    sync: Sync::Protected,
                    ..persisted
                }
            }
            Engine::Receiving { .. } => match persisted.sync {
                Sync::None | Sync::Unknown => PersistentState {
                    sync: Sync::None,
                    ..persisted
                },
                _ => PersistentState {
                    sync: Sync::Outdated,
                    ..persisted
                },
            },
            // A forced boot elsewhere ends the right to boot alone, and so does a rollback.
            Engine::Empty
                if persisted.sync == Sync::Solo
                    && (Self::sees_later_era(state, node) || self.sees_rollback(state, node)) =>
            {
                PersistentState {
                    sync: Sync::Outdated,
                    ..persisted
                }
            }
            Engine::Empty | Engine::None => persisted,
        }
    }

    pub fn save_after(&self, state: &mut State, node: Node) {
        state.hosts[node].persisted = self.durable_after(state, node);
    }
}
