//! Derives `state.json` from the engine's state.

use super::Cluster;
use super::guard::Guard;
use super::state::{Disk, Engine, Mode, Node, State, Sync, other};

impl Disk {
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
    pub fn durable_after(&self, state: &State, node: Node) -> Disk {
        let host = &state.hosts[node];
        let disk = host.disk;
        let at_least = |generation: u8| disk.generation.max(generation);
        match host.engine {
            Engine::Primary {
                mode: Mode::Solo,
                generation,
            } => {
                if generation < disk.generation {
                    return disk;
                }
                Disk {
                    generation,
                    owner: node,
                    sync: Sync::Solo,
                    ..disk
                }
            }
            Engine::Primary { generation, .. } => {
                let generation = if self.keeps(Guard::UnbegunGoesBack) {
                    generation
                } else {
                    at_least(generation)
                };
                Disk {
                    generation,
                    owner: node,
                    sync: Sync::Protected,
                    ..disk
                }
            }
            Engine::Parked { .. } => Disk {
                sync: Sync::Solo,
                ..disk
            },
            Engine::InSync { generation }
            | Engine::Offered { generation, .. }
            | Engine::HandedOver { generation, .. } => {
                // The replica is already outdated, but the engine does not know yet.
                if generation <= disk.outdated_through {
                    return disk;
                }
                let generation = at_least(generation);
                Disk {
                    generation,
                    owner: other(node),
                    sync: Sync::Protected,
                    ..disk
                }
            }
            Engine::Receiving { .. } => match disk.sync {
                Sync::None => disk,
                _ => Disk {
                    sync: Sync::Outdated,
                    ..disk
                },
            },
            Engine::Empty | Engine::None => disk,
        }
    }

    pub fn save_after(&self, state: &mut State, node: Node) {
        state.hosts[node].disk = self.durable_after(state, node);
    }
}
