//! Classifies and places the fencing constraint (`kemari-claim-RESOURCE`).

use super::Cluster;
use super::guard::Guard;
use super::state::{Cib, Claim, Engine, Node, State};

/// How the constraint relates to a given node and generation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Claims {
    None,
    Own,
    /// The peer owns the constraint, for a later generation.
    Newer,
    Stale,
}

impl Cluster {
    pub fn claims(&self, state: &State, node: Node, generation: u8) -> Claims {
        match self.read(state, node).and_then(|cib| cib.claim) {
            None => Claims::None,
            Some(claim) if Self::is_own(claim, node, generation) => Claims::Own,
            Some(claim) if claim.owner != node && claim.generation > generation => Claims::Newer,
            Some(_) => Claims::Stale,
        }
    }

    /// Whether a primary of `generation` can enter solo under this constraint.
    fn is_own(claim: Claim, node: Node, generation: u8) -> bool {
        claim.owner == node && claim.living && claim.generation == generation + 1
    }

    /// Whether the constraint bans the Promoted role on `node` in Pacemaker's scheduler.
    pub fn is_barred(&self, state: &State, cib: &Cib, node: Node) -> bool {
        let engine = state.hosts[node].engine;
        let generation = engine.complete().or(match engine {
            Engine::Primary { generation, .. } if self.keeps(Guard::RunningGuestHasGeneration) => {
                Some(generation)
            }
            _ => None,
        });
        cib.claim.is_some_and(|claim| {
            claim.owner != node && generation.is_none_or(|own| own < claim.generation)
        })
    }

    /// Whether the constraint is obsolete once this primary is protected.
    pub fn is_behind(claim: Option<Claim>, node: Node, generation: u8) -> bool {
        claim.is_some_and(|claim| {
            claim.generation <= generation || (claim.owner == node && claim.living)
        })
    }

    /// Replaces any existing constraint. The caller has just checked it.
    pub fn place_claim(&self, state: &mut State, node: Node, generation: u8) -> Option<()> {
        let dc = self.cib_of(state, node)?;
        state.cib[dc].change();
        state.cib[dc].claim = Some(Claim {
            generation,
            owner: node,
            living: true,
        });
        Some(())
    }
}
