//! Classifies and places the fencing constraint (`kemari-claim-RESOURCE`).

use super::Cluster;
use super::guard::Guard;
use super::state::{Cib, Constraint, Engine, Node, State};

/// How the constraint relates to a given node and generation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConstraintStatus {
    None,
    Own,
    /// The peer owns the constraint, for a later generation.
    Newer,
    Stale,
}

impl Cluster {
    pub fn constraint_status(&self, state: &State, node: Node, generation: u8) -> ConstraintStatus {
        match self.read(state, node).and_then(|cib| cib.constraint) {
            None => ConstraintStatus::None,
            Some(constraint) if Self::is_own(constraint, node, generation) => ConstraintStatus::Own,
            Some(constraint) if constraint.owner != node && constraint.generation > generation => {
                ConstraintStatus::Newer
            }
            Some(_) => ConstraintStatus::Stale,
        }
    }

    /// Whether a primary of `generation` can enter solo under this constraint.
    fn is_own(constraint: Constraint, node: Node, generation: u8) -> bool {
        constraint.owner == node
            && constraint.nonce_is_current
            && constraint.generation == generation + 1
    }

    /// Whether the constraint bans the Promoted role on `node` in Pacemaker's scheduler.
    pub fn is_barred(&self, state: &State, cib: &Cib, node: Node) -> bool {
        let engine = state.hosts[node].engine;
        let generation = engine.complete().or(match engine {
            Engine::Primary { generation, .. }
                if self.has_guard(Guard::RunningGuestHasGeneration) =>
            {
                Some(generation)
            }
            _ => None,
        });
        cib.constraint.is_some_and(|constraint| {
            constraint.owner != node && generation.is_none_or(|own| own < constraint.generation)
        })
    }

    /// Whether the constraint is obsolete once this primary is protected.
    pub fn is_behind(constraint: Option<Constraint>, node: Node, generation: u8) -> bool {
        constraint.is_some_and(|constraint| {
            constraint.generation <= generation
                || (constraint.owner == node && constraint.nonce_is_current)
        })
    }

    /// Replaces any existing constraint. The caller has just checked it.
    pub fn place_constraint(&self, state: &mut State, node: Node, generation: u8) -> Option<()> {
        let dc = self.cib_of(state, node)?;
        state.cib[dc].change();
        state.cib[dc].constraint = Some(Constraint {
            generation,
            owner: node,
            nonce_is_current: true,
            is_restoring: false,
        });
        Some(())
    }
}
